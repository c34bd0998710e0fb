"""Turns the bytes of a file that a person saved into text. The hook uses this, so only the standard library may be."""

from __future__ import annotations

from json import detect_encoding

from mesh.base.errors import Usage


class NotText(Usage):
    """A file is in no encoding of Unicode; ``line`` is the first line that shows it."""

    def __init__(self, name: str, line: int) -> None:
        super().__init__(f"{name} is not UTF-8 text, in line {line}", hint="save it as UTF-8")
        self.line = line


def text_of(data: bytes, name: str) -> str:
    """Decode UTF-8, or the UTF-16 that PowerShell writes. The byte order mark goes, and every line end becomes LF.

    Raises:
        NotText: It is anything else; the message begins with ``name``.
    """
    try:
        text = data.decode(detect_encoding(data))
    except UnicodeDecodeError as error:
        raise NotText(name, error.object.count(b"\n", 0, error.start) + 1) from None
    return text.replace("\r\n", "\n").replace("\r", "\n")


def decode(data: bytes) -> str:
    """Decode a file that is only searched, or is another program's: invalid bytes are replaced, and line ends stay."""
    return data.decode(detect_encoding(data), "replace")


def as_utf8(data: bytes) -> bytes:
    """Convert a file for a search in bytes. Single-byte encodings stay as they are."""
    if detect_encoding(data).startswith("utf-8"):
        return data.removeprefix(b"\xef\xbb\xbf")
    return decode(data).encode()
