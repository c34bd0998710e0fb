"""File formats that are indexed, and the dispatch to their extractors."""

from __future__ import annotations

from query.search.spans import Span, hidden_ranges, without

EXTRACTOR_VERSION = 1
"""Version of the extractors' output; raise it when a file gives other spans, so that stored ones are not reused."""

_EXTENSIONS = {"md": "markdown", "markdown": "markdown", "mdx": "mdx", "py": "python", "pyi": "python", "rst": "rst"}


def format_of(path: str) -> str | None:
    """Return the name of a file's format; None if files of this type are not indexed."""
    stem, _, extension = path.rpartition("/")[2].lower().rpartition(".")
    return _EXTENSIONS.get(extension) if stem else None


def allows_long_lines(path: str) -> bool:
    """Return whether a very long line is normal in a file, and no sign of generated code."""
    return format_of(path) != "python"


def extract_untrusted(path: str, data: bytes, text: str) -> list[Span] | None:
    """Extract the quotable parts of a file, without comments and other hidden text; None if it cannot be parsed."""
    from query.indexing.extract import markdown, python, rst

    name = format_of(path)
    spans = (python if name == "python" else rst if name == "rst" else markdown).extract_untrusted(data, text)
    hidden = sorted([*hidden_ranges(data), *(markdown.mdx_hidden_ranges(data) if name == "mdx" else ())])
    return None if spans is None else list(without(data, spans, hidden))
