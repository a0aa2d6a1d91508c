"""``list``: pages and output formats."""

import io
import json
import os

import pytest

from tests.support.scripted_servers import Network, document, found, problem, silence
from tests.unit.cli.in_process import SERVER, Cloudctl, RecordingTerminal
from tests.unit.cli.pages import item, page


def queries(network: Network) -> list[str]:
    return [seen.uri.partition("?")[2] for seen in network.seen]


def test_list_writes_one_key_per_line_and_reads_all_pages(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("a/1"), item("a/2"), then="here"), page(item("a/3")))
    done = cloudctl("list", "a/")
    assert (done.status, done.out, done.err) == (0, b"a/1\na/2\na/3\n", "")
    first, second = queries(network)
    assert "prefix=a%2F" in first
    assert "keys_only" in first
    assert "limit=1000" in first
    assert "cursor=here" in second


def test_each_page_is_written_when_it_arrives(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("first"), then="more"), always=silence)
    done = cloudctl("list", "--timeout", "1")
    assert (done.status, done.out) == (5, b"first\n")


def test_an_empty_listing_succeeds(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, always=page())
    assert cloudctl("list", "x").out == b""
    assert cloudctl("list", "x", "-o", "table").out == b""
    assert json.loads(cloudctl("list", "x", "-o", "json").out) == {"items": [], "revision": 40}


@pytest.mark.parametrize("form", ["plain", "json"])
def test_the_limit_applies_to_all_pages_together(network: Network, cloudctl: Cloudctl, form: str) -> None:
    network.serve(SERVER, page(item("a"), item("b"), then="1"), page(item("c"), item("d"), then="2"))
    out = cloudctl("list", "--limit", "3", "-o", form).out.decode()
    keys = out.split() if form == "plain" else [listed["key"] for listed in json.loads(out)["items"]]
    assert keys == ["a", "b", "c"]
    assert "limit=3" in queries(network)[0]
    assert len(network.seen) == 2


def test_a_tab_separates_key_and_value(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("a", b"two\nlines"), item("b", b"\xc3\xa9")))
    assert cloudctl("list", "--values").out.decode() == "a\ttwo\\nlines\nb\té\n"
    assert "keys_only" not in queries(network)[0]


def test_json_is_one_document_with_an_item_on_each_line(network: Network, cloudctl: Cloudctl) -> None:
    binary = {**item("b"), "value_base64": "/wA="}
    network.serve(SERVER, page(item("a", b"1"), then="x", revision=40), page(binary, revision=41))
    out = cloudctl("list", "--values", "-o", "json").out.decode()
    assert [line.rstrip(",")[:12] for line in out.splitlines()[1:3]] == ['{"key": "a",', '{"key": "b",']
    first, second = json.loads(out)["items"]
    assert json.loads(out)["revision"] == 41
    assert (first["value"], first["size_bytes"], first["create_revision"]) == ("1", 1, 7)
    assert (second["value_base64"], second["size_bytes"]) == ("/wA=", 2)


def test_a_long_table_has_one_heading_and_constant_columns(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("long/key"), then="x"), page(item("k", revision=123)))
    assert cloudctl("list", "-o", "table").out.decode().splitlines() == [
        "key       revision  version  bytes",
        "long/key  7         1        3",
        "k         123       1        3",
    ]


def test_a_table_shows_the_beginning_of_a_long_value(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("k", b"x" * 61)))
    table = cloudctl("list", "-o", "table", "--values").out
    assert table.endswith(b"  " + b"x" * 57 + b"..." + os.linesep.encode())


def test_a_terminal_shows_the_number_of_keys_and_whether_there_are_more(
    network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal
) -> None:
    network.serve(SERVER, page(item("a"), item("b\u202e"), then="1"))
    done = cloudctl("list", "--limit", "2", on=terminal)
    assert "revision" in terminal.getvalue()
    assert "b\\u202e" in terminal.getvalue(), "this character would reverse the line"
    assert done.err == "2 keys; there are more.\n"


def test_the_count_has_singular_and_plural(network: Network, cloudctl: Cloudctl, terminal: RecordingTerminal) -> None:
    network.serve(SERVER, page(item("a")), page(item("a"), item("ab")))
    assert cloudctl("list", "a", on=terminal).err == "1 key begins with a.\n"
    assert cloudctl("list", "a", on=terminal).err == "2 keys begin with a.\n"


def test_a_stale_listing_warns_if_the_node_has_not_heard_from_a_leader(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(), page(minicloud_last_contact_ms="60000"), page())
    done = cloudctl("list", "--stale")
    assert (done.status, done.out) == (0, b"")
    assert "Keys may be missing" in done.err
    assert "more nodes" in done.err
    assert cloudctl("list", "--stale").err == ""
    assert cloudctl("list").err == ""


def test_every_other_stale_read_warns_too(
    network: Network, cloudctl: Cloudctl, caplog: pytest.LogCaptureFixture
) -> None:
    network.serve(SERVER, found(b"old", 4), document({"count": 1}))
    for words, printed in ((("get", "k"), b"old"), (("list", "--count"), b"1\n")):
        done = cloudctl(*words, "--stale")
        assert (done.status, done.out) == (0, printed)
        assert done.err.startswith("Warning: Keys may be missing")
    assert caplog.messages == [], "the client's own warning would say it twice"


def test_a_program_gets_keys_unchanged(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, page(item("b\u202e")))
    assert cloudctl("list").out.decode() == "b\u202e\n"


@pytest.mark.parametrize("values", [(), ("--values",)])
def test_a_program_gets_keys_in_utf_8_whatever_the_code_page(
    network: Network, cloudctl: Cloudctl, monkeypatch: pytest.MonkeyPatch, values: tuple[str, ...]
) -> None:
    stream = io.TextIOWrapper(io.BytesIO(), encoding="cp1252", errors="backslashreplace")
    monkeypatch.setattr("sys.stdout", stream)
    network.serve(SERVER, page(item("中", b"\xe4\xb8\xad")))
    assert cloudctl("list", *values).status == 0
    assert stream.buffer.getvalue().decode() == ("中\t中\n" if values else "中\n")


def test_a_start_that_is_too_long_is_reported(network: Network, cloudctl: Cloudctl) -> None:
    network.serve(SERVER, problem(400, "bad_query", "start: too long"))
    done = cloudctl("list", "--start", "x" * 2000)
    assert (done.status, done.out, done.err) == (1, b"", "cloudctl: start: too long\n")
    assert cloudctl("list", "--limit", "0").status == 2
