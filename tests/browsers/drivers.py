"""Firefox and WebKitGTK, controlled through Selenium."""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Callable
from pathlib import Path

from attrs import frozen
from selenium import webdriver
from selenium.webdriver.remote.webdriver import WebDriver
from selenium.webdriver.remote.webelement import WebElement
from selenium.webdriver.webkitgtk.service import Service as WebKitService

from tests.support.cluster import wait_for

ON_SCREEN = """
const element = document.querySelector(arguments[0]);
if (!element?.checkVisibility()) return null;
element.scrollIntoView({block: "center", behavior: "instant"});
const box = element.getBoundingClientRect();
const inFront = document.elementFromPoint(box.left + box.width / 2, box.top + box.height / 2);
return element.contains(inFront) ? element : null;
"""
"""Selenium's ``is_displayed`` is true even if an element is clipped or covered."""

COLLECT_ERRORS = """
window.uncaught = [];
addEventListener("error", ({message}) => uncaught.push(message));
addEventListener("unhandledrejection", ({reason}) => uncaught.push(String(reason)));
addEventListener("securitypolicyviolation", ({violatedDirective}) => uncaught.push(violatedDirective));
"""


def path_of(program: str) -> str:
    """Return a program's path. Without one, Selenium would try to download the program."""
    path = shutil.which(program)
    assert path is not None, f"{program} is not installed"
    return path


def start_firefox(variables: dict[str, str]) -> WebDriver:
    options = webdriver.FirefoxOptions()
    options.binary_location = path_of("firefox-esr")
    options.set_preference("network.manage-offline-status", False)
    return webdriver.Firefox(options, webdriver.FirefoxService(path_of("geckodriver"), env=variables))


def start_webkit(variables: dict[str, str]) -> WebDriver:
    options = webdriver.WebKitGTKOptions()
    options.binary_location = str(next(Path("/usr/lib").glob("*/webkit*/MiniBrowser")))
    options.add_argument("--automation")
    options.add_argument("--geometry=1280x900")
    return webdriver.WebKitGTK(options, WebKitService(path_of("WebKitWebDriver"), env=variables))


ENGINES: dict[str, Callable[[dict[str, str]], WebDriver]] = {"firefox": start_firefox, "webkit": start_webkit}


def start(engine: str, home: Path) -> WebDriver:
    """Start a browser on the display of the environment, with a home folder of its own."""
    # These browsers contact their makers, and no setting reliably stops that.
    links = json.loads(subprocess.check_output(["ip", "-json", "link", "show", "up"]))
    names = [link["ifname"] for link in links if link]
    assert names == ["lo"], "the browsers need a network of their own; use .ci/run browsers"
    variables = {name: os.environ[name] for name in ("PATH", "DISPLAY", "XAUTHORITY")}
    variables["HOME"] = str(home)
    variables["LANG"] = "C"  # WebKit would turn C.UTF-8 into an invalid language, and uPlot would not load.
    variables["WEBKIT_DISABLE_COMPOSITING_MODE"] = "1"  # There is no graphics card.
    return ENGINES[engine](variables)


@frozen
class Window:
    """A page, as a user sees and operates it. Elements are named by CSS selectors."""

    driver: WebDriver

    def open(self, url: str) -> None:
        self.driver.get(url)
        self.driver.execute_script(COLLECT_ERRORS)

    def uncaught_errors(self) -> list[str]:
        return self.driver.execute_script("return uncaught")

    def find(self, selector: str) -> WebElement:
        """Wait until an element is on the screen, and return it."""
        try:
            return wait_for(lambda: self.driver.execute_script(ON_SCREEN, selector), f"{selector} is on the screen")
        except AssertionError as error:
            error.add_note("The page says:\n" + self.driver.execute_script("return document.body.innerText"))
            raise

    def click(self, selector: str) -> None:
        self.find(selector).click()

    def fill(self, selector: str, text: str) -> None:
        """Replace the text of a field by typing."""
        field = self.find(selector)
        self.driver.execute_script("arguments[0].focus(); arguments[0].select()", field)
        webdriver.ActionChains(self.driver).send_keys(text).perform()

    def until_text(self, selector: str, text: str) -> None:
        """Wait until an element is on the screen, and contains this text."""
        wait_for(lambda: text in self.find(selector).get_property("textContent"), f"{selector} says {text!r}")

    def style(self, selector: str, name: str) -> str:
        return self.find(selector).value_of_css_property(name)
