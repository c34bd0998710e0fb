import pytest

from tests.unit.query.indexing.extract.samples import quotes


def test_comments_that_readers_see_are_quoted():
    assert [heading for heading, _ in quotes("guide.md")] == [
        "Kettle: a guide",
        "Kettle: a guide > Install",
        "Kettle: a guide > Use",
    ]
    assert "```html\n<!-- shown to readers -->\n```" in quotes("guide.md")[2][1]
    assert quotes("guide.mdx") == [("Batching", "Switch it off:\n```js\nimport { httpLink } from 'links';\n```")]
    assert quotes("a.md", "# \\<script setup>\n\nWords.\n\n```\n</script>\n```")[0][0] == "<script setup>"


@pytest.mark.parametrize(
    "text",
    [
        "a `wrapped\ncode` <!-- CANARY --> `more`",
        "```\nnever closed\n<!-- CANARY -->",
        "> ```\n> code\n\n<!-- CANARY -->\n\n```\ncode\n```",
        "- ```\n  code\n\ntext <!-- CANARY -->\n\n```\ncode\n```",
        "    ```\n\ntext <!-- CANARY -->\n\n```\ncode\n```",
        "+++\nowner = 'CANARY'\n+++\nwords",
        "words\n\n[comment]: <> (CANARY (nested))",
        "```{eval-rst}\n.. CANARY\n```",
        "1. ```\n2. words\n   more <!-- CANARY -->\n```",
        "<div hidden>\n<div>a</div>\n\nCANARY\n</div>",
        'a <span class="b" style="color: red; display: none">CANARY</span>',
        "{::comment}\nCANARY\n{:/comment}",
        "a %%CANARY%% b\n\n%%\nCANARY\n%%",
    ],
)
def test_odd_markdown_reveals_no_comment(text):
    assert "CANARY" not in repr(quotes("a.md", text))


def test_an_mdx_page_is_quoted_without_its_code():
    page = (
        "---\ntitle: Links\n---\nimport Tabs from '@theme/Tabs';\n\n# Batching\n\n"
        "Switch batching off with `httpLink`.\n\n<Tabs />\n"
    )
    assert quotes("links.mdx", page) == [("Links > Batching", "# Batching\n\nSwitch batching off with `httpLink`.")]


def test_text_that_only_resembles_a_comment_is_quoted():
    text = 'Write `%%` or 100%% and 5%%. <span class="a hidden b" aria-hidden="true">Words</span> and `<div hidden>`.'
    assert quotes("a.md", f"<p hidden>a</p>\n\n{text}") == [("", text)]
