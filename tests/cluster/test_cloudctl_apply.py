"""``cloudctl apply`` and ``export --format`` with real nodes."""

from collections.abc import Iterator
from pathlib import Path

import pytest

from minicloud import Client
from tests.support.cloudctl_cluster import CloudctlCluster


@pytest.fixture
def kv(cluster: CloudctlCluster) -> Iterator[Client]:
    with Client(cluster.server_of("leader")) as kv:
        kv.delete_prefix("app", raw_prefix=True)
        for key in ("app/SAME", "app/CHANGED", "app/GONE", "apple"):
            kv.put(key, "it's $1")
        kv.put("app/session", "x", ttl="1h")
        yield kv


@pytest.fixture
def cloudctl(cluster: CloudctlCluster):
    server = cluster.server_of("follower")
    return lambda *arguments: cluster.cloudctl(*map(str, arguments), server=server)


def test_a_prefix_becomes_equal_to_the_file_in_one_revision(kv: Client, cloudctl, tmp_path: Path) -> None:
    file, before = tmp_path / "settings.yaml", kv.head("app/SAME")
    file.write_text("SAME: it's $1\nCHANGED: 2\nnew:\n  port: 1.10\n")
    apply = ("apply", file, "--prefix", "app/")
    checked = cloudctl(*apply, "--check")
    assert checked.returncode == 4
    assert checked.stdout == "~ app/CHANGED: it's $1 -> 2\n- app/GONE = it's $1\n+ app/new/port = 1.10\n"
    assert cloudctl(*apply).returncode == 2, "nobody can be asked"
    assert kv.head("app/GONE")

    assert cloudctl(*apply, "--yes", "-m", "why").returncode == 0
    revisions = {item.key: item.revision for item in kv.list("app")}
    assert list(revisions) == ["app/CHANGED", "app/SAME", "app/new/port", "app/session", "apple"]
    assert before == revisions["app/SAME"] < revisions["app/CHANGED"] == revisions["app/new/port"]
    assert cloudctl(*apply, "--check").returncode == 0


@pytest.mark.parametrize("form", ["yaml", "json", "env"])
def test_applying_an_export_changes_nothing(kv: Client, cloudctl, tmp_path: Path, form: str) -> None:
    assert cloudctl("export", "app/", "--format", form, "--to", tmp_path / "file").returncode == 0
    done = cloudctl("apply", tmp_path / "file", "--prefix", "app/")
    assert (done.returncode, done.stdout) == (0, "Nothing to change.\n")


@pytest.mark.parametrize(("text", "options"), [("session: y", ()), ("a: 1", ("--fence", "app/session:1"))])
def test_an_expiring_key_in_the_file_or_a_lost_lock_stops_it(kv: Client, cloudctl, tmp_path: Path, text, options):
    (tmp_path / "file").write_text(text)
    done = cloudctl("apply", tmp_path / "file", "--prefix", "app/", "--yes", *options)
    assert (done.returncode, "app/session" in done.stderr, kv.count("app/")) == (4, True, 4)
