from tests.dashboard.conftest import running_browser  # noqa: F401 - a fixture
