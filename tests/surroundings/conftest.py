from tests.dashboard.support.browser_fixture import running_browser  # noqa: F401 - a fixture
