"""Programs keep working: whatever a release offered is still there."""

import re

import pytest

from minicloud.client.deprecated import deferred_client_type
from tests.releases.declared import declared, promises_of, returned_classes
from tests.releases.served import NO_ELECTIONS, cluster_of, served
from tests.releases.sources import RELEASES, promised

OLD_CLIENT_NAMES = ("BadAnswer", "ErrorAnswer", "Member", "Members", "Problem", "Setback")

BUILDS_ERRORS = re.compile(
    r"python minicloud\.client\.(Unavailable\.__init__ .*setbacks|Setback\.__init__ takes endless)"
)
"""0.2 renamed these two parameters. Only the client calls those constructors; docs/upgrading.md says so."""

NEEDS = re.compile(r"(?P<function>.*) needs \((?P<names>.*)\)")


def as_in_first_release():
    """Return the promises of the deprecated names, and of ``Client(reactor=…)``."""
    import minicloud.client

    found = set(promises_of("minicloud.client.Client", deferred_client_type()))
    for name in (*OLD_CLIENT_NAMES, "DEFAULT_SERVER", "DEFAULT_TIMEOUT_S"):
        with pytest.deprecated_call(match=name):
            found |= set(promises_of(f"minicloud.client.{name}", getattr(minicloud.client, name)))
    found |= {line.replace("is a ErrorResponse", "is a ErrorAnswer") for line in declared()}
    return found


def required_arguments(promises):
    """Return the names of the arguments without a default, by function."""
    found = (NEEDS.fullmatch(line) for line in promises)
    return {match["function"]: set(re.findall(r"\w+", match["names"])) for match in found if match}


def broken(promises, today):
    """Return the promises that no longer hold. A function may need fewer arguments than before."""
    needed_today = required_arguments(today)

    def needs_no_more(line):
        return any(
            function in needed_today and needed_today[function] <= names
            for function, names in required_arguments([line]).items()
        )

    return sorted(line for line in promises - today if not needs_no_more(line))


def test_an_argument_may_get_a_default_but_not_lose_it():
    assert broken({"f needs (a, b)"}, {"f needs (a)"}) == []
    assert broken({"f needs (a)", "g needs ()"}, {"f needs (a, b)"}) == ["f needs (a)", "g needs ()"]


@pytest.mark.parametrize(
    ("method", "is_broken"),
    [
        (lambda self, key, value=b"", ttl=None: None, False),
        (lambda self, key: None, True),
        (lambda self, key, data=b"": None, True),
        (lambda self, value, key: None, True),
        (lambda self, key, *, value: None, True),
        (lambda self, key, value, /: None, True),
        (lambda self, key, value, ttl: None, True),
    ],
)
def test_an_argument_that_is_removed_renamed_moved_or_newly_needed_is_a_break(method, is_broken):
    before, today = (
        set(promises_of("Client", type("Client", (), {"put": put}))) for put in (lambda self, key, value: None, method)
    )
    assert bool(broken(before, today)) is is_broken


def test_names_parameters_flags_exit_codes_and_settings_of_the_first_release_stay():
    missing = broken(promised("0.1", "declared.txt"), as_in_first_release())
    assert sorted(line for line in missing if not BUILDS_ERRORS.match(line)) == []


@pytest.mark.parametrize("release", list(RELEASES)[1:])
def test_names_parameters_flags_exit_codes_and_settings_stay(release):
    assert broken(promised(release, "declared.txt"), declared()) == []


def test_every_class_that_a_client_returns_is_exported():
    import minicloud.client

    exported = {getattr(minicloud.client, name) for name in minicloud.client.__all__}
    assert minicloud.client.AsyncWatch in returned_classes()
    assert returned_classes() - exported == set()


@pytest.fixture(scope="module")
def served_today(tmp_path_factory):
    with cluster_of(tmp_path_factory.mktemp("nodes"), **NO_ELECTIONS) as cluster:
        return served(cluster)


@pytest.mark.parametrize("release", RELEASES)
def test_routes_fields_and_metrics_stay(release, served_today):
    assert sorted(promised(release, "served.txt") - served_today) == []
