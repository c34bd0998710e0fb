"""The scene of the guide to rules."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import alone, past_session, scene, transcript


@scene("guides/rules.md")
def rules(read: Reader) -> None:
    laptop = alone(read)
    session = transcript(laptop, "Tidy up")
    for _ in range(10):
        session.approved(session.call("Bash", {"command": "make lint"}))
    past_session(laptop, session)
