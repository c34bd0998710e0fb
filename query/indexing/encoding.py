"""Character encodings of indexed files. Quotes are decoded text, while citations count and hash the bytes
of the blob.
"""

from __future__ import annotations

import codecs
import itertools
import re
from collections.abc import Iterable, Iterator

_MARKS = (
    (codecs.BOM_UTF8, "utf-8"),
    (codecs.BOM_UTF32_LE, "utf-32-le"),
    (codecs.BOM_UTF32_BE, "utf-32-be"),
    (codecs.BOM_UTF16_LE, "utf-16-le"),
    (codecs.BOM_UTF16_BE, "utf-16-be"),
)
_DECLARED = (
    rb"(?i)coding[:=] {0,4}(iso-?8859-\d\d?|latin-?\d|(?:cp|windows-)125\d|koi8-[ru]|shift[-_]jis|cp9(?:32|49|50)|"
    rb"euc[-_](?:jp|kr)"
    rb"|gbk|gb2312|gb18030|big5)\b"
)
"""Declaration as Python and editors write it. Only encodings without state count, because a quote is decoded by itself.
"""


def decode_untrusted(data: bytes) -> tuple[str, str] | None:
    """Decode a file without replacing any byte.

    Returns:
        The text, with its byte order mark, and the encoding that turns it into the same bytes; None if that is unknown.
    """
    for encoding in _candidates(data):
        try:
            text = data.decode(encoding)
            if encoding == "utf-8" or text.encode(encoding) == data:
                return text, encoding
        except (UnicodeError, LookupError):
            continue
    return None


def _candidates(data: bytes) -> Iterator[str]:
    for mark, encoding in _MARKS:
        if data.startswith(mark):
            yield encoding
            return
    for encoding, high, low in (("utf-16-le", data[1:512:2], data[:512:2]), ("utf-16-be", data[:512:2], data[1:512:2])):
        if 2 * high.count(0) > len(high) and 0 not in low:
            yield encoding
    yield "utf-8"
    if declared := re.search(_DECLARED, data[:200]):
        yield declared[1].decode()
    runs = re.findall(rb"[\x80-\xff]+", data)
    high_bytes = sum(map(len, runs))
    for encoding in ("euc_jp", "cp932"):
        if len(re.findall("[\u3041-\u30ff]", data.decode(encoding, errors="ignore"))) > max(2, high_bytes // 8):
            yield encoding
    if 2 * (len(data) - len(data.decode(errors="ignore").encode())) < high_bytes:
        return  # Damaged UTF-8, which would be garbled.
    # Western languages have single accented letters between ASCII ones; other scripts have whole words of such bytes.
    if high_bytes <= 2 * len(runs):
        yield "cp1252"


def blob_positions(data: bytes, encoding: str, positions: Iterable[int]) -> dict[int, int]:
    """Map positions in the UTF-8 form of a file to positions in its own encoding."""
    found = {0: 0}
    for start, end in itertools.pairwise(sorted({0, *positions})):
        found[end] = end if encoding == "utf-8" else found[start] + len(data[start:end].decode().encode(encoding))
    return found
