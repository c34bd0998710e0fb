"""Screening of one file by its content: decodes it, extracts its spans, and drops those with secrets."""

from __future__ import annotations

import bisect

from query.indexing.encoding import decode_untrusted
from query.indexing.extract.formats import allows_long_lines, extract_untrusted
from query.indexing.ledger import Screened
from query.indexing.secret_scan import has_secret, secret_ranges
from query.search.spans import FILE_SPANS_MAX, LineTable, Span, merged

LINE_BYTES_MAX = 4_096
"""Bytes of a line of source code; a file with a longer one counts as generated and is not indexed."""
BINARY_PROBE_BYTES = 8_192


def screen_untrusted(path: str, blob: bytes) -> Screened:
    """Find the spans of a file that may be quoted, or the reason why it is left out."""
    text, encoding = decode_untrusted(blob) or ("", "")
    data = text.encode() if encoding else blob
    if data.startswith(b"version https://git-lfs"):
        return Screened("lfs")
    if b"\0" in data[:BINARY_PROBE_BYTES]:
        return Screened("binary")
    if not encoding:
        return Screened("encoding")
    if not allows_long_lines(path) and max(map(len, data.splitlines()), default=0) > LINE_BYTES_MAX:
        return Screened("long_line")
    spans = extract_untrusted(path, data, text)
    if not spans:
        return Screened("unparsable" if spans is None else "no_text")
    clean, secret = _split(data, spans)
    table = LineTable(data if secret else b"")
    lines = [table.lines(span.start, span.end)[0] for span in secret]
    return Screened("", encoding, clean[:FILE_SPANS_MAX], lines, max(0, len(clean) - FILE_SPANS_MAX))


def _split(data: bytes, spans: list[Span]) -> tuple[list[Span], list[Span]]:
    """Split spans into those without a secret and those with one in their text or headings."""
    text = data.decode()
    ends, starts, at, position = [], [], 0, 0
    for low, high in merged(secret_ranges(text)):
        starts.append(position + len(text[at:low].encode()))
        at, position = high, starts[-1] + len(text[low:high].encode())
        ends.append(position)
    headings = {heading for span in spans for heading in (*span.trail, span.heading)}
    unsafe = set(filter(has_secret, headings)) if has_secret("\n\n".join(sorted(headings))) else set()
    clean: list[Span] = []
    secret: list[Span] = []
    for span in spans:
        following = bisect.bisect_right(ends, span.start)
        touches = following < len(starts) and starts[following] < span.end
        (secret if touches or unsafe.intersection((*span.trail, span.heading)) else clean).append(span)
    return clean, secret
