"""The Markdown scanner against a CommonMark parser, on seeded documents."""

import itertools
import random
import re

import pytest
from markdown_it import MarkdownIt

from query.indexing.extract.markdown import extract_untrusted
from tests.effort import soak_only

PARSER = MarkdownIt("commonmark")
WORD = re.compile(r"w\d+x")
BLOCKS = (
    "# @",
    "## @ `@` ##",
    "  ### **@** [@](url)",
    "@\n===",
    "@ *@*\n---",
    "#@",
    "####### @",
    "@ @.\n@",
    "***",
    "- @\n- @",
    "1. @\n2. @",
    "> @\n> @",
    "```sh\n# @\n\n@\n---\n```",
    "~~~\n```\n<!-- @ -->\n~~~",
    "````md\n```\n# @\n```\n````",
    "@:\n\n    # @",
    "@ `<!-- @ -->` @",
    "- @\n\n  ```\n  # @\n  <!-- @ -->\n  ```",
    "> ```\n> # @\n> ```",
    "<!-- @ -->",
    "<!--\n# @\n\n```\n@\n-->",
    "@ <!-- @\n@ --> @",
    "## @ <!-- @ -->",
    "[//]: # (@)",
    '[@]: https://example.test/@ "@"',
    "<details>\n\n@\n\n</details>",
    "<script>\n@\n\n# @\n</script>",
)
MARGINS = ("",) * 8 + (" ", "  ", "   ", "    ", "\t", "> ", "- ", "1. ")
LINES = (
    "",
    "",
    "",
    "@",
    "# @",
    "```",
    "```",
    "```sh",
    "~~~",
    "---",
    "<!-- @ -->",
    "@ <!-- @ -->",
    "\n<!-- @\n\n@ -->",
    "`@` <!-- @ --> `@`",
    "[//]: # (@)",
)


def numbered(text):
    """Replace each ``@`` by a word of its own."""
    numbers = itertools.count()
    return re.sub("@", lambda _: f"w{next(numbers)}x", text)


def rendered(text):
    return re.sub(r"(?s)<!--.*?-->|<script>.*?</script>", "", PARSER.render(text))


def quoted(text):
    """Return the nearest heading of each quoted word."""
    return {
        word: span.heading
        for span in extract_untrusted(text.encode())
        for word in WORD.findall(text[span.start : span.end])
    }


@pytest.mark.parametrize("count", [100, *soak_only(5_000)])
def test_the_visible_words_are_quoted_under_the_same_headings(count):
    for chance in map(random.Random, range(count)):
        text = numbered("\n\n".join(chance.choices(BLOCKS, k=8))).replace("\n", chance.choice(["\n", "\r\n"]))
        parts = ["", *re.split(r"</?h[1-6]>", rendered(text))]
        headings = [" ".join(WORD.findall(part)) for part in parts[::2]]
        expected = {
            word: heading for heading, body in zip(headings, parts[1::2], strict=True) for word in WORD.findall(body)
        }
        assert {
            word: heading for word, heading in quoted(text).items() if word not in heading or heading not in headings
        } == expected, text


@pytest.mark.parametrize("count", [300, *soak_only(50_000)])
def test_no_hidden_word_of_a_badly_nested_document_is_quoted(count):
    for chance in map(random.Random, range(count)):
        text = numbered("".join(f"{chance.choice(MARGINS)}{chance.choice(LINES)}\n" for _ in range(8)))
        assert set(WORD.findall(repr(quoted(text)))) <= set(WORD.findall(rendered(text))), text
