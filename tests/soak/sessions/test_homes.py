"""A session with 100,000 sub-agents."""

from node.sessions.transcripts import ingest
from tests.integration.node.sessions.test_homes import home
from tests.support.fakes.transcripts import Claude

__all__ = ["home"]  # fixtures


async def test_100_000_subagents_are_one_session(home):
    Claude("s").write(home.claude)
    for number in range(100_000):
        made = Claude("s", helper=f"h{number}")
        made.reply()
        made.write(home.claude)
    await home.read()
    found = home.session("s")
    assert (found.helpers, len(found.subagents), home.tokens()) == (
        100_000,
        ingest.SUBAGENTS_MAX,
        (1_000_000, 500_000, 0, 0),
    )
