import pytest

from mesh.base.errors import Refused
from node.base.agents.mcp_forms import EMPTY, form_content, read_form_untrusted, shown_form
from node.inbox.items.choices import Asked, Choice, answers_to

TAGS = {"type": "array", "items": {"anyOf": [{"const": "a", "title": "One"}, {"const": "b"}]}}


@pytest.mark.parametrize(
    ("field", "shown", "good", "bad"),
    [
        (
            {"type": "integer", "minimum": 1, "maximum": 5, "default": 2},
            "[at least 1, at most 5, default: 2]",
            {"1": 1, "5": 5},
            ["0", "500", "2.5"],
        ),
        ({"type": "number", "minimum": 0, "maximum": None}, "[at least 0]", {"0.5": 0.5}, ["-0.5", "inf"]),
        ({"type": "boolean", "default": False}, "[default: No]", {"Yes": True}, ["maybe"]),
        ({"type": "string", "maxLength": 2}, "[at most 2 characters]", {"日本": "日本"}, ["abc"]),
        ({"type": "string", "format": "email"}, "[an email address]", {"a@b.test": "a@b.test"}, ["a b"]),
        ({"type": "string", "format": "date"}, "2030-01-31]", {"2031-02-28": "2031-02-28"}, ["2031-02-30", "20310228"]),
        (TAGS | {"maxItems": 1, "default": ["a"]}, "choices, default: One]", {"b": ["b"]}, ["One, b"]),
    ],
)
def test_a_field_shows_its_limits_and_refuses_an_answer_outside_them(field, shown, good, bad):
    schema = {"properties": {"x": field}}
    [question] = [one["question"] for one in shown_form("db", "Set up", schema, None)["questions"]]
    assert question.endswith(shown)
    fields = read_form_untrusted("db", "Set up", schema)
    assert {answer: form_content(fields, {question: answer})["x"] for answer in good} == good
    for answer in bad:
        with pytest.raises(Refused, match=r"question 1 takes \w"):
            form_content(fields, {question: answer})


@pytest.mark.parametrize(
    "field",
    [
        {"type": "string", "pattern": "^a"},
        {"type": "string", "format": "ipv4"},
        {"type": "integer", "exclusiveMaximum": 5},
        {"type": "integer", "maximum": "5"},
        {"type": "array", "items": {"type": "string", "maxLength": 1}},
    ],
)
def test_a_form_with_a_constraint_that_would_not_be_checked_is_not_understood(field):
    assert read_form_untrusted("db", "Set up", {"properties": {"x": field}}) is None


def test_a_typed_1_does_not_leave_an_optional_field_empty():
    assert answers_to([Asked("count", (Choice(EMPTY),))], "1") == [["1"]]
