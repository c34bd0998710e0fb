"""Tests of the rules for frames of keys."""

from __future__ import annotations

from hypothesis import given
from hypothesis import strategies as st

from node.base.system.late_keys import (
    DRAW_MS,
    INTERRUPT,
    LATE_MS,
    PASTE_END,
    PASTE_START,
    PAUSE_MS,
    KeyJudge,
    KeySender,
    Stamp,
    without_paste_markers,
)


@given(st.integers(0, 500), st.integers(0, 500), st.integers(-(10**9), 10**9), st.integers(0, 3000))
def test_keys_typed_before_a_prompt_was_seen_never_pass_after_it(
    down_ms: int, up_ms: int, skew_ms: int, early_ms: int
) -> None:
    prompt_ms = 2 * 10**9
    typed_ms = prompt_ms + down_ms - early_ms
    sender = KeySender()
    sender.heard(typed_ms - down_ms, typed_ms + skew_ms)
    sender.seen_ms = typed_ms - down_ms
    stamp = sender.stamp(b"\r", typed_ms + skew_ms)
    assert stamp is not None
    assert KeyJudge().judge(stamp, typed_ms + up_ms) == ""
    assert KeyJudge().judge(stamp, max(prompt_ms, typed_ms + up_ms), prompt_ms) in ("prompt", "late")


def test_after_a_loss_keys_pass_only_when_the_user_has_been_told_and_has_paused() -> None:
    sender, judge = KeySender(), KeyJudge()
    assert sender.stamp(b"x", 0) is None
    sender.heard(50_000, 5000)
    first, second = sender.stamp(b"#", 5000), sender.stamp(b"rm\r", 7000)
    assert (judge.judge(first, 50_001 + LATE_MS), judge.judge(second, 52_002)) == ("late", "behind")
    sender.dropped(judge.drops, 7100)
    assert sender.stamp(b"x", 7099 + PAUSE_MS) is None
    assert judge.judge(sender.stamp(INTERRUPT, 8200), 53_200) == ""


def test_a_viewer_cannot_claim_to_have_seen_the_future() -> None:
    assert KeyJudge().judge(Stamp(1000, 10**9, 0), 1000, 1000) == "prompt"
    assert KeyJudge().judge(Stamp(10**9, 0, 0), 1000) == "late"
    assert KeyJudge().judge(Stamp(2000, 1000 + DRAW_MS, 0), 2000, 1000) == ""


@given(st.lists(st.sampled_from([PASTE_START, PASTE_END, b"\x1b[20", b"\xc2\x9b20", b"1~", b"0~", b"a"])))
def test_no_marker_stays_or_forms(parts: list[bytes]) -> None:
    text = without_paste_markers(b"".join(parts))
    assert not any(start + end in text for start in (b"\x1b[", b"\xc2\x9b") for end in (b"200~", b"201~"))
    assert text.count(b"a") == parts.count(b"a")
