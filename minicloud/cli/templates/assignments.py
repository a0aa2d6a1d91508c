"""``--set NAME=TEMPLATE``, which adds or replaces one variable."""

from __future__ import annotations

import re
from collections.abc import Sequence

import click
from attrs import frozen

from minicloud.cli.console.lost_quotes import has_lost_quotes
from minicloud.cli.templates.scope import Scope
from minicloud.cli.templates.template import Template

_NAME = re.compile(r"[A-Za-z_][A-Za-z0-9_.-]*")  # ``--keep-names`` also gives names with . and -.


@frozen
class Assignment:
    name: str
    template: Template


def parse_assignments(arguments: Sequence[str]) -> list[Assignment]:
    """Raises click.UsageError."""
    assignments: list[Assignment] = []
    for argument in arguments:
        name, equals, source = argument.partition("=")
        if not (equals and _NAME.fullmatch(name)):
            raise click.UsageError("--set needs NAME=TEMPLATE, such as DB_HOST=localhost")
        if has_lost_quotes(argument):
            raise click.UsageError(
                f'the shell has removed the double quotes inside --set {name}. Write each of them as \\", '
                "or put quotes only around the whole argument"
            )
        for earlier in assignments:
            if earlier.name != name and name in earlier.template.names:
                raise click.UsageError(
                    f"--set {earlier.name} reads {name} before --set {name} changes it. Put --set {name} first. "
                    f"To read the earlier value on purpose, write variables.{name}"
                )
        assignments.append(Assignment(name, Template(f"--set {name}", source, is_file=False)))
    return assignments


def check_spelling(assignment: Assignment, scope: Scope, assignments: Sequence[Assignment]) -> None:
    """Raise click.ClickException if a new name, such as ``db.host``, seems to mean ``DB_HOST``."""
    name, template = assignment.name, assignment.template
    if name in scope.variables:
        return
    intended = {*template.names, *template.items_of_variables, *(other.name for other in assignments)}
    for variable in scope.other_spellings(name):
        if variable not in intended:
            same_value = variable if variable.isidentifier() else f'variables["{variable}"]'
            raise click.ClickException(
                f"--set {name} would not replace the variable {variable}. Write --set {variable}=... instead. "
                f"If you need both, add --set '{variable}={{{{ {same_value} }}}}'"
            )
