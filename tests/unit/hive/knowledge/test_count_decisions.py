"""Decisions are counted once, in any order, and contain no secrets."""

from __future__ import annotations

from dataclasses import replace

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from hive.knowledge.count_decisions import (
    Evidence,
    OwnUnit,
    Tally,
    added,
    cleaned,
    evidence_untrusted,
    finding_untrusted,
    joined,
    majority,
    tally_of,
    with_evidence,
)
from hive.unit import COUNT_MAX, TEXT_BYTES_MAX, Context, Finding, Observation, Topic
from tests.support.fakes.secrets import CANARY
from tests.unit.hive.redaction.test_redact import MADE_UP, PARTS

NOW_MS = 1_800_000_000_000
PUSH = Topic("project:app", "permission", "Bash", "git push --force *")
TEST = Topic("project:app", "permission", "Bash", "pytest *")


def seen(number: int, subject: str = "pytest x", verdict: str = "approve", **more: object) -> Observation:
    values = {
        "source_id": number.to_bytes(16, "big"),
        "agent": "claude",
        "session": f"s{number}",
        "project": "app",
        "tool": "Bash",
        "subject": subject,
        "verdict": verdict,
        "at_ms": NOW_MS - number,
    }
    return Observation(**(values | more))  # type: ignore[arg-type]


def test_an_observation_becomes_evidence_of_its_pattern() -> None:
    assert evidence_untrusted(seen(1, "git push -f origin main", "deny"), NOW_MS) == Evidence(
        (1).to_bytes(16, "big"), PUSH, "deny", NOW_MS - 1, "claude", "s1", "git push -f origin main", line_key=PUSH.key
    )


@pytest.mark.parametrize(
    "change",
    [
        {"subject": ""},
        {"subject": "l\u200bs"},
        {"tool": ""},
        {"tool": "a b"},
        {"tool": "x" * 400},
        {"verdict": "maybe"},
        {"source_id": b"short"},
        {"tool": "ghp_" + "a1B2" * 9},
        {"subject": "x" * 100_000},
        {"subject": "ls a; rm -rf …"},
        {"subject": "x" * 2_000_000},
    ],
)
def test_invalid_observations_give_no_evidence(change: dict[str, object]) -> None:
    assert evidence_untrusted(seen(1, **change), NOW_MS) is None


def test_an_already_redacted_subject_gives_the_same_evidence() -> None:
    raw = evidence_untrusted(seen(1, "pytest /home/me/x"), NOW_MS)
    clean = evidence_untrusted(seen(1, "pytest ~/x"), NOW_MS)
    assert raw == clean
    assert raw is not None
    assert raw.topic.pattern == "pytest ~/x"
    for line in ("OPENAI_API_KEY=sk-abcdefghijklmnop1234 pytest x", "OPENAI_API_KEY=<api-key> pytest x"):
        assert evidence_untrusted(seen(1, line), NOW_MS) is None, "what held a secret teaches nothing"


def test_a_denial_is_broader_than_an_approval() -> None:
    found = [evidence_untrusted(seen(1, "git push -f a b", verdict), NOW_MS) for verdict in ("approve", "deny")]
    assert [piece and piece.topic.pattern for piece in found] == ["git push -f a b", "git push --force *"]


def test_a_future_time_counts_as_now_and_an_empty_project_as_global() -> None:
    piece = evidence_untrusted(seen(1, at_ms=NOW_MS + 10**12, project=""), NOW_MS)
    assert piece is not None
    assert piece.at_ms == NOW_MS
    assert piece.topic.scope == "global"
    assert evidence_untrusted(seen(1, at_ms=-5), NOW_MS).at_ms == 0  # type: ignore[union-attr]


@pytest.mark.parametrize("secret", MADE_UP)
@pytest.mark.parametrize("field", ["agent", "session", "project", "tool", "subject"])
@pytest.mark.parametrize("frame", ["{}", "echo {} x", "deploy --token {} x", "/srv/{}/x.py"])
def test_a_secret_is_redacted_in_every_field(field: str, secret: str, frame: str) -> None:
    for tool in ("Bash", "Read"):
        piece = evidence_untrusted(seen(1, **({"tool": tool} | {field: frame.format(secret)})), NOW_MS)
        assert not any(part in repr(piece) or part.lower() in repr(piece) for part in PARTS)


tallies = st.builds(Tally, st.integers(0, COUNT_MAX), st.integers(0, COUNT_MAX), st.integers(0, 99))


@given(tallies, tallies, tallies)
def test_tallies_add_as_a_monoid_and_join_as_a_lattice(a: Tally, b: Tally, c: Tally) -> None:
    for combine in (added, joined):
        assert combine(a, b) == combine(b, a)
        assert combine(combine(a, b), c) == combine(a, combine(b, c))
        assert combine(a, Tally()) == a
    assert joined(a, a) == a
    assert joined(a, added(a, b)) == added(a, b)


@settings(max_examples=50)
@given(st.lists(st.sampled_from(["approve", "deny"]), min_size=1, max_size=9))
def test_more_evidence_never_shrinks_a_counter(verdicts: list[str]) -> None:
    tally = Tally()
    for number, verdict in enumerate(verdicts):
        piece = evidence_untrusted(seen(number, verdict=verdict), NOW_MS)
        assert piece is not None
        grown = added(tally, tally_of(piece))
        assert joined(tally, grown) == grown
        tally = grown
    assert (tally.positive, tally.negative) == (verdicts.count("approve"), verdicts.count("deny"))


def test_a_tie_is_a_denial_and_a_stance_by_hand_takes_precedence() -> None:
    assert majority(Tally(2, 2)) == "deny"
    assert majority(Tally(3, 2)) == "approve"
    assert OwnUnit(TEST, Tally(0, 9, 5), stance="approve").unit.stance == "approve"


def test_a_secret_is_redacted_in_the_context_and_in_every_field_of_a_finding() -> None:
    for secret in MADE_UP:
        pieces = [
            evidence_untrusted(
                seen(1, context=Context(f"fix/{secret}"), folder=f"/srv/{secret}", language=secret), NOW_MS
            )
        ]
        for category in ("failure", "lesson", "artifact"):
            plain = Finding(bytes(16), category, "app", NOW_MS, pattern="a.py", text="set REGION first")
            changes = [
                {name: secret}
                for name in ("project", "tool", "pattern", "text", "language", "class_", "agent", "session")
            ]
            changes += [
                {"files": (f"src/{secret}",)},
                {"text": "x " * 500 + secret},
                {"project": "", "language": secret},
            ]
            pieces += [finding_untrusted(replace(plain, **change), NOW_MS) for change in changes]
        found = repr(pieces)
        assert "set REGION first" in found
        assert not any(part in found or part.lower() in found for part in PARTS)


def test_a_correction_counts_five_times_and_ends_a_contrary_stance_by_hand() -> None:
    own = with_evidence(
        OwnUnit(TEST, Tally(4, 0, 1), stance="approve"), Evidence(bytes(16), TEST, "deny", 2, correction=True)
    )
    assert (own.unit.positive, own.unit.negative, own.unit.stance, own.unit.by_hand) == (4, 5, "deny", False)


def test_the_example_of_a_finding_is_redacted() -> None:
    finding = Finding(bytes(16), "lesson", "app", NOW_MS, text="Log in first.", example="PASSWORD=hunter2x make")
    assert finding_untrusted(finding, NOW_MS).subject == "PASSWORD=<secret> make"


def test_only_the_user_changes_the_text_of_a_unit() -> None:
    own, piece = OwnUnit(TEST, text="as accepted"), Evidence(bytes(16), TEST, "approve", NOW_MS, text="other")
    assert with_evidence(own, piece).text == "as accepted"
    assert with_evidence(own, replace(piece, by_hand=True)).text == "other"


def test_a_long_subject_is_redacted_too() -> None:
    raw = Evidence(bytes(16), TEST, "approve", NOW_MS, subject=f"login password={CANARY} " + "a " * TEXT_BYTES_MAX)
    subject = cleaned(raw, NOW_MS).subject
    assert (subject.startswith("login"), CANARY in subject) == (True, False)
