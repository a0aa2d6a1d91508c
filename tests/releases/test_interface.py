"""What the last release offered is still there, unless the changelog names it."""

import pytest

from tests.releases.breaks import broken, unannounced
from tests.releases.declared import declared, documented, promises_of, returned_classes
from tests.releases.served import NO_ELECTIONS, cluster_of, served
from tests.releases.sources import LAST_RELEASE, promised
from tests.support.processes import TOP


def assert_kept_or_announced(promises, today):
    changelog = (TOP / "docs" / "changelog.md").read_text(encoding="utf-8")
    missing = unannounced(broken(promises, today), changelog, LAST_RELEASE)
    assert not missing, "\n".join(
        [
            f"These promises of {LAST_RELEASE} no longer hold. If that is meant, add a bullet with the upgrade step to",
            "the top section of docs/changelog.md. It must have the name in backticks, alone or among other words:",
            *(f"  write `{name}` for: {promise}" for promise, name in missing.items()),
        ]
    )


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


@pytest.mark.parametrize(
    ("promise", "name"),
    [
        ("python minicloud.client.Page", "Page"),
        ("python minicloud.client.Client.put takes ttl as argument 3", "ttl"),
        ("python minicloud.client.Client.put needs (key, value)", "put"),
        ("python minicloud.client.Client.__init__ needs ()", "Client"),
        ("python minicloud.client.NotFound is a KeyError", "NotFound"),
        ("cloudctl token create", "create"),
        ("cloudctl token create --ttl VALUE", "--ttl"),
        ("cloudctl export --format yaml", "yaml"),
        ("cloudctl import needs at most 0", "import"),
        ("cloudctl -o json bench: field .verbs", "verbs"),
        ("setting tls.ca_file", "ca_file"),
        ("exit NOT_FOUND 3", "3"),
        ("route POST /raft/restore", "/raft/restore"),
        ("route PUT /kv/{key} needs (key)", "/kv"),
        ("route GET /kv takes query stale", "stale"),
        ("route GET /events returns field .cluster.members[].answers", "answers"),
        ("leader GET /kv?count: status 200", "/kv"),
        ("leader GET /kv?count: header minicloud-revision", "minicloud-revision"),
        ("follower metric kv_keys is a gauge", "kv_keys"),
        ("leader metric kv_sync_seconds_bucket has the label le", "kv_sync_seconds"),
    ],
)
def test_a_break_passes_only_if_the_newer_sections_have_its_name_in_backticks(promise, name):
    def missing(newer, older=""):
        return unannounced([promise], f"## 0.3\n\n- {newer}\n\n## 0.2\n\n- {older}\n", "0.2")

    assert missing(f"`{name}` is gone.") == missing(f"`use {name.upper()}=1` is gone.") == {}
    assert missing(f"`a` {name} `b`") == missing(f"`{name}s`") == missing("", f"`{name}`") == {promise: name}


def test_the_name_of_a_whole_stands_for_its_parts():
    gone = ["python C.put", "python C.put takes ttl", "python C.put_many"]
    assert unannounced(gone, "`C.put`", "0.2") == {"python C.put_many": "put_many"}


def test_what_the_reference_does_not_show_is_not_promised():
    shown = {f"python minicloud.client.{name}" for name in ("Page", "Page.items", "Client.__init__ takes token")}
    hidden = {f"python minicloud.client.{name}" for name in ("Page.__init__", "Client.renew takes lease")}
    assert documented(shown | hidden, "class Page: `items`\nClient(token)") == shown


def test_names_parameters_flags_exit_codes_and_settings_stay():
    assert_kept_or_announced(promised("declared.txt"), declared())


def test_every_class_that_a_client_returns_is_exported():
    import minicloud.client

    exported = {getattr(minicloud.client, name) for name in minicloud.client.__all__}
    assert minicloud.client.AsyncWatch in returned_classes()
    assert returned_classes() - exported == set()


@pytest.mark.medium
def test_routes_fields_and_metrics_stay(tmp_path):
    with cluster_of(tmp_path, **NO_ELECTIONS) as cluster:
        assert_kept_or_announced(promised("served.txt"), served(cluster))
