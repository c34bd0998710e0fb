"""The item for a paused session that goes on spending; the real agents are in ``test_stop_stops``."""

from types import SimpleNamespace

from node.limits.budgets.overspending import REPLIES_MAX, Overspending


class World:
    """One paused session, the inbox, and the sessions that were ended."""

    def __init__(self) -> None:
        self.items = {}
        self.ended = []
        self.tokens = 5_000
        self.overspending = Overspending(self, self.end)

    async def ask_person(self, question) -> None:
        self.items[question.key] = question

    def withdraw(self, key: str) -> None:
        self.items.pop(key, None)

    async def end(self, subject, _reason: str) -> str:
        self.ended.append(subject.session)
        return "ended"

    async def look(self, times: int, tokens: int) -> None:
        for _ in range(times):
            self.tokens += tokens
            counts = {"input": self.tokens, "output": None, "cache_read": 0, "cache_write": 0}
            body = SimpleNamespace(agent="codex", session="s", project="shop", subagents=(), **counts)
            body.key = body.agent, body.session
            await self.overspending.update([body])


async def test_only_replies_beyond_those_of_an_obedient_session_bring_an_item_which_a_resume_withdraws():
    world = World()
    await world.look(20, tokens=0)
    await world.look(REPLIES_MAX, tokens=100)
    assert not world.items
    await world.look(5, tokens=100)
    assert [item.what for item in world.items.values()] == ["session s is paused, but goes on spending"]
    await world.overspending.update([])
    assert not world.items


async def test_a_session_that_is_left_alone_is_not_offered_again():
    world = World()
    await world.look(10, tokens=100)
    _, item = world.items.popitem()
    await item.settle("leave", "")
    await world.look(10, tokens=100)
    assert (world.items, world.ended) == ({}, [])
