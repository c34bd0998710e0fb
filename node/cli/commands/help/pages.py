"""The pages of the manual, which are installed with the program."""

from __future__ import annotations

from pathlib import Path

DOCS = Path(__file__).parents[4] / "docs"
FOLDERS = ("start", "guides", "reference", "internals")
SUBJECTS = {"notifications": "screens-and-notices", "problems": "troubleshooting"}
"""Usual terms that are no page's name, with the guide to each."""


def list_pages() -> dict[str, Path]:
    """Return the pages by name. A name that is taken gets its folder in front, as in ``reference/lessons``."""
    found = {"pages": DOCS / "README.md"}
    for folder in FOLDERS:
        for path in sorted((DOCS / folder).glob("*.md")):
            found[f"{folder}/{path.stem}" if path.stem in found else path.stem] = path
    return found


def find_page(name: str) -> Path | None:
    """Find a page by its name, its subject or its path."""
    name, pages = name.lower().removeprefix("docs/").removesuffix(".md"), list_pages()
    by_path = {f"{path.parent.name}/{path.stem}": path for path in pages.values()}
    return pages.get(SUBJECTS.get(name, name)) or by_path.get(name)
