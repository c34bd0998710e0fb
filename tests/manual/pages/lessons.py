"""The scene of the guide to lessons."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, past_session, scene, transcript
from tests.support.fakes.learner import run


@scene("guides/lessons.md")
def lessons(read: Reader) -> None:
    laptop = alone(read)
    for title in ("Review the change", "Review it again"):
        session = transcript(laptop, title)
        past_session(laptop, run(run(session, "gh pr diff --stat", "unknown flag: --stat"), "gh pr diff --name-only"))
