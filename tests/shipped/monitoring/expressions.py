"""The expressions in the alert rules and in the Grafana dashboard."""

import json
import re
from functools import cache

import yaml

from tests.support.processes import TOP

MONITORING = TOP / "configs" / "monitoring"
DASHBOARD = MONITORING / "grafana" / "dashboards" / "minicloud.json"

SERIES_OF_PROMETHEUS = {"up", "ALERTS"}
SCRAPE_INTERVAL = "500ms"
VARIABLES = {"$__rate_interval": "1m", "$__interval": SCRAPE_INTERVAL, "$job": "minicloud", "$instance": ".*"}
"""As Grafana sets them for its shortest step. A range of ``$__interval`` then has only one sample."""

_NOT_NAMES = (
    r'"[^"]*"',
    r"\{[^}]*\}",
    r"\[[^\]]*\]",
    r"\b(by|without|on|ignoring|group_left|group_right)\s*\([^)]*\)",
    r"\b\w+\s*(?=\()",
    r"\b(and|or|unless|bool|offset|by|without|on)\b",
)
_NAME = re.compile(r"(?<![\w.])[a-zA-Z_:][\w:]*")


@cache
def rules() -> list[dict]:
    """Return all alert rules."""
    return [
        rule for group in yaml.safe_load((MONITORING / "alerts.yml").read_text())["groups"] for rule in group["rules"]
    ]


@cache
def dashboard() -> dict:
    return json.loads(DASHBOARD.read_text(encoding="utf-8"))


def panels() -> list[dict]:
    """Return the panels of the dashboard without its headings."""
    return [panel for panel in dashboard()["panels"] if panel["type"] != "row"]


def queries() -> dict[str, str]:
    """Return the expressions of the dashboard by panel, with values for the variables."""
    found = {
        f"{panel['title']}: {target['refId']}": target["expr"] for panel in panels() for target in panel["targets"]
    }
    found |= {f"annotation {each['name']}": each["expr"] for each in dashboard()["annotations"]["list"]}
    for variable, value in VARIABLES.items():
        found = {panel: expression.replace(variable, value) for panel, expression in found.items()}
    return found


def names(expression: str) -> set[str]:
    """Return the names of our series in an expression."""
    for pattern in _NOT_NAMES:
        expression = re.sub(pattern, " ", expression)
    return set(_NAME.findall(expression)) - SERIES_OF_PROMETHEUS


def matchers(expression: str) -> set[tuple[str, str]]:
    """Return each series and label that an expression has a matcher for."""
    found = re.findall(r"(\w+)\s*\{([^}]*)\}", re.sub(r'"[^"]*"', '""', expression))
    return {(name, label) for name, inside in found for label in re.findall(r"(\w+)\s*[=!]", inside)}
