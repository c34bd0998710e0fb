"""Screening of one file by its content: decodes it, extracts its spans, and drops those with secrets."""

from __future__ import annotations

import bisect

from mesh.base.ranges import Range, merged
from mesh.base.secret_scan.find import Confidence, find_secrets, has_key_block
from query.indexing.encoding import decode_untrusted
from query.indexing.extract.embedded.prose import TooLong
from query.indexing.extract.formats import allows_long_lines, embedded_prose, extract_untrusted
from query.indexing.extract.manifests.facts import Malformed
from query.indexing.extract.sections import line_end
from query.indexing.ledger import Screened
from query.search.spans import FILE_SPANS_MAX, LineTable, Span

LINE_BYTES_MAX = 4_096
"""Bytes of a line of source code; a file with a longer one counts as generated and is not indexed."""
BINARY_PROBE_BYTES = 8_192
CONTEXT_BYTES = 80
"""Bytes before a span whose lines are scanned with it, because they may name a secret that it contains."""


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
    try:
        prose = embedded_prose(path, data)
        spans = prose.spans if prose else extract_untrusted(path, data, text)
    except TooLong:
        return Screened("too_large")
    except Malformed as error:
        cause, at = error.args
        return Screened("unparsable", cause=f"line {len(data[: at + 1].splitlines()) or 1}: {cause}")
    if not spans:
        return Screened("unparsable" if spans is None else "no_text")
    clean, secret = _split(bytes(prose.data) if prose else data, spans)
    if prose:
        clean, secret = list(map(prose.in_file, clean)), list(map(prose.in_file, secret))
    table = LineTable(data if secret else b"")
    lines = [table.lines(span.start, span.end)[0] for span in secret]
    return Screened(
        "", encoding, clean[:FILE_SPANS_MAX], lines, max(0, len(clean) - FILE_SPANS_MAX), secret_spans=secret
    )


def secret_ranges(text: str) -> list[Range]:
    """Find the parts of a text that an index must not have; a part of a file with one is left out, and only counted."""
    return merged(secret.whole for secret in find_secrets(text, Confidence.LIKELY))


def _split(data: bytes, spans: list[Span]) -> tuple[list[Span], list[Span]]:
    """Split spans into those without a secret and those with one in their text or headings."""
    text = data.decode()
    if not has_key_block(text) and not secret_ranges(_around(data, spans)):
        text = ""  # Most of a source file is bodies, which need no scan.
    ends, starts, at, position = [], [], 0, 0
    for low, high in secret_ranges(text):
        starts.append(position + len(text[at:low].encode()))
        at, position = high, starts[-1] + len(text[low:high].encode())
        ends.append(position)
    headings = {heading for span in spans for heading in (*span.trail, span.heading)}
    unsafe = set(filter(secret_ranges, headings)) if secret_ranges("\n\n".join(sorted(headings))) else set()
    clean: list[Span] = []
    secret: list[Span] = []
    for span in spans:
        following = bisect.bisect_right(ends, span.start)
        touches = following < len(starts) and starts[following] < span.end
        (secret if touches or unsafe.intersection((*span.trail, span.heading)) else clean).append(span)
    return clean, secret


def _around(data: bytes, spans: list[Span]) -> str:
    """Return the whole lines of all spans and of their context."""
    lines = merged(
        (data.rfind(b"\n", 0, max(0, span.start - CONTEXT_BYTES)) + 1, line_end(data, span.end)) for span in spans
    )
    return b"".join(data[start:end] for start, end in lines).decode()
