"""Targets of the extractors for documents and manifests."""

from __future__ import annotations

from functools import partial

from hypothesis import strategies as st

from query.indexing.extract import formats
from query.indexing.extract.embedded.prose import unescape
from query.indexing.extract.manifests.facts import Malformed
from query.search.spans import SPAN_BYTES_MAX
from tests.fuzz.target import Target
from tests.unit.query.indexing.extract.samples import SAMPLES
from tests.unit.query.indexing.extract.test_embedded import API, notebook


def take_file(paths: tuple[str, ...], data: bytes) -> None:
    """Any file gives bounded spans of whole characters, in order."""
    text = data.decode(errors="replace")
    data = text.encode()
    for path in paths:
        try:
            spans = formats.extract_untrusted(path, data, text)
        except Malformed:
            continue
        at = 0
        for span in spans or []:
            assert at <= span.start < span.end <= min(len(data), span.start + SPAN_BYTES_MAX)
            data[span.start : span.end].decode()
            assert "\n" not in span.heading + "".join(span.trail)
            at = span.end


def target(*paths: str, sample: str = "") -> Target:
    sound = tuple(SAMPLES[sample or path].encode() for path in paths)
    lines = st.sampled_from(b"".join(sound).splitlines(keepends=True))
    return Target(partial(take_file, paths), sound, near=st.lists(lines, max_size=30).map(b"".join), rounds=30)


def take_embedded(path: str, data: bytes) -> None:
    """The cited bytes of each span decode to the text that was screened."""
    data = data.decode(errors="replace").encode()
    try:
        prose = formats.embedded_prose(path, data)
    except Malformed:
        return
    for span in prose.spans:
        cited = prose.in_file(span)
        raw = data[cited.start : cited.end]
        assert (unescape(raw) if cited.is_escaped else raw).decode() == prose.data[span.start : span.end].decode()


DOCUMENT_TARGETS = {
    "query.indexing.extract.embedded.notebook.extract_untrusted": Target(
        partial(take_embedded, "a.ipynb"),
        (notebook(SAMPLES["guide.md"]).encode(),),
        near=st.lists(st.text(), max_size=4).map(lambda cells: notebook(*cells).encode()),
        rounds=30,
    ),
    "query.indexing.extract.embedded.openapi.extract_untrusted": Target(
        partial(take_embedded, "openapi.yaml"),
        (API.encode(),),
        near=st.lists(st.sampled_from(API.splitlines())).map(lambda lines: "\n".join(["openapi: 3", *lines]).encode()),
        rounds=30,
    ),
    "query.indexing.extract.formats.extract_untrusted": target("docs/guide.txt"),
    "query.indexing.extract.markdown.extract_untrusted": target("guide.md", "guide.mdx"),
    "query.indexing.extract.rst.extract_untrusted": target("guide.rst", sample="docs/guide.txt"),
    "query.indexing.extract.asciidoc.extract_untrusted": target("guide.adoc"),
    "query.indexing.extract.plain_text.extract_untrusted": target("NEWS", "LICENSE"),
    "query.indexing.extract.manifests.packages.extract_untrusted": target("pyproject.toml", "package.json", "go.mod"),
    "query.indexing.extract.manifests.targets.extract_untrusted": target("Makefile", "justfile"),
    "query.indexing.extract.manifests.ci_jobs.extract_untrusted": target(".github/workflows/ci.yml", ".gitlab-ci.yml"),
}
