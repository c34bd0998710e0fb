import json

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from query.indexing.extract.manifests.facts import Malformed
from query.indexing.extract.manifests.members import members_of


@settings(max_examples=30, deadline=None)
@given(st.text("a\"'\\{}[],:#/*\né", max_size=20))
def test_no_text_in_a_string_becomes_a_key(text):
    value = json.dumps(text, ensure_ascii=False)
    for language, form in (
        ("json", '{"a":{"b":%s}}'),
        ("yaml", "{a: {b: %s}}"),
        ("yaml", "a:\n\tb: %s\n"),
        ("toml", "a = {b = %s}"),
    ):
        assert [(found.path, found.value) for found in members_of(language, (form % value).encode())] == [
            (("a",), None),
            (("a", "b"), value),
        ]


def test_yaml_may_be_indented_with_tabs():
    assert [found.path for found in members_of("yaml", b"a:\n\tb: 1\n\tc: 2\n")] == [("a",), ("a", "b"), ("a", "c")]


@pytest.mark.parametrize(("language", "text"), [("json", b'{"a":,"b":1}'), ("toml", b"a = {b = }")])
def test_only_yaml_has_keys_without_a_value(language, text):
    with pytest.raises(Malformed, match="a value was expected"):
        members_of(language, text)
    assert [(found.path, found.value) for found in members_of("yaml", b"{a: , b: 1}")][-2:] == [
        (("a",), None),
        (("b",), "1"),
    ]
