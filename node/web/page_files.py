"""The files of the page, read once. A request chooses among them by name and never reaches the file system."""

from __future__ import annotations

import gzip
import hashlib
import re
from dataclasses import dataclass
from pathlib import Path

FOLDER = Path(__file__).with_name("page")
_NAME = re.compile(r"([a-z0-9_-]+/)?[a-z0-9_][a-z0-9_.-]*")
_TYPES = {
    ".html": "text/html; charset=utf-8",
    ".js": "text/javascript; charset=utf-8",
    ".css": "text/css; charset=utf-8",
    ".svg": "image/svg+xml",
    ".png": "image/png",
    ".webmanifest": "application/manifest+json",
}


@dataclass(frozen=True, slots=True)
class PageFile:
    """One file, also compressed, with its ETag.

    Attributes:
        direct: The form of an HTML file for a tab that no other page has opened. A script cannot find that out by
            itself, since the other page can withhold the referrer.
    """

    content_type: str
    body: bytes
    gzipped: bytes
    tag: str
    direct: PageFile | None = None


def _file(content_type: str, body: bytes, direct: PageFile | None = None) -> PageFile:
    tag = f'W/"{hashlib.sha256(body).hexdigest()[:16]}"'
    return PageFile(content_type, body, gzip.compress(body, mtime=0), tag, direct)


def read_page(folder: Path = FOLDER) -> dict[str, PageFile]:
    """Read the files, by the path at which they are served; blocks."""
    files = {}
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder).as_posix()
        if path.suffix in _TYPES and _NAME.fullmatch(name):
            content_type, body = _TYPES[path.suffix], path.read_bytes()
            if path.suffix == ".html":
                file = _file(content_type, body, _file(content_type, body.replace(b"<html", b"<html data-direct", 1)))
                files["/" if name == "index.html" else f"/{path.stem}"] = file
            else:
                file = _file(content_type, body)
            # A service worker reaches only the pages at or below its own folder.
            files["/worker.js" if name == "worker.js" else f"/page/{name}"] = file
    return files
