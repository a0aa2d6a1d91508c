"""Follows a guide in some surroundings, and notes what each example has done."""

from __future__ import annotations

import re
import shlex
from collections.abc import Iterator
from contextlib import closing, contextmanager
from pathlib import Path

from attrs import evolve, field, frozen

from tests.shipped.guides.output import matches, plain
from tests.shipped.guides.session import TOKEN, Session
from tests.support.document import Example
from tests.support.terminal import Terminal
from tests.surroundings import neighbours
from tests.surroundings.choice import UNFINISHED_PREFIXES
from tests.surroundings.places import Place

CLOUDCTL = """\
cloudctl() {{
  case " $* " in *" -- "*) case $1 in lock|run|watch) set -- "$1" {job_options} "${{@:2}}";; esac;; esac
  command cloudctl {options} "$@"
  local status=$?
  echo "$1 exits with $status" >> {statuses}
  return $status
}}
"""
"""Adds the reader's options, and notes each status. Like an alias, it does not reach the programs that cloudctl starts."""

_CLIENT = re.compile(r'Client\("http://127\.0\.0\.1:900[^"]*"')
_MARKED_KEY = re.compile(r"^[-+~!] [^\s:]+", re.MULTILINE)
_MARKS_OF_CLUSTER = ("dev", "token", "admin")
"""They ask for a kind of cluster. Here, the surroundings decide that."""


@frozen(kw_only=True)
class Outcome:
    """What an example has done. It must be the same in all surroundings."""

    statuses: list[str]
    """Of each cloudctl, and of the whole example."""
    marked_keys: list[str]
    """The keys in previews, and those in the way of an undo, each with its sign."""
    has_other_output: bool
    """Whether a program has printed something else than its guide shows. cloudctl may add remarks, so it is not compared."""
    keys: dict[str, bytes]
    """The permanent keys afterwards, without those of other applications."""
    printed: str = field(eq=False, repr=False)


class GuideReader:
    """Runs examples one after the other."""

    def __init__(self, terminal: Terminal, place: Place) -> None:
        self._terminal = terminal
        self._place = place
        self._session = Session(terminal)
        self._statuses = terminal.folder / "statuses"
        terminal.paste(place.exports)
        terminal.paste(
            CLOUDCTL.format(
                options=shlex.join(place.options),
                job_options=shlex.join(place.job_options),
                statuses=shlex.quote(str(self._statuses)),
            )
        )

    def follow(self, example: Example) -> Outcome:
        """Do what an example says."""
        block = example.block
        self._statuses.write_text("", encoding="utf-8")
        printed = plain(self._session.follow(self._adapted(example)))
        statuses = sorted(self._statuses.read_text(encoding="utf-8").splitlines())  # Those of a pipe have no order.
        is_program = block.language == "python" or block.mark in ("endless", "meanwhile")
        return Outcome(
            statuses=[*statuses, f"the example exits with {self._terminal.status}"],
            marked_keys=_MARKED_KEY.findall(printed),
            has_other_output=is_program and example.output is not None and not matches(example.output.text, printed),
            keys=self._keys(),
            printed=printed,
        )

    def _adapted(self, example: Example) -> Example:
        """Return an example as the reader types it: with the address and the token of the cluster."""
        place = self._place
        block = example.block
        text = block.text.replace(TOKEN, place.token)
        arguments = f'"{place.servers}", token="{place.token}"' if place.options else ""
        text = _CLIENT.sub(f"Client.from_env({arguments}", text).replace("from_env(, ", "from_env(")
        mark = "" if block.mark in _MARKS_OF_CLUSTER else block.mark
        if block.language == "python" and "." not in mark and mark not in ("endless", "meanwhile"):
            mark = ""  # It names another test that runs the program, too.
        return evolve(example, block=evolve(block, mark=mark, text=text))

    def _keys(self) -> dict[str, bytes]:
        ignored = (*neighbours.PREFIXES, *UNFINISHED_PREFIXES)
        items = self._place.admin.list()
        return {
            item.key: item.value for item in items if item.expires_in_s is None and not item.key.startswith(ignored)
        }

    def stop(self) -> None:
        self._session.stop_endless_command()


@contextmanager
def reader_in(folder: Path, place: Place) -> Iterator[GuideReader]:
    """Yield a reader who has a terminal in a new folder."""
    folder.mkdir()
    with closing(Terminal(folder, namespaces=())) as terminal:
        reader = GuideReader(terminal, place)
        try:
            yield reader
        finally:
            reader.stop()
