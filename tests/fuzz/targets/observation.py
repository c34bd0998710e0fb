"""The targets of learning from sessions: any command, output and message give valid topics and a state that can be
stored.
"""

from __future__ import annotations

from hive.distil.excerpts import Excerpt, Step
from hive.distil.retries import cure_of
from hive.observation.tracker import Tracker, TrackerState, causes_of
from hive.unit import FAILURE, GLOBAL, Topic, topic_problem
from mesh.base.codec import decode_untrusted, encode
from tests.fuzz.target import Target


def take_call(data: bytes) -> None:
    command, _, text = data.decode(errors="replace").partition("\n")
    tracker = Tracker()
    for at_ms, failed in enumerate((True, False)):
        tracker.ran("call", at_ms, failed, command[:2_000], text, "/p")
    tracker.said(text, 2)
    failed, retry = Step(0, "Bash", command[:2_000], text, True), Step(1, "Bash", command[:2_000].replace(" --", " "))
    for cause in causes_of("Bash", failed.subject, text, failed=True):
        excerpt = Excerpt(failed, [retry], cause)
        assert excerpt.text()
        assert (cure := cure_of([excerpt, excerpt])) is None or cure[0].startswith("When ")
    assert not any(
        topic_problem(Topic(GLOBAL, FAILURE, one.tool, one.pattern)) for one in tracker.sightings if one.pattern
    )
    assert decode_untrusted(TrackerState, encode(tracker.freeze()), bytes_max=1 << 20) == tracker.freeze()


OBSERVATION = {
    "hive.observation.signature.failures_untrusted": Target(
        take_call,
        (
            b"npm install && pytest -q\nFAILED a.py::test_b\nNever skip tests.",
            b"make 'a b' | tail\na.c:1:2: error: no REGION",
            b"gh pr diff --stat | head\nunknown flag: --stat",
            b"git commit\nPreToolUse:Bash hook error: [guard]: not on main",
            b"cargo test x\nrunning 0 tests",
        ),
        (
            "hive.observation.command_kinds.classify_untrusted",
            "hive.observation.corrections.correction_untrusted",
            "hive.observation.signature.blocked_untrusted",
            "hive.observation.signature.hidden_errors_untrusted",
            "hive.observation.signature.no_tests_untrusted",
        ),
    )
}
