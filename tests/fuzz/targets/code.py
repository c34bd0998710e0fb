"""The target of source code: any text, read as any language, gives bounded spans that do not overlap."""

from __future__ import annotations

from query.indexing.extract.code.languages import LANGUAGES, extract_untrusted, language_of
from query.search.spans import HEADING_CHARS_MAX, SPAN_BYTES_MAX
from tests.fuzz.target import Target
from tests.support.oracles.code_samples import SAMPLES

NAMES = list(LANGUAGES)


def take_source(data: bytes) -> None:
    """The first byte chooses the language, if it is small enough; other input is Python."""
    language, data = (NAMES[data[0]], data[1:]) if data and data[0] < len(NAMES) else ("python", data)
    text = data.decode(errors="replace")
    data, at = text.encode(), 0
    for span in extract_untrusted(language, data, text) or []:
        assert at <= span.start < span.end <= min(len(data), span.start + SPAN_BYTES_MAX)
        data[span.start : span.end].decode()
        assert all("\n" not in heading and len(heading) <= HEADING_CHARS_MAX for heading in (span.heading, *span.trail))
        at = span.end


SOUND = tuple(bytes([NAMES.index(language_of(path))]) + text.encode() for path, text in SAMPLES.items())
CODE = {"query.indexing.extract.code.languages.extract_untrusted": Target(take_source, SOUND)}
