"""Pictures of the console for docs/operations/monitoring.md."""

import os
from pathlib import Path

from tests.support.browser import DESKTOP, PHONE, Browser

_PICTURES = Path(__file__).resolve().parents[2] / "docs/operations/console"
WRITES_PICTURES = "CLUSTERLINK_TEST_WRITE_PICTURES" in os.environ


def picture(browser: Browser, name: str, *, has_phone: bool = True) -> None:
    """Save the page as a picture of the docs, if the environment asks for that."""
    if not WRITES_PICTURES:
        return
    _PICTURES.mkdir(exist_ok=True)
    browser.save(_PICTURES / f"{name}.webp")
    if not has_phone:
        return
    browser.resize(PHONE, dark=True)
    browser.save(_PICTURES / f"{name}-phone.webp")
    browser.resize(DESKTOP)
