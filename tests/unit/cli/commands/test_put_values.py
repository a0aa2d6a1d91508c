"""What ``put`` stores of a pipe, of a file and of its arguments."""

import codecs
import sys

import pytest

from tests.support.scripted_servers import document
from tests.unit.cli.in_process import SERVER, pipe_in

UTF16 = "milk\r\n".encode("utf-16")
WITH_MARK = codecs.BOM_UTF8 + b"milk"


@pytest.fixture
def stored(network):
    """Returns the values that the server has received."""
    network.serve(SERVER, always=document({"key": "k", "revision": 4, "created": True}))
    return lambda: [seen.body for seen in network.seen]


@pytest.mark.parametrize(
    ("piped", "value"),
    [
        (b"hunter2\n", b"hunter2"),
        (b"hunter2\r\n", b"hunter2"),
        (" café\tau lait \n".encode(), " café\tau lait ".encode()),
        (b"hunter2", b"hunter2"),
        (b"two\nlines\n", b"two\nlines\n"),
        (b"line\n\n", b"line\n\n"),
        (b"\x89\xff\n", b"\x89\xff\n"),
        (b"\x08\x01\n", b"\x08\x01\n"),
    ],
)
def test_only_one_line_of_text_from_a_pipe_loses_its_line_end(cloudctl, stored, monkeypatch, piped, value):
    pipe_in(monkeypatch, piped)
    assert cloudctl("put", "k", "-").err == ""
    pipe_in(monkeypatch, piped)
    assert cloudctl("put", "k", "-", "--raw").err == ""
    assert stored() == [value, piped]


@pytest.mark.parametrize("piped", [b"", b"\n", b"\r\n", WITH_MARK, UTF16])
def test_an_empty_pipe_and_a_byte_order_mark_need_raw(cloudctl, stored, monkeypatch, piped):
    pipe_in(monkeypatch, piped)
    refused = cloudctl("put", "k", "-")
    assert (refused.status, stored()) == (2, []) and "--raw" in refused.err
    pipe_in(monkeypatch, piped)
    assert (cloudctl("put", "k", "-", "--raw").status, stored()) == (0, [piped])


@pytest.mark.parametrize("content", [b"hunter2\n", b"", b"\n", WITH_MARK, UTF16])
@pytest.mark.parametrize("is_redirected", [False, True])
def test_a_file_stays_exact_unless_it_needs_raw(cloudctl, stored, monkeypatch, tmp_path, content, is_redirected):
    file = tmp_path / "value"
    file.write_bytes(content)
    for options in ((), ("--raw",)):
        with file.open() as stdin:
            monkeypatch.setattr("sys.stdin", stdin)
            cloudctl("put", "k", "-" if is_redirected else f"@{file}", *options)
    assert stored() == [content] * (1 if content in (b"", b"\n", UTF16) else 2)


@pytest.mark.skipif(sys.platform == "win32", reason="an open file cannot be deleted")
def test_a_here_string_in_a_deleted_file_is_a_pipe(cloudctl, stored, monkeypatch, tmp_path):
    file = tmp_path / "here-string"
    file.write_bytes(b"hunter2\n")
    with file.open() as stdin:
        file.unlink()
        monkeypatch.setattr("sys.stdin", stdin)
        assert (cloudctl("put", "k", "-").err, stored()) == ("", [b"hunter2"])


@pytest.mark.parametrize("value", ["****", "****(changed)", "****\n", "postgres://shop:****@db1/shop"])
def test_a_mask_needs_raw(cloudctl, stored, value):
    refused = cloudctl("put", "k", value)
    assert (refused.status, stored()) == (2, []) and "--raw" in refused.err
    assert (cloudctl("put", "k", value, "--raw").status, stored()) == (0, [value.encode()])


@pytest.mark.parametrize(
    ("content", "remark"),
    [(b"hunter2\n", "line break"), (WITH_MARK, "byte order mark"), (b'{"a": 1}\n', ""), (b"two\nlines\n", "")],
)
def test_a_person_learns_what_an_editor_has_added_to_a_file(by_hand, stored, tmp_path, content, remark):
    (tmp_path / "value").write_bytes(content)
    said = by_hand("put", "k", f"@{tmp_path / 'value'}").err
    assert remark in said and bool(said) == bool(remark)


def test_two_assignments_are_refused_without_repeating_them(cloudctl, stored):
    refused = cloudctl("put", "db_password=hunter2", "api_key=hunter3")
    assert (refused.status, stored()) == (2, [])
    assert "put KEY VALUE" in refused.err and "edit FOLDER/" in refused.err and "hunter" not in refused.err
    assert (cloudctl("put", "a=1", "b=2", "--raw").status, stored()) == (0, [b"b=2"])


@pytest.mark.parametrize(
    ("key", "value"),
    [("options", "retries=3"), ("year=2026", "done"), ("YQ==", "a=b"), ("k", ""), ("k", "**** x"), ("pass", "a****")],
)
def test_other_arguments_are_stored(by_hand, stored, key, value):
    assert (by_hand("put", key, value).err, stored()) == ("", [value.encode()])
