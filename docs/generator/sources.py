"""Folders that the pages are made from."""

from pathlib import Path

ROOT = Path(__file__).resolve().parent.parent.parent
DOCS = ROOT / "docs"
ENGINE = ROOT / "engine/src/clusterlink_engine"
