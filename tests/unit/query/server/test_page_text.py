import re

import pytest

from query.server.page_text import escaped, quoted, searched_words


@pytest.mark.parametrize(
    ("question", "text", "marked"),
    [
        ("how do I boil the proxies?", "The boiler is Boiling a proxy", ["Boiling", "proxy"]),
        ("clock", "MockClock mock_clock oclock", ["Clock", "clock"]),
        ("水垢の掃除は？", "酢で水垢を", ["水垢"]),
        ("amp lt mark 202e", "& < \u202e mark", ["mark"]),
        ("(.*", "any text", []),
    ],
)
def test_searched_words_are_marked_and_the_text_stays(question, text, marked):
    shown = escaped(text, searched_words(question))
    assert re.findall("<mark>(.*?)</mark>", shown) == marked
    assert re.sub("</?mark>", "", shown) == escaped(text)


@pytest.mark.parametrize("head", ["Before\n\n| a | b |\n|:--|--:|\n", "a | b\r\n-|-\r\n", ""])
def test_cells_are_text_and_none_is_lost(head):
    shown = quoted(head + "| <i> | [x](y) \\| z | extra |\n\nAfter | it", "a.md", None)
    assert ("<tr><th>a</th><th>b</th></tr>" in shown) == bool(head)
    if head:
        # A pipe too many may belong to a command, so that row stays as it was written.
        assert r'<tr><td colspan="2">| &lt;i&gt; | [x](y) \| z | extra |</td></tr>' in shown
    else:
        assert "<tr><td>&lt;i&gt;</td><td>[x](y) | z</td><td>extra</td></tr>" in shown
    assert shown.endswith(">After | it</pre>")


@pytest.mark.parametrize(
    ("text", "path"), [("````\n```\na|b\n-|-\n````", "a.md"), ("ls | wc\n---", "a.md"), ("a|b\n-|-", "a.py")]
)
def test_other_bars_make_no_table(text, path):
    assert quoted(text, path, None) == f'<pre dir="auto">{text}</pre>'
