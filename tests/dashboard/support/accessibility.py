"""The browser's accessibility tree: what it tells a screen reader."""

from __future__ import annotations

import json
from typing import Any

from attrs import frozen

from tests.dashboard.support.browser import Page

LIVE = ("polite", "assertive")
"""Values of ``aria-live`` for which screen readers announce changes."""


@frozen
class AccessibilityNode:
    role: str
    name: str
    properties: dict[str, Any]
    element: int | None
    """The browser's id of the element."""
    parent: str | None
    is_ignored: bool
    """Whether screen readers skip it."""


@frozen
class AccessibilityTree:
    """The tree at one moment."""

    page: Page
    nodes: dict[str, AccessibilityNode]

    @classmethod
    async def read(cls, page: Page) -> AccessibilityTree:
        response = await page.command("Accessibility.getFullAXTree")
        return cls(page, {one["nodeId"]: _node(one) for one in response["nodes"]})

    async def find(self, element: str) -> AccessibilityNode | None:
        """Return the node of the element with this id, or None if screen readers skip it."""
        expression = f"document.getElementById({json.dumps(element)})"
        found = await self.page.command("Runtime.evaluate", expression=expression)
        described = await self.page.command("DOM.describeNode", objectId=found["result"]["objectId"])
        number = described["node"]["backendNodeId"]
        return next((one for one in self.nodes.values() if one.element == number and not one.is_ignored), None)

    async def is_live(self, element: str) -> bool:
        """Return whether changes of an element are announced: it or an element around it is live."""
        node = await self.find(element)
        while node is not None:
            if node.properties.get("live") in LIVE:
                return True
            node = self.nodes.get(node.parent or "")
        return False

    def focusable(self) -> list[AccessibilityNode]:
        return [node for node in self.nodes.values() if node.properties.get("focusable") and not node.is_ignored]

    def with_role(self, role: str) -> list[AccessibilityNode]:
        return [node for node in self.nodes.values() if node.role == role and not node.is_ignored]

    async def html_of(self, node: AccessibilityNode) -> str:
        """Return the start tag of a node's element, for error messages."""
        found = await self.page.command("DOM.resolveNode", backendNodeId=node.element)
        response = await self.page.command(
            "Runtime.callFunctionOn",
            objectId=found["object"]["objectId"],
            functionDeclaration="function() { return this.cloneNode(false).outerHTML ?? this.nodeName; }",
            returnByValue=True,
        )
        return response["result"]["value"]


def _node(raw: dict[str, Any]) -> AccessibilityNode:
    properties = {one["name"]: one["value"].get("value") for one in raw.get("properties", [])}
    role, name = (raw.get(part, {}).get("value", "") for part in ("role", "name"))
    return AccessibilityNode(role, name, properties, raw.get("backendDOMNodeId"), raw.get("parentId"), raw["ignored"])
