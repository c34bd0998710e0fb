"""The time that the readers of formats take for huge hostile files."""

import time
import timeit
from contextlib import suppress

import pytest

from query.indexing.extract.formats import extract_untrusted
from query.indexing.extract.manifests.facts import Malformed
from query.search.spans import SPAN_BYTES_MAX

FLOODS = {
    "a.mdx": [
        "#\n",
        "# a\n",
        "> ",
        "- ",
        "[",
        "![",
        "`",
        "```\n",
        "aa<!---->",
        "`<!--` ",
        "{# ",
        "<h1>",
        "\n",
        " ",
        "\x1b",
        "[a]: b\n",
        "import a\n",
        "aa:\n\n",
    ],
    "a.md": ["<p hidden>", "<p a ", " %%a", "%%\n", "{::comment}", "{// a "],
    "a.rst": ["a\n=\n", "..\n", ".. _a: b\n", "a::\n\n", "|a", " ", ".. class:: a\n b\n", "="],
    "a.adoc": ["= a title\n", "----\n", "[comment]\n", ":a: \\\n", "[", "```a\n"],
    "README": ["AAA\n\n", "1.1\n", "a ", "\x0c", "ก "],
    "package.json": ['{"a":', "/*"],
    "pyproject.toml": ["a.", "a=1\n", '"'],
    "Makefile": ["a ", "a:\n", "#\n", "\\\n"],
    "justfile": ["a '", "[\n", "'''"],
    ".gitlab-ci.yml": ["- ", "a:\n", 'a: \\"\n', "[", "&a "],
}


@pytest.mark.parametrize(("path", "unit"), [(path, unit) for path, units in FLOODS.items() for unit in units])
def test_floods_take_linear_time(path, unit):
    def read(text):
        with suppress(Malformed):
            spans = extract_untrusted(path, text.encode(), text) or []
            assert all(span.end - span.start <= SPAN_BYTES_MAX for span in spans)

    def cpu_s(size):
        text = unit * (size // len(unit.encode()))
        return timeit.timeit(lambda: read(text), timer=time.thread_time, number=1)  # It pauses the garbage collector.

    read(unit)  # The first call compiles patterns and imports modules.
    # The constant allows a quadratic cost of one second for a file of 1 MiB, which is four times as large.
    # The small text is longer than a pattern's look-ahead, below which each byte costs less.
    assert cpu_s(1 << 18) < 1 / 16 + 5 * 16 * cpu_s(1 << 14)
