"""The quickly loaded JSON functions agree with the ``json`` package."""

import json

import pytest

from node.base.system.fast_json import dumps, loads


def test_values_are_those_of_the_json_package():
    value = {"a": [1, -2.5, None, True, {}], "ä\n": "\U0001f600\ud800\0"}
    assert dumps(value) == json.dumps(value, separators=(",", ":"))
    assert loads(json.dumps(value, indent=1).encode("utf-8-sig") + b"\r\n") == value


def test_everything_else_is_a_value_error():
    for text in ("", "{", '{"a', "{}{}", "[" * 1_000_000, "1" * 10_000):
        with pytest.raises(ValueError, match=r"."):
            loads(text)
