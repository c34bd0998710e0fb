"""Rule lines parse, or the message names the cause."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Usage
from node.base.config.gate_rules import format_rule, masked, parse_rule_untrusted


@pytest.mark.parametrize(
    ("line", "cause"),
    [
        ("dennny command=x", "dennny command=x.*must begin with"),
        ("deny", "needs a condition"),
        ("deny command=git push", "quotes around"),
        ("deny comand=x", "no comand="),
        ('deny command="x', "not closed"),
        ("deny command=“a b”", "typographic"),
        ("deny tool=a tool=b", "twice"),
        ("deny cost_usd=nan", "amount"),
        ("deny command=a danger=yes", "no danger="),
        ('allow command="a && b"', "one command"),
        ('deny command="a > b"', "redirection"),
        ("when status=ended", "needs then="),
        ("when status=done then=notify", "one of needs_you"),
        ("when errors=1 then=halt", "then must be"),
        ("limit usd=5", "limit needs per"),
        ("deny tool=Edit,Write", "one name"),
        ("deny path=*.{pem,key}", "each alternative"),
    ],
)
def test_an_invalid_line_is_explained(line, cause):
    with pytest.raises(Usage, match=cause):
        parse_rule_untrusted(line)


@given(st.text("a #'\"\\=*é", min_size=1).filter(str.strip))
def test_a_formatted_value_is_read_back(value):
    assert parse_rule_untrusted(format_rule("deny", {"tool": "Bash", "say": value})).pairs["say"] == value


@pytest.mark.parametrize(
    "then",
    [
        "ntfy:canary",
        "ntfy.sh/canary",
        'webhook:"https://a/canary"',
        '"webhook:https://a/canary',
        "webhok:https://canary",
        'run:"curl https://a/canary"',
    ],
)
def test_urls_and_topics_are_masked(then):
    line = f"when then={then} nonsense"
    with pytest.raises(Usage) as refusal:
        parse_rule_untrusted(line)
    assert "canary" not in masked(line) + refusal.value.message
