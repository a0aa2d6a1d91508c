"""Matches the names in a file with a folder's keys, by the variable that ``run`` makes of them.

For example, ``DB_HOST`` and ``db/host`` both give ``DB_HOST``. ``run`` refuses a folder with both.
It ignores the keys that expire, so only permanent keys count here.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Mapping
from functools import cached_property
from itertools import islice

import click

import minicloud
from minicloud.cli.display.output import named_keys
from minicloud.cli.reactor_thread import each, wait
from minicloud.cli.settings.lists import expanded_names
from minicloud.cli.settings.names import Variable, keys_by_variable

MAX_READ_LISTS = 100  # Seeing whether a key is a list takes a request, for a mere warning.

_INDEX = re.compile(r"_[0-9]+(?=_|$)")
_NOT_IN_STEM = re.compile(r"[0-9].*|[^A-Z]")


class TargetFolder:
    """The folder to which a file is written.

    ``names`` are the file's keys, without ``prefix``. A large folder is slow to list, so it is
    listed once, on first use. Therefore, each method can raise ClientError.
    """

    def __init__(self, client: minicloud.TwistedClient, prefix: str, names: Collection[str]) -> None:
        self._client = client
        self._prefix = prefix
        self._names = names

    def resolve_variables(self) -> dict[str, str]:
        """Map each key that an env file means to its name there.

        For example, ``shop/db/host`` maps to ``DB_HOST``. Raises click.ClickException if the file
        is ambiguous.
        """
        names_by_key: dict[str, str] = {}
        for name in self._names:
            key = self._key_for(name)
            if key in names_by_key:
                raise click.ClickException(
                    f"{names_by_key[key]!r} and {name!r} both mean the key {key!r}. "
                    "Remove one of them from the file. Nothing was written."
                )
            names_by_key[key] = name
        for name, key in self._keys_by_kept_name().items():
            own_key = self._prefix + name
            is_new = own_key in names_by_key and own_key not in self._similar
            if is_new and key not in names_by_key:
                names_by_key[key] = names_by_key.pop(own_key)
        return names_by_key

    def check_new_keys(self, added: Collection[str], *, are_variables: bool, suggests_merge: bool = False) -> None:
        """Raise click.ClickException if a new key gives the same variable as an existing key.

        Only in an env file are the new keys also compared with each other.
        """
        for variable, new_keys in keys_by_variable(self._prefix, added).items():
            for key in self._existing.get(variable, ()):
                # A colleague may just have added the same key. The node reports that conflict.
                if key not in new_keys:
                    can_merge = suggests_merge and new_keys[0] == self._prefix + variable
                    merge = "use 'cloudctl apply --merge', or " if can_merge else ""
                    raise click.ClickException(
                        f"{new_keys[0]!r} would be added beside {key!r}. Both give the variable {variable}, "
                        f"so 'cloudctl run' would fail. To change that key, {merge}call it "
                        f"{key.removeprefix(self._prefix)!r} in the file. "
                        "To have both keys, use 'cloudctl import --raw'. Nothing was written."
                    )
            if are_variables and len(new_keys) > 1:
                raise click.ClickException(
                    f"{named_keys(new_keys)} all give the variable {variable}, so 'cloudctl run' would fail. "
                    "Keep one of them in the file. To have more, use 'cloudctl import --raw'. Nothing was written."
                )

    def check_import(self, *, are_variables: bool) -> None:
        added = [key for name in dict.fromkeys(self._names) if (key := self._prefix + name) not in self._similar]
        self.check_new_keys(added, are_variables=are_variables, suggests_merge=are_variables)

    def list_warnings(self, added: Collection[str], values: Mapping[str, bytes]) -> list[str]:
        """Warn of each existing list that has a new key's variable among its items.

        An example is ``HOSTS_0``. ``values`` has the values that will be written, by name.
        """
        warnings = {}
        for keeps_names in (False, True):
            new_keys = keys_by_variable(self._prefix, added, keeps_names=keeps_names)
            for variable, key in islice(self._possible_lists(new_keys, keeps_names=keeps_names), MAX_READ_LISTS):
                whole = Variable(name=variable, key=key, value=self._value_after_merge(key, values))
                shared = expanded_names(whole, keeps_names=keeps_names) & new_keys.keys()
                if items := [new_keys[name][0] for name in sorted(shared)]:
                    warnings[key] = (
                        f"Warning: adding {named_keys(items)} changes no item of the list {key!r}, "
                        "and 'cloudctl run --expand-lists' would fail. To change an item, write the whole list."
                    )
        return list(warnings.values())

    def _key_for(self, name: str) -> str:
        exact = self._prefix + name
        candidates = self._existing.get(name)
        if not candidates or exact in candidates:
            return exact
        if len(candidates) > 1:
            raise click.ClickException(
                f"several keys give the variable {name}: {named_keys(candidates)}. "
                "Rename or delete all but one. Nothing was written."
            )
        return candidates[0]

    def _keys_by_kept_name(self) -> dict[str, str]:
        """Map the variables of ``run --keep-names`` to their keys.

        For example, ``Db__Host`` maps to ``shop/Db/Host``. Leave out a variable that several keys
        give.
        """
        groups = keys_by_variable(self._prefix, self._similar, keeps_names=True)
        return {name: keys[0] for name, keys in groups.items() if len(keys) == 1}

    def _possible_lists(self, variables: Collection[str], *, keeps_names: bool) -> Iterator[tuple[str, str]]:
        """Yield variable and key of each setting that could have one of ``variables`` as an item.

        For ``RULES_0_PATH``, that is the setting ``RULES``.
        """
        if not variables:
            return
        existing = keys_by_variable(self._prefix, self._similar, keeps_names=keeps_names)
        for variable in variables:
            for index in _INDEX.finditer(variable):
                before = variable[: index.start()]
                parent = before.removesuffix("_") if keeps_names else before
                for key in existing.pop(parent, ()):
                    yield parent, key

    def _value_after_merge(self, key: str, values: Mapping[str, bytes]) -> bytes:
        if (name := key.removeprefix(self._prefix)) in values:
            return values[name]
        found = wait(self._client.get(key, None))
        return b"" if found is None else found.value

    @cached_property
    def _existing(self) -> dict[str, list[str]]:
        """The existing keys for each of the file's variables."""
        wanted = keys_by_variable(self._prefix, (self._prefix + name for name in self._names))
        found = keys_by_variable(self._prefix, self._similar)
        return {variable: keys for variable, keys in found.items() if variable in wanted}

    @cached_property
    def _similar(self) -> dict[str, minicloud.Item]:
        """The permanent keys that have the stem of a name in the file.

        No other key can matter, so no other is kept in memory. Empty if the token may not list the
        folder.
        """
        stems = set(map(_stem, self._names))
        found = {}
        try:
            for page in each(self._client.pages(self._prefix, keys_only=True)):
                for item in page.items:
                    is_permanent = item.expires_in_s is None and not item.lease
                    if is_permanent and _stem(item.key.removeprefix(self._prefix)) in stems:
                        found[item.key] = item
        except minicloud.ErrorResponse as error:
            # A token may have the right to the file's keys, but not to the whole folder.
            if error.problem.code != "forbidden":
                raise
        return found


def _stem(name: str) -> str:
    """Return the letters before the first digit, in upper case.

    A key shares them with all its variables: ``db/hosts``, ``db__hosts`` and ``DB_HOSTS_0`` give
    ``DBHOSTS``.
    """
    return _NOT_IN_STEM.sub("", name.upper())
