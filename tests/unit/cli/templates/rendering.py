"""Renders a template with settings, without a cluster."""

import click
import pytest

from minicloud.cli.settings.variables import VariableRules
from minicloud.cli.templates.scope import Scope
from minicloud.cli.templates.template import Template

SETTINGS = {
    "port": "443",
    "ssl": "true",
    "debug": "false",
    "empty": "",
    "name": "web one",
    "ports": "[8071, 8072]",
    "hosts": '["a b", "c"]',
    "limits": '{"cpu": 2, "disk": null}',
    "password": 'hunter2"#',
    "db/host": "db1",
    "servers/eu-1/ip": "10.0.0.1",
    "servers/eu-1/enabled": "false",
    "servers/eu/ip": "10.0.0.2",
    "servers/eu/enabled": "true",
}


def stored(settings, prefix="shop/"):
    return {prefix: {prefix + path: value.encode("utf-8", "surrogateescape") for path, value in settings.items()}}


def rendered_by(template, values, **options):
    rules = VariableRules(**{"name_prefix": "", "allows_empty": True} | options)
    variables = {name: variable.value for name, variable in rules.merged(values).items()}
    return template.render(Scope(variables, values, rules)).decode("utf-8", "surrogateescape")


def compiled(source):
    return Template("'app.j2'", source, is_file=True)


def render(source, settings=SETTINGS, **options):
    return rendered_by(compiled(source), stored(settings), **options)


def error_of(source, settings=SETTINGS, **options):
    with pytest.raises(click.ClickException) as caught:
        render(source, settings, **options)
    assert "hunter2" not in caught.value.message
    return caught.value.message
