"""The scene of the guide to lessons."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, past_session, scene, transcript


@scene("guides/lessons.md")
def lessons(read: Reader) -> None:
    laptop = alone(read)
    session = transcript(laptop, "Tidy up")
    session.reply()
    session.prompt("Never commit without signing.")
    past_session(laptop, session)
