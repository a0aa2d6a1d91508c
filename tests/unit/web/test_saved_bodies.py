"""A body that comes from a file is accepted however the file was saved."""

import pytest

from minicloud.common.limits import MAX_OPERATIONS
from tests.support.download import Download
from tests.support.saved_files import SAVED, powershell
from tests.unit.web.backups import download

pytestmark = pytest.mark.medium

JSON, NDJSON = {"Content-Type": "application/json"}, {"Content-Type": "application/x-ndjson"}
AS_LINES = {"Accept": "application/x-ndjson"}
LINES = '{"key":"a","value":"Größe"}\n{"key":"b","value":1.10,"ttl":30}\n'
TRANSACTION = '{"then":[{"put":{"key":"a","value":"Größe"}},\n{"put":{"key":"b","value":1.10,"ttl":30}}]}\n'


def assert_written_then_delete(world):
    assert (world.value("a"), world.value("b")) == ("Größe".encode(), b"1.10")
    assert 29 < float(world.ask("GET", "/kv/b?format=json").json["expires_in"].removesuffix("s")) <= 30
    for key in "ab":
        world.ask("DELETE", f"/kv/{key}")


@pytest.mark.parametrize(
    ("path", "headers", "text"), [("/txn", JSON, TRANSACTION), ("/kv", NDJSON, LINES)], ids=["txn", "import"]
)
def test_a_saved_body_has_the_same_result(world, path, headers, text):
    for how, save in SAVED.items():
        assert world.ask("POST", path, headers, save(text)).code == 200, how
        assert_written_then_delete(world)
    unmarked = world.ask("POST", path, headers, text.encode("utf-16-le"))
    assert (unmarked.code, world.value("a")) == (400, None)
    assert "UTF-8" in unmarked.json["detail"]


def test_a_saved_backup_is_restored(world):
    world.ask("POST", "/kv", NDJSON, LINES.encode())
    backup = download(world).decode()
    for how, save in SAVED.items():
        assert world.ask("POST", "/raft/restore?replace", NDJSON, save(backup)).code == 200, how
        assert_written_then_delete(world)
    changed = world.ask("POST", "/raft/restore?replace", NDJSON, powershell(f"\n\n{backup}".replace("1.10", "1.11")))
    assert (changed.problem, changed.json["line"], world.value("a")) == ("bad_backup", 6, None)
    assert "PowerShell" in changed.json["detail"]


@pytest.mark.parametrize("code_page", ["cp850", "cp932"])
@pytest.mark.parametrize(
    ("source", "target"), [("/kv", "/kv"), ("/raft/backup", "/raft/restore?replace")], ids=["export", "backup"]
)
def test_an_export_and_a_backup_survive_any_code_page(world, source, target, code_page):
    value = 'Größe 東京 🙂 "\\n\\\\"\n\x7f\0\\'.encode()
    world.ask("PUT", "/kv/gr%C3%B6%C3%9Fe", body=value)
    saved = Download(world, "", "leader", AS_LINES, path=source).body()
    assert saved.isascii()
    world.ask("DELETE", "/kv/gr%C3%B6%C3%9Fe")
    assert world.ask("POST", target, NDJSON, powershell(saved.decode(), code_page)).code == 200
    assert world.value("größe") == value


def test_names_outside_the_values_are_ascii_too(world):
    world.ask("PUT", "/kv/%C3%A9/a", body=b"1")
    assert world.ask("PUT", "/history-rules?prefix=%C3%A9/&versions=1").code == 200
    for path, query in (("/kv", "?keys_only"), ("/raft/backup", "?all")):
        saved = Download(world, query, "leader", AS_LINES, path=path).body()
        assert saved.isascii() and rb"\u00e9/" in saved.splitlines()[0]


@pytest.mark.parametrize(
    ("written", "succeeds"), [("true", True), ('"true"', True), ("1" * 5000, False)], ids=["boolean", "text", "long"]
)
def test_a_condition_compares_the_text_of_its_value(world, written, succeeds):
    world.ask("PUT", "/kv/a", body=b"true")
    body = f'{{"if":[{{"key":"a","value":{written}}}]}}'.encode()
    assert world.ask("POST", "/txn", JSON, body).json["succeeded"] is succeeds


@pytest.mark.parametrize("written", [b"[1]", b"{}", b'"\xff"', b'"\\ud800"'])
def test_a_value_that_is_no_text_is_rejected(world, written):
    assert world.ask("POST", "/txn", JSON, b'{"then":[{"put":{"key":"a","value":%b}}]}' % written).problem == "bad_body"


@pytest.mark.parametrize(
    ("path", "body", "detail"),
    [
        ("/txn", "[]", "expected an object, got an array"),
        ("/txn", '{"if":[{"key":"a","revision":"7"}]}', "expected a whole number, got text - at `$.if[0].revision`"),
        ("/txn", '{"if":[{"key":"a","exists":1}]}', "expected true or false, got a whole number - at `$.if[0].exists`"),
        ("/txn", '{"if":[{"key":null}]}', "expected text, got null - at `$.if[0].key`"),
        ("/txn", '{"if":[{"key":"a","revision":1.0}]}', "expected a whole number, got a number with a decimal point"),
        ("/txn", '{"if":[{"key":"a","revision":-1}]}', "expected a whole number of at least 0 - at"),
        ("/txn", '{"then":[{"add":{"key":"a","by":9223372036854775808}}]}', "expected a whole number of at most 9"),
        (
            "/txn",
            '{"if":[' + '{"key":"a"},' * MAX_OPERATIONS + '{"key":"a"}]}',
            f"expected at most {MAX_OPERATIONS} items",
        ),
        ("/txn", '{"Expected `int` >=":1}', "Object contains unknown field `Expected `int` >=`"),
        ("/raft/remove", '{"node_id":"a b"}', "expected 1 to 64 letters, digits, dots, dashes and underscores - at"),
        ("/raft/join", '{"only":"x"}', "unknown value 'x' - at `$.only`"),
    ],
    ids=lambda text: text[:40],
)
def test_a_wrong_type_is_named_in_plain_words(world, path, body, detail):
    assert world.ask("POST", path, JSON, body.encode()).json["detail"].startswith(detail)


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        (TRANSACTION.encode("latin-1"), "charset=utf-8"),
        ('{"then":[{"get":{"key":"é"}}]}'.encode("latin-1"), "charset=utf-8"),
        (b"{then:[{get:{key:a}}]}", "dropped the double quotes"),
        (b"'{then:[{get:{key:a}}]}'", "dropped the double quotes"),
        (b"{\r\n  then: []}", "'JSON' > body.json; curl.exe --data-binary '@body.json'"),
    ],
    ids=["value", "key", "PowerShell", "cmd", "several lines"],
)
def test_an_error_names_what_a_shell_on_windows_has_done_to_the_body(world, body, cause):
    assert cause in world.ask("POST", "/txn", JSON, body).json["detail"]
