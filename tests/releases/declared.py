"""Lists what the code declares: Python names with their parameters, verbs and flags, exit codes, settings.

As a script, it prints the list for the minicloud in PYTHONPATH, which may be the last release. Each line is one promise, worded so that
additions leave it true.
"""

from __future__ import annotations

import inspect
import re
from collections.abc import Iterable, Iterator
from importlib import import_module
from typing import is_typeddict

import attrs
import click

PUBLIC_DUNDERS = {
    *("__init__", "__enter__", "__exit__", "__aenter__", "__aexit__"),
    *("__getitem__", "__setitem__", "__delitem__", "__contains__", "__iter__"),
}

_MEMBER = re.compile(r"python minicloud\.client\.(?P<owner>\w+)\.(?P<name>\w+)")


def python_names() -> Iterator[str]:
    """Yield the names of the client package, with their members and parameters."""
    import minicloud
    import minicloud.client

    yield from (
        f"python minicloud.{name}" for name in ("__version__", "Client", "AsyncClient") if hasattr(minicloud, name)
    )
    for name in minicloud.client.__all__:
        yield from promises_of(f"minicloud.client.{name}", getattr(minicloud.client, name))


def documented(promises: Iterable[str], reference: str) -> set[str]:
    """Leave out the members and constructors that the text of the Python reference does not show."""
    words = set(re.findall(r"\w+", reference))

    def is_shown(owner: str, name: str) -> bool:
        if name == "__init__":
            return f"\n{owner}(" in reference
        return name in words or name in PUBLIC_DUNDERS

    return {line for line in promises if not (member := _MEMBER.match(line)) or is_shown(*member.groups())}


def returned_classes() -> set[type]:
    """Return minicloud's classes that a program can get from an exported one, in any number of steps."""
    import minicloud.client

    exported = [getattr(minicloud.client, name) for name in minicloud.client.__all__]
    pending = [each for each in exported if inspect.isclass(each)]
    returned: set[type] = set()
    while pending:
        for module, annotation in _annotations_of_results(pending.pop()):
            new = set(_classes_in(annotation, module)) - returned
            returned |= new
            pending += new
    return returned


def _annotations_of_results(found: type) -> Iterator[tuple[str, object]]:
    """Yield the annotations of the public fields and properties, and of what the public methods return, each with its module."""
    for base in filter(_is_ours, found.__mro__):
        for name, annotation in inspect.get_annotations(base).items():
            if not name.startswith("_"):
                yield base.__module__, annotation
    for name, member in inspect.getmembers(found):
        function = inspect.unwrap(member.fget if isinstance(member, property) else member)
        is_public = not name.startswith("_") or name in PUBLIC_DUNDERS
        if is_public and inspect.isfunction(function) and _is_ours(function):
            yield function.__module__, inspect.signature(function).return_annotation


def _classes_in(annotation: object, module: str) -> Iterator[type]:
    """Yield minicloud's classes that an annotation names. It is not evaluated: some names exist only for type checkers."""
    for dotted_name in re.findall(r"[\w.]+", str(annotation)):
        found: object = import_module(module)
        for name in dotted_name.split("."):
            found = getattr(found, name, None)
        if inspect.isclass(found) and _is_ours(found):
            yield found


def _is_ours(found: object) -> bool:
    return found.__module__.startswith("minicloud.")


def promises_of(path: str, found: object) -> Iterator[str]:
    """Yield what a program may rely on for a name: that it exists, its base classes, its members and their parameters."""
    yield f"python {path}"
    if not inspect.isclass(found):
        return
    for base in found.__mro__[1:]:
        if issubclass(base, Exception) and base is not Exception and not base.__name__.startswith("_"):
            yield f"python {path} is a {base.__name__}"
    for base in filter(_is_ours, found.__mro__):
        yield from (f"python {path}.{name}" for name in inspect.get_annotations(base) if not name.startswith("_"))
    if is_typeddict(found):
        return
    for name, member in inspect.getmembers(found):
        if (name.startswith("_") and name not in PUBLIC_DUNDERS) or (
            issubclass(found, Exception) and name != "__init__" and hasattr(Exception, name)
        ):
            continue
        yield f"python {path}.{name}"
        if inspect.isfunction(member):
            yield from (f"python {path}.{name} {promise}" for promise in _parameters(member))


def _parameters(function: object) -> Iterator[str]:
    _, *parameters = inspect.signature(function).parameters.values()
    named = [each for each in parameters if each.kind not in (each.VAR_POSITIONAL, each.VAR_KEYWORD)]
    yield f"needs ({', '.join(each.name for each in named if each.default is each.empty)})"
    for place, each in enumerate(named, start=1):
        if each.kind is not each.POSITIONAL_ONLY:
            yield f"takes {each.name}"
        if each.kind is not each.KEYWORD_ONLY:
            yield f"takes {each.name} as argument {place}"


def command_line() -> Iterator[str]:
    """Yield the verbs, flags and exit codes of cloudctl."""
    import_module("minicloud.cli.command")
    from minicloud.cli import exits
    from minicloud.cli.group import cli

    yield from _command("cloudctl", cli)
    yield from (
        f"exit {name} {value}" for name, value in vars(exits).items() if name.isupper() and isinstance(value, int)
    )


def _command(words: str, command: click.Command) -> Iterator[str]:
    yield words
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    yield from (f"{words} takes argument {place}" for place in range(1, len(arguments) + 1))
    needed = sum(each.required for each in command.params)
    yield from (f"{words} needs at most {count}" for count in range(needed, len(arguments) + 1))
    for each in command.params:
        if isinstance(each, click.Option):
            for flag in (*each.opts, *each.secondary_opts):
                yield f"{words} {flag}" + ("" if each.is_flag else " VALUE")
        for choice in getattr(each.type, "choices", ()):
            yield f"{words} {each.opts[-1]} {choice}"
    for name, verb in getattr(command, "commands", {}).items():
        yield from _command(f"{words} {name}", verb)


def settings() -> Iterator[str]:
    """Yield the keys of a config file."""
    from minicloud.config.settings import Settings, TlsSettings

    yield from (f"setting {each.name}" for each in attrs.fields(Settings))
    yield from (f"setting tls.{each.name}" for each in attrs.fields(TlsSettings))


def declared() -> set[str]:
    """Return all promises."""
    return {*python_names(), *command_line(), *settings()}


if __name__ == "__main__":
    print("\n".join(declared()))
