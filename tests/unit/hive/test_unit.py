"""Units: decoding rejects invalid fields, and equal topics have equal keys."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from hive.knowledge.count_decisions import CONTENT_BYTES_MAX
from hive.unit import (
    COUNT_MAX,
    TEXT_BYTES_MAX,
    TIME_MS_MAX,
    UNIT_BYTES_MAX,
    Topic,
    Unit,
    decode_unit_untrusted,
    path_problem,
    text_pattern,
    topic_problem,
)
from mesh.base.clock import FUTURE_MS_MAX
from mesh.base.codec import Malformed, encode

NOW_MS = 1_800_000_000_000
GOOD = Unit("project:app", "permission", "Bash", "git push --force *", "deny", 0, 3, NOW_MS, "not here")

units = st.builds(
    Unit,
    scope=st.sampled_from(["global", "project:app", "project:a-b.c_1", "language:c++"]),
    category=st.just("permission"),
    tool=st.just("Bash"),
    pattern=st.sampled_from(["git push --force *", "pytest *", "rm -rf *", "echo * & ls *"]),
    stance=st.sampled_from(["approve", "deny"]),
    positive=st.integers(0, COUNT_MAX),
    negative=st.integers(0, COUNT_MAX),
    last_observed_ms=st.integers(0, NOW_MS + FUTURE_MS_MAX),
    text=st.sampled_from(["", "why: grüße ✓"]),
)


@given(units)
def test_a_valid_unit_is_decoded_unchanged(unit: Unit) -> None:
    body = encode(unit)
    assert len(body) <= UNIT_BYTES_MAX
    assert decode_unit_untrusted(body, NOW_MS) == unit


@pytest.mark.parametrize(
    "change",
    [
        {"positive": -1},
        {"negative": COUNT_MAX + 1},
        {"positive": True},
        {"positive": 1.5},
        {"positive": None},
        {"last_observed_ms": -1},
        {"last_observed_ms": NOW_MS + FUTURE_MS_MAX + 1},
        {"last_observed_ms": TIME_MS_MAX + 1},
        {"stance": "allow"},
        {"stance": "ask"},
        {"scope": "project:"},
        {"scope": "project:A b"},
        {"scope": "everywhere"},
        {"scope": "node:app"},
        {"category": "Per mission"},
        {"category": "permission\n"},
        {"tool": "Ba\u202esh"},
        {"tool": ""},
        {"pattern": "*"},
        {"pattern": "bash *"},
        {"pattern": "ls \x1b[31m*"},
        {"pattern": "x" * 513},
        {"pattern": "cafe\u0301 x"},
        {"text": "a\x1b[0m"},
        {"text": "a\u202eb"},
        {"text": "a\nb"},
        {"text": "a\u200bb"},
        {"text": "x" * (TEXT_BYTES_MAX + 1)},
        {"text": b"x"},
        {"scope": 3},
        {"scope": "language:"},
        {"scope": "language:A b"},
        {"category": "fix"},
        {"category": "failure"},
        {"stance": "note"},
        {"class_": "secret"},
        {"broke": 4},
        {"files": ["a"] * 9},
        {"category": "lesson", "stance": "note"},
    ],
)
def test_a_unit_with_a_field_out_of_range_is_rejected(change: dict[str, object]) -> None:
    import cbor2

    fields = {name: getattr(GOOD, name) for name in GOOD.__dataclass_fields__} | change
    with pytest.raises(Malformed):
        decode_unit_untrusted(cbor2.dumps(list(fields.values())), NOW_MS)


def test_the_body_size_is_limited_and_unknown_fields_are_ignored() -> None:
    import cbor2

    fields = [getattr(GOOD, name) for name in GOOD.__dataclass_fields__]
    assert decode_unit_untrusted(cbor2.dumps([*fields, 7, [1]]), NOW_MS) == GOOD
    assert decode_unit_untrusted(cbor2.dumps(fields[:8]), NOW_MS) == replace(GOOD, text="")
    with pytest.raises(Malformed):
        decode_unit_untrusted(cbor2.dumps([*fields, b"x" * UNIT_BYTES_MAX]), NOW_MS)
    with pytest.raises(Malformed):
        decode_unit_untrusted(cbor2.dumps(fields[:4]), NOW_MS)


def test_the_largest_unit_fits() -> None:
    largest = Unit(
        "project:" + "a" * 64,
        "permission",
        "B" * 64,
        "x" * 512,
        "approve",
        COUNT_MAX,
        COUNT_MAX,
        NOW_MS,
        "t" * TEXT_BYTES_MAX,
        True,
        "workflow_pattern",
        ("f" * -((512 + TEXT_BYTES_MAX - CONTENT_BYTES_MAX) // 8),) * 8,
        COUNT_MAX,
    )
    assert len(encode(largest)) <= 2000, "it fits into a page"
    assert decode_unit_untrusted(encode(largest), NOW_MS) == largest


def test_keys_depend_only_on_the_topic_and_have_not_changed() -> None:
    """The last line is a golden vector: with another key, published units would no longer belong to their lessons."""
    assert GOOD.topic.key == replace(GOOD, positive=9, stance="approve", text="").topic.key
    topics = [Topic("global", "a", "B", "c"), Topic("global", "aB", "", "c"), Topic("global", "a", "Bc", "")]
    assert len({topic.key for topic in topics}) == 3
    assert Topic("global", "a", "B", "caf\u00e9").key == Topic("global", "a", "B", "cafe\u0301").key
    assert GOOD.topic.key.hex() == "377f1d0e9b139938cb48e6bfed062b52"


def test_a_topic_has_a_kind_and_is_validated() -> None:
    assert GOOD.topic.kind == "command"
    assert topic_problem(GOOD.topic) is None
    assert (
        topic_problem(replace(GOOD.topic, pattern="git *"))
        == "its program, subcommand or option is not on the list of those whose arguments may be a wildcard"
    )


def test_a_hostile_path_is_refused_as_a_file_and_as_an_artifact() -> None:
    for path in (
        "/etc/passwd",
        "../x",
        "a/../../x",
        "~/.ssh/id",
        "C:/x",
        "a\\..\\x",
        ".git/hooks/x",
        "a/.GIT/config",
        ".git./x",
        "a//b",
        "./a",
        "a/",
        "-rf",
        "a\0b",
        "a\nb",
        "$(x)",
        "`x`",
        "a;b",
        "<x>",
        "\uff0e\uff0e/x",
        "a\uff0f..\uff0fb",
        "%2e%2e/x",
        "a\u202eb",
        "*a*a*a*a*a",
    ):
        for unit in (replace(GOOD, files=(path,)), Unit("global", "artifact", "Note", path, "note", 1, 0, NOW_MS)):
            with pytest.raises(Malformed):
                decode_unit_untrusted(encode(unit), NOW_MS)
    for path in (
        "src/app.py",
        ".github/workflows",
        "src/**/*.ts",
        "app/[id]/(shop)/page.tsx",
        "docs/Größe 2.md",
        "__init__.py",
    ):
        assert path_problem(path) is None


def test_texts_that_differ_only_in_form_have_one_pattern() -> None:
    same = (
        "Run the café tests, first.",
        "  run THE cafe\u0301\ttests first!!",
        '"Run" the `café` tests - first',
        "run the café-tests: first…",
    )
    assert len(set(map(text_pattern, same))) == 1
    different = (
        "use C",
        "use C++",
        "use C#",
        "x < 3",
        "x > 3",
        "x != 3",
        "x = 3",
        "delete env",
        "delete .env",
        "pass -f",
        "pass f",
    )
    assert len(set(map(text_pattern, different))) == len(different)


def test_the_content_id_covers_everything_but_the_counters() -> None:
    assert replace(GOOD, positive=1, negative=9, last_observed_ms=1).content_id == GOOD.content_id
    changes = (
        {},
        {"text": "Not here"},
        {"files": ("a",)},
        {"stance": "approve"},
        {"scope": "global"},
        {"tool": "Edit"},
        {"pattern": "a b"},
    )
    assert len({replace(GOOD, **change).content_id for change in changes}) == len(changes)


@settings(max_examples=150, deadline=None)
@given(st.binary(max_size=200), st.integers(0, TIME_MS_MAX))
def test_any_bytes_are_a_unit_or_malformed(body: bytes, version_ms: int) -> None:
    try:
        unit = decode_unit_untrusted(body, version_ms)
    except Malformed:
        return
    assert topic_problem(unit.topic) is None
