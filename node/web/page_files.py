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
    """One file, also compressed, with its ETag."""

    content_type: str
    body: bytes
    gzipped: bytes
    tag: str


def read_page(folder: Path = FOLDER) -> dict[str, PageFile]:
    """Read the files, by the path at which they are served; blocks."""
    files = {}
    for path in sorted(folder.rglob("*")):
        name = path.relative_to(folder).as_posix()
        if path.suffix in _TYPES and _NAME.fullmatch(name):
            body = path.read_bytes()
            files[f"/page/{name}"] = file = PageFile(
                _TYPES[path.suffix], body, gzip.compress(body, mtime=0), f'W/"{hashlib.sha256(body).hexdigest()[:16]}"'
            )
            if path.suffix == ".html":
                files["/" if name == "index.html" else f"/{path.stem}"] = file
    return files
