"""Data opens whole: the folders and the backup that earlier releases wrote. Real nodes."""

import json
import zipfile
from functools import partial

import pytest

from minicloud.common.durations import parse_seconds
from tests.releases.sources import KEPT, RELEASES
from tests.releases.writing import ADMIN_TOKEN, history_of
from tests.support.cluster import nodes_in, wait_for
from tests.support.issuers import AUDIENCE, MockIssuer
from tests.support.processes import CLOUDCTL, run
from tests.support.with_token import with_token

# ``kept/format-4`` is a folder in log format 4, with the keys that its node listed. Its snapshot and its log each have a restore
# of another cluster's backup, and checkpoints of the TTLs. In ``kept/format-5``, each has leases, sessions, a queue, flags and a token.
# In ``kept/format-6``, each has versions with notes, a rule, an undo, an apply, a Forget, owners and a replaced token.
# In ``kept/format-7``, each has dropped repeats of two authors, a removed rule, a released key, and an import with an Idempotency-Key.
# In ``kept/format-8``, each has a token with read prefixes, its heir, and a token for backups. Its backup was made with ``--all``.
# In ``kept/format-9``, each has an edited token with an earlier secret and a last use. Its backup has them, too.
# In ``kept/format-10``, each has an administrator's token with a last use that was moved back, and writes that held locks have refused.
# Its log has changes of members with their author.
# In ``kept/format-11``, each has a delete by prefix that has left a lock, a token for JWTs, and one whose name is a mail address.

WITH_BACKUP = [release for release in RELEASES if release != "0.1"]
WITH_HISTORY = [release for release in RELEASES if (KEPT / release / "history.json").exists()]

RECORDED_RULES = {
    "": 10,
    "log/few/": 2,
    "log/off/": 0,
    "log/secret/": 1000,
    "snapshot/few/": 2,
    "snapshot/off/": 0,
    "snapshot/secret/": 1000,
}

RULES = {
    "format-8": {"": 10, "log/run/": 2, "snapshot/run/": 2},
    "format-9": {"": 10},
    "0.6": RECORDED_RULES,
    "0.7": RECORDED_RULES,
    "0.8": RECORDED_RULES,
    "0.9": RECORDED_RULES,
    "0.10": RECORDED_RULES,
    "0.11": RECORDED_RULES,
    "0.12": RECORDED_RULES,
    "0.13": RECORDED_RULES,
    "0.14": RECORDED_RULES,
    "0.15": RECORDED_RULES,
    "0.16": RECORDED_RULES,
    "0.17": RECORDED_RULES,
    "0.18": RECORDED_RULES,
    "0.19": RECORDED_RULES,
    "0.20": RECORDED_RULES,
    "0.21": RECORDED_RULES,
    "0.22": RECORDED_RULES,
    "0.23": RECORDED_RULES,
    "0.24": RECORDED_RULES,
}
"""How many versions each prefix keeps, in the recordings that have a full backup."""


def kept_keys(release):
    return json.loads((KEPT / release / "keys.json").read_text(encoding="ascii"))


def assert_has_keys(node, release, *fields):
    """Compare these fields of all keys, and whether and when they expire. Without "lock", no lock may be left."""
    found = node.succeed("GET", "/kv?limit=1000").json()["items"]
    expected = [item for item in kept_keys(release) if "lock" in fields or not item.get("lock")]
    names = ("key", "value", "value_base64", *fields)
    assert [[item.get(name) for name in names] for item in found] == [
        [item.get(name) for name in names] for item in expected
    ]
    for item, kept in zip(found, expected, strict=True):
        left_s, kept_s = (parse_seconds(each.get("expires_in") or "0") for each in (item, kept))
        assert left_s == pytest.approx(kept_s, rel=0.01), item["key"]


def unpack(release, nodes):
    nodes.data("node1").mkdir(mode=0o700, parents=True)
    with zipfile.ZipFile(KEPT / release / "data.zip") as archive:
        archive.extractall(nodes.data("node1"))


@pytest.mark.medium(but_first=1)
@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("release", [*reversed(RELEASES), *(f"format-{number}" for number in range(4, 12))])
def test_a_data_folder_opens_whole_and_takes_writes(release, tmp_path):
    with nodes_in(tmp_path) as nodes:
        unpack(release, nodes)
        process = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN, auth_reads=True).start().wait_ready()
        node = with_token(process, ADMIN_TOKEN)
        assert_has_keys(node, release, "revision", "create_revision", "version", "lease", "flags", "lock")
        if release != "0.1":
            for part in ("snapshot", "log"):
                assert node.ask("POST", f"/kv/{part}/counter?add=5", Idempotency_Key=part).json()["value"] == 5
        assert node.put("new", b"1") > max(item["revision"] for item in kept_keys(release))
        process.kill()
        process.start().wait_ready()
        assert node.get("new") == b"1"
        node.succeed("DELETE", "/kv/new")
        assert_has_keys(node, release, "revision", "create_revision", "version", "lease", "flags", "lock")
        nodes.check_logs()


def assert_has_history(admin, kept):
    """Compare the fields that the release showed. Later releases may add others."""
    found = history_of(admin)
    for name in ("versions", "forgotten", "rules"):
        pairs = zip(found[name], kept[name], strict=True)
        assert [{field: new[field] for field in old} for new, old in pairs] == kept[name]


@pytest.mark.medium(but_first=1)
@pytest.mark.thorough(but_first=2)
@pytest.mark.parametrize("release", WITH_HISTORY)
def test_history_rules_and_replaced_tokens_open_whole_and_a_forget_is_finished(release, tmp_path):
    kept = json.loads((KEPT / release / "history.json").read_text(encoding="ascii"))
    with nodes_in(tmp_path) as nodes:
        unpack(release, nodes)
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN).start().wait_ready()
        assert_has_history(with_token(node, ADMIN_TOKEN), kept)
        node.kill()
        node.start().wait_ready()
        assert_has_history(with_token(node, ADMIN_TOKEN), kept)

        assert list(kept["parts"]) == ["snapshot", "log"]
        for part, written in kept["parts"].items():
            assert with_token(node, written["old_token"]).ask("PUT", f"/kv/{part}/new").status == 401
            app = with_token(node, written["new_token"])
            assert app.ask("PUT", "/kv/outside").status == 403
            app.succeed("PUT", f"/kv/{part}/new?lease={written['lease']}")
            assert app.ask("GET", f"/kv/{part}/noted?at={written['revision']}").body == b"first"
            app.succeed("POST", f"/undo?key={part}/deleted")
            assert app.get(f"{part}/deleted") == b"1"
        nodes.check_logs()


def assert_has_tokens(node, release):
    secrets = json.loads((KEPT / release / "tokens.json").read_text(encoding="ascii"))
    assert list(secrets) == ["snapshot", "log"]
    for part, by_name in secrets.items():
        mixed, heir, backup = (with_token(node, by_name[name]) for name in ("mixed", "heir", "backup"))
        lease = mixed.succeed("POST", "/leases?ttl=1h").json()["id"]
        heir.succeed("PUT", f"/kv/{part}/run/new?lease={lease}")
        for app in (mixed, heir):
            assert app.get(f"{part}/text") == "Größe".encode()
            assert [app.ask(method, f"/kv/{part}/text").status for method in ("PUT", "DELETE")] == [403, 403]
            assert [app.ask("GET", path).status for path in (f"/kv/{part}/empty", "/raft/backup?all")] == [403, 403]
        assert [backup.ask("GET", "/raft/backup?all").status, backup.ask("PUT", "/kv/a").status] == [200, 403]
    rules = with_token(node, ADMIN_TOKEN).json("/history-rules")["rules"]
    assert {rule["prefix"]: rule["versions"] for rule in rules} == RULES[release]


@pytest.mark.thorough
@pytest.mark.parametrize("release", RULES)
def test_tokens_and_rules_open_whole_and_come_back_from_a_full_backup(release, tmp_path):
    with nodes_in(tmp_path) as nodes:
        unpack(release, nodes)
        opened, new = (
            nodes.add(name, bootstrap=True, auth_token=ADMIN_TOKEN, auth_reads=True).start()
            for name in ("node1", "new")
        )
        assert_has_tokens(opened.wait_ready(), release)
        admin = with_token(new.wait_ready(), ADMIN_TOKEN)
        backup = (KEPT / release / "backup.ndjson").read_bytes()
        assert admin.ask("POST", "/raft/restore?all", backup, Content_Type="application/x-ndjson").status == 200
        assert_has_keys(admin, release, "flags")
        assert_has_tokens(new, release)
        nodes.check_logs()


@pytest.mark.thorough
def test_the_times_and_the_earlier_secrets_of_format_9_open_whole(tmp_path):
    kept = json.loads((KEPT / "format-9" / "listed.json").read_text(encoding="ascii"))
    with nodes_in(tmp_path) as nodes:
        unpack("format-9", nodes)
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN, auth_reads=True).start().wait_ready()
        for found, token in zip(with_token(node, ADMIN_TOKEN).json("/tokens")["tokens"], kept, strict=True):
            for field in ("name", "prefixes", "read_prefixes", "created", "last_used", "known_since"):
                assert found[field] == token[field]
            assert len(found["earlier_secrets_expire_in"]) == len(token["earlier_secrets_expire_in"])


def assert_has_administrators(node):
    secrets = json.loads((KEPT / "format-10" / "tokens.json").read_text(encoding="ascii"))
    assert list(secrets) == ["snapshot", "log"]
    for secret in secrets.values():
        listed = with_token(node, secret).json("/tokens")["tokens"]
        assert [each["name"] for each in listed if each["admin"]] == ["log-ann", "snapshot-ann"]


@pytest.mark.thorough
def test_the_administrators_authors_and_held_locks_of_format_10_open_whole(tmp_path):
    kept = json.loads((KEPT / "format-10" / "listed.json").read_text(encoding="ascii"))
    audit = tmp_path / "audit"
    with nodes_in(tmp_path) as nodes:
        unpack("format-10", nodes)
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN, auth_reads=True, audit_dir=str(audit))
        admin = with_token(node.start().wait_ready(), ADMIN_TOKEN)
        assert [each["last_used"] for each in admin.json("/tokens")["tokens"]] == [each["last_used"] for each in kept]
        assert_has_administrators(node)
        for part in ("snapshot", "log"):
            assert admin.ask("PUT", f"/kv/{part}/job", b"refused").json()["code"] == "conflict"
            txn = json.dumps({"then": [{"put": {"key": f"{part}/freed", "value": "refused"}}]}).encode()
            retry = admin.ask("POST", "/txn", txn, Content_Type="application/json", Idempotency_Key=f"refused-{part}")
            assert retry.json()["code"] == "conflict"

        def authors():
            text = "".join(path.read_text(encoding="utf-8") for path in audit.glob("changes.jsonl"))
            lines = map(json.loads, text.split("\n")[:-1])
            return [line["by"] for line in lines if line["action"] == "member_remove"]

        assert wait_for(authors, "the audit log has the changes of members") == ["log-ann"]
        nodes.check_logs()


@pytest.mark.thorough
def test_the_administrators_of_format_10_come_back_from_a_full_backup(tmp_path):
    backup = (KEPT / "format-10" / "backup.ndjson").read_bytes()
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN).start().wait_ready()
        with_token(node, ADMIN_TOKEN).succeed("POST", "/raft/restore?all", backup, Content_Type="application/x-ndjson")
        assert_has_administrators(node)


@pytest.mark.thorough
def test_the_tokens_and_kept_locks_of_format_11_open_whole_and_the_tokens_come_back_from_a_backup(tmp_path):
    secrets = json.loads((KEPT / "format-11" / "tokens.json").read_text(encoding="ascii"))
    assert list(secrets) == ["snapshot", "log"]
    issuer = MockIssuer()
    (tmp_path / "issuer.json").write_bytes(issuer.jwks())
    issuers = [{"issuer": issuer.url, "audience": AUDIENCE, "keys_file": "issuer.json"}]
    with nodes_in(tmp_path) as nodes:
        unpack("format-11", nodes)
        opened, new = (
            nodes.add(name, bootstrap=True, auth_token=ADMIN_TOKEN, auth_reads=True, jwt_issuers=issuers).start()
            for name in ("node1", "new")
        )
        backup = (KEPT / "format-11" / "backup.ndjson").read_bytes()
        restore = partial(with_token(new.wait_ready(), ADMIN_TOKEN).succeed, Content_Type="application/x-ndjson")
        restore("POST", "/raft/restore?all", backup)
        admin = with_token(opened.wait_ready(), ADMIN_TOKEN)
        for part, secret in secrets.items():
            retry = admin.ask("DELETE", f"/kv?prefix={part}/report/", Idempotency_Key=f"clear-{part}").json()
            assert (retry["deleted"], retry["kept_locks"]) == (1, 1)
            assert admin.json(f"/history/{part}/by-ann")["versions"][0]["by"] == f"ann+{part}@example.com"
            for node in (opened, new):
                for token in (secret, issuer.jwt(f"job:{part}")):
                    statuses = [with_token(node, token).ask("PUT", f"/kv/{key}").status for key in (f"{part}/a", "b")]
                    assert statuses == [200, 403]
        nodes.check_logs()


@pytest.mark.thorough
def test_the_history_of_format_7_opens_whole(tmp_path):
    kept = json.loads((KEPT / "format-7" / "history.json").read_text(encoding="ascii"))
    with nodes_in(tmp_path) as nodes:
        unpack("format-7", nodes)
        node = nodes.add("node1", bootstrap=True, auth_token=ADMIN_TOKEN).start().wait_ready()
        admin = with_token(node, ADMIN_TOKEN)
        assert_has_history(admin, kept)
        assert list(kept["parts"]) == ["snapshot", "log"]
        for part, written in kept["parts"].items():
            revision = written["revision"]
            assert admin.ask("GET", f"/kv?prefix={part}/repeated/&at={revision}").status == 200
            assert admin.ask("GET", f"/kv?prefix={part}/tmp/&at={revision}").status == 410
            assert admin.json(f"/history/{part}/released")["versions"][0]["by"] == "bob"
            undone = admin.succeed("POST", f"/undo?by=cron&since={revision}&prefix={part}/repeated/&partial").json()
            assert [(each["key"], each["reason"]) for each in undone["left_out"]] == [
                (f"{part}/repeated/shared", "changed")
            ]
            assert admin.get(f"{part}/repeated/alone") == b"good"

            admin.put(f"{part}/imported-once", b"newer")
            line = json.dumps({"key": f"{part}/imported-once", "value": "1"}).encode()
            retry = admin.ask(
                "POST", "/kv", line, Content_Type="application/x-ndjson", Idempotency_Key=f"import-{part}"
            )
            assert (retry.status, admin.get(f"{part}/imported-once")) == (200, b"newer")
        nodes.check_logs()


@pytest.mark.thorough
def test_the_history_of_format_6_opens_whole(tmp_path):
    kept = json.loads((KEPT / "format-6" / "past.json").read_text(encoding="ascii"))
    with nodes_in(tmp_path) as nodes:
        unpack("format-6", nodes)
        node = nodes.add("node1", bootstrap=True).start().wait_ready()
        versions = node.json("/history?prefix=&limit=1000&keys_only")["versions"]
        for version in versions:
            del version["keys_in_revision"]  # The recording is older than this field.
        assert versions == kept["versions"]
        assert node.json("/history-rules")["rules"] == kept["rules"]
        assert [lease["owner"] for lease in node.json("/leases")["leases"]] == kept["owners"]
        for part, revision in kept["revisions"].items():
            assert node.ask("GET", f"/kv/{part}/noted?at={revision}").body == b"first"
            assert node.ask("GET", f"/kv/{part}/off/key?at={revision}").status == 410
            node.succeed("POST", f"/undo?key={part}/gone")
            assert node.get(f"{part}/gone") == b"1"
        assert list(kept["revisions"]) == ["snapshot", "log"]


@pytest.mark.thorough
def test_leases_queues_and_tokens_go_on_working(tmp_path):
    tokens = json.loads((KEPT / "format-5" / "tokens.json").read_text(encoding="ascii"))
    with nodes_in(tmp_path) as nodes:
        unpack("format-5", nodes)
        node = nodes.add("node1", bootstrap=True, auth_token="the-token-of-the-administrator").start().wait_ready()
        admin = partial(node.ask, Authorization="Bearer the-token-of-the-administrator")
        for part, token in tokens.items():
            app = partial(node.ask, Authorization=f"Bearer {token}")
            assert [app("PUT", f"/kv/{key}").status for key in (f"{part}/new", "outside")] == [200, 403]
            session = admin("PUT", "/v1/session/create").json()["ID"]
            taken = [
                admin("PUT", f"/v1/kv/{part}/{key}?acquire={session}").json() for key in ("held", "delayed", "new")
            ]
            assert taken == [False, False, True]
            lease = node.json(f"/kv/{part}/leased?format=json")["lease"]
            assert admin("DELETE", f"/leases/{lease}").json()["key_count"] == 1
            resume = f"/locks/{part}/queued?ttl=1h&mode=resume&wait=0&ticket="
            queued = [admin("POST", resume + ticket).json()["queued"] for ticket in ("first", "left", "second")]
            assert queued == [True, False, True]
            assert admin("DELETE", f"/locks/{part}/queued?ticket=holder").json()["deleted"]
        assert list(tokens) == ["snapshot", "log"]


@pytest.mark.thorough
@pytest.mark.parametrize("release", [*WITH_BACKUP, "format-8", "format-9", "format-10", "format-11"])
def test_a_backup_fills_a_new_cluster_and_replaces_a_live_one(release, tmp_path):
    backup = str(KEPT / release / "backup.ndjson")
    with nodes_in(tmp_path) as nodes:
        node = nodes.add("node1", bootstrap=True).start().wait_ready()
        restore = (CLOUDCTL, "-s", f"127.0.0.1:{node.http_port}", "restore", backup, "--yes")
        done = run(tmp_path, *restore)
        assert done.returncode == 0, done.stderr
        assert_has_keys(node, release, "flags")
        node.succeed("DELETE", "/kv?prefix=log/")
        node.put("new", b"1")
        done = run(tmp_path, *restore, "--replace")
        assert done.returncode == 0, done.stderr
        assert_has_keys(node, release, "flags")
