"""Parses the property lists of macOS."""

from __future__ import annotations


def parse_plist(data: bytes) -> object:
    """Parse a file's content; None if it is empty or invalid."""
    if not data:
        return None
    import plistlib
    from xml.parsers.expat import ExpatError

    try:
        return plistlib.loads(data)
    except (ValueError, ExpatError, RecursionError):
        return None
