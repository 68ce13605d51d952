"""Chromium without a window, used as an operator uses the console: by what is written there, and by keyboard."""

import base64
import os
from pathlib import Path
from typing import Any

from selenium import webdriver
from selenium.common.exceptions import StaleElementReferenceException
from selenium.webdriver.chrome.service import Service
from selenium.webdriver.common.action_chains import ActionChains
from selenium.webdriver.common.by import By
from selenium.webdriver.remote.webelement import WebElement

from tests.support import programs
from tests.support.waiting import wait_until

DESKTOP = (1280, 800)
PHONE = (390, 844)


# Chromium's own services would contact Google. The rules stop those that have no switch.
_OFFLINE = (
    *("--disable-background-networking", "--disable-component-update", "--disable-sync", "--disable-quic"),
    *("--no-first-run", "--no-proxy-server", "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.*, EXCLUDE localhost"),
)
_AS_ROOT = ("--no-sandbox",) if os.geteuid() == 0 else ()  # Chromium has no sandbox for root.


class Browser:
    """A browser window."""

    def __init__(self) -> None:
        """Start the browser, or skip the test if this machine has none."""
        options = webdriver.ChromeOptions()
        options.binary_location = programs.require("chromium")
        for argument in ("--headless=new", "--disable-gpu", "--hide-scrollbars", *_OFFLINE, *_AS_ROOT):
            options.add_argument(argument)
        options.set_capability("goog:loggingPrefs", {"browser": "ALL"})
        self.driver = webdriver.Chrome(options=options, service=Service(programs.require("chromedriver")))
        self.resize(DESKTOP)

    def close(self) -> None:
        """End the browser."""
        self.driver.quit()

    def resize(self, size: tuple[int, int], *, dark: bool = False) -> None:
        """Set the size of the window and the colours that the user prefers."""
        width, height = size
        metrics = {"width": width, "height": height, "deviceScaleFactor": 1, "mobile": size == PHONE}
        self._command("Emulation.setDeviceMetricsOverride", metrics)
        scheme = {"name": "prefers-color-scheme", "value": "dark" if dark else "light"}
        self._command("Emulation.setEmulatedMedia", {"features": [scheme]})

    def open(self, address: str) -> None:
        """Open a page, also if only the part after the # differs from the current one."""
        self.driver.get("about:blank")
        self.driver.get(address)

    @property
    def text(self) -> str:
        """The visible text of the page, with plain spaces."""
        return str(self.driver.find_element(By.TAG_NAME, "body").text).replace("\N{NO-BREAK SPACE}", " ")

    def wait_for(self, text: str) -> None:
        """Wait until the page shows a text."""
        wait_until(lambda: text in self.text or self._fail(text), f'"{text}" on the page', pause=0.2)

    def wait_until_gone(self, text: str) -> None:
        """Wait until the page does not show a text any more."""
        wait_until(lambda: text not in self.text, f'"{text}" to leave the page', pause=0.2)

    def click(self, name: str) -> None:
        """Click the button, link or summary with this text as soon as it is there and can be used."""

        def clicked() -> bool:
            try:
                found = self._named(name)
                if found is None or not found.is_enabled():
                    return False
                # The buttons of a dialog cover its lower edge.
                self.driver.execute_script("if (arguments[0].closest('dialog')) arguments[0].scrollIntoView()", found)
                found.click()
            except StaleElementReferenceException:
                return False
            return True

        wait_until(clicked, f'"{name}" to be clicked', pause=0.2)

    def open_tab(self, name: str) -> None:
        """Open a tab of the page as soon as it is there."""
        script = """const tab = [...document.querySelectorAll(".tabs a")]
            .find((element) => element.firstChild.data === arguments[0]);
            if (tab?.hasAttribute("aria-current")) return true;
            tab?.click();"""
        wait_until(lambda: self.driver.execute_script(script, name), f'the tab "{name}"', pause=0.1)

    def fill(self, label: str, text: str) -> None:
        """Replace the content of the field with this label."""
        field = self.driver.find_element(By.XPATH, f"//*[@id=//label[normalize-space()='{label}']/@for]")
        if field.tag_name == "select":
            field.send_keys(text)
            return
        field.clear()
        field.send_keys(text)

    def offers(self, name: str) -> bool:
        """Return whether there is a button, link or summary with this text."""
        return self._named(name) is not None

    def press(self, *keys: str) -> None:
        """Press keys one after the other, wherever the focus is."""
        for key in keys:
            ActionChains(self.driver).send_keys(key).perform()

    @property
    def focused(self) -> WebElement:
        """The element that has the focus."""
        return self.driver.switch_to.active_element

    def evaluate(self, script: str) -> Any:
        """Run a script in the page and return its result."""
        return self.driver.execute_script(script)

    def errors(self) -> list[str]:
        """Return what the browser has complained of since the last call, such as violations of the security policy."""
        return [entry["message"] for entry in self.driver.get_log("browser") if entry["level"] == "SEVERE"]  # type: ignore[no-untyped-call]

    def save(self, path: Path) -> None:
        """Save a picture of the visible part of the page, in the format WebP."""
        picture = self._command("Page.captureScreenshot", {"format": "webp", "quality": 80})["data"]
        path.write_bytes(base64.b64decode(picture))

    def _command(self, name: str, arguments: dict[str, Any]) -> dict[str, Any]:
        found: dict[str, Any] = self.driver.execute_cdp_cmd(name, arguments)
        return found

    def _named(self, name: str) -> WebElement | None:
        """Search in one script, because the page can replace its elements between two commands."""
        script = """return [...document.querySelectorAll("button, a, summary")].find((element) =>
            element.checkVisibility() && element.innerText.replaceAll("\\u00a0", " ").trim() === arguments[0])"""
        return self.driver.execute_script(script, name)

    def _fail(self, wanted: str) -> bool:
        """Raise an error with the text of the page, which `wait_until` shows at the end."""
        raise AssertionError(f'"{wanted}" is not on the page:\n{self.text}')
