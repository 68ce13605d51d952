"""Settings of the documentation's site, which `make docs` builds with Sphinx.

The pages are ordinary Markdown, as GitHub shows it. What only the site needs is added here while a page is read.
"""

import os.path
import re
from collections.abc import Sequence
from pathlib import Path

from sphinx.application import Sphinx

# Address of the repository's files, for links that leave this folder, such as "https://example.com/clusterlink/blob/main".
REPOSITORY = ""

# Folders in the order of the navigation. Pages that are not named follow in alphabetical order.
FOLDERS = {
    "getting-started": ("install", "quickstart"),
    "concepts": ("how-it-works", "limits", "comparison", "glossary"),
    "how-to": (
        *("choose-topics", "connect-securely", "permissions", "mirror-schemas", "cross-a-firewall", "two-active-sites"),
        *("terraform-in-a-team", "detect-drift", "import"),
        *("migrate-a-cluster", "migrate-without-downtime", "coming-from-other-tools"),
        *("prepare-for-a-disaster", "survive-a-disaster", "fail-over-a-route"),
    ),
    "operations": ("deploy", "kubernetes", "sizing", "monitoring", "upgrade"),
    "operations/runbooks": ("README", "source-is-down", "mirror-has-failed", "lag-grows", "engine-is-down"),
    "reference": ("settings", "link-properties", "topic-settings"),
    "explanation": ("exactness", "security-model", "benchmarks"),
    "contributing": ("design", "phases", "rare-cases", "testing", "how-we-write"),
}
# A registry wants these pages where they are.
REGISTRY = ("index", "resources/*", "data-sources/*", "list-resources/*", "actions/*")

project = "clusterlink"
extensions = ["myst_parser"]
root_doc = "README"
html_theme = "furo"
html_title = "clusterlink"
html_copy_source = False
html_show_copyright = False
myst_heading_anchors = 4
nitpicky = True
suppress_warnings = ["misc.highlighting_failure"]  # the highlighter does not know all of Terraform's language

_LINK = re.compile(r"\[([^\]]*)\]\(([^)#\s]+)(#[^)\s]*)?\)")
_REGISTRY_ANCHOR = re.compile(r"\(#nestedatt--([\w-]+)\)")


def setup(app: Sphinx) -> None:
    """Connect the functions below to Sphinx."""
    app.connect("source-read", _adapt)
    app.connect("build-finished", _write_entrance)


def _adapt(_app: Sphinx, page: str, source: list[str]) -> None:
    """Add what only the site needs to the text of a page."""
    text = _LINK.sub(lambda link: _outside(page, link), source[0])
    # GitHub and registries have anchors in HTML, which Sphinx does not see: link to the headings.
    text = _REGISTRY_ANCHOR.sub(lambda link: f"(#nested-schema-for-{link[1].replace('--', '')})", text)
    if page == root_doc:
        text += "".join(_navigation(folder, names) for folder, names in FOLDERS.items())
        text += _toctree("Terraform provider", REGISTRY)
    source[0] = text


def _outside(page: str, link: re.Match[str]) -> str:
    """Return a link, or what takes its place if it leads to a file outside of the documentation."""
    path = os.path.normpath(Path("docs", page).parent / link[2])
    if "://" in link[2] or path.startswith("docs"):
        return link[0]
    return f"[{link[1]}]({REPOSITORY}/{path})" if REPOSITORY else f"{link[1]} (`{path}` in the repository)"


def _navigation(folder: str, names: tuple[str, ...]) -> str:
    """Return the table of contents of a folder: the named pages, then the others."""
    others = sorted({path.stem for path in (Path(__file__).parent / folder).glob("*.md")} - set(names))
    return _toctree(
        Path(folder).name.replace("-", " ").capitalize(), [f"{folder}/{name}" for name in (*names, *others)]
    )


def _toctree(title: str, pages: Sequence[str]) -> str:
    return "\n".join(["", "```{toctree}", ":hidden:", ":glob:", f":caption: {title}", "", *pages, "```", ""])


def _write_entrance(app: Sphinx, error: Exception | None) -> None:
    """Lead from the root of the site to the first page: `index.html` is the page that a registry shows first."""
    if error is None:
        target = f"{Path(app.outdir).name}/{root_doc}.html"
        text = f'<!doctype html><title>clusterlink</title><meta http-equiv="refresh" content="0; url={target}">\n'
        (Path(app.outdir).parent / "index.html").write_text(text, encoding="utf-8")
