"""Services hear of changed members, not of each presence."""

from __future__ import annotations

from contextlib import closing
from pathlib import Path

import trio
import trio.testing

from mesh.records.kinds import PRESENCE
from node.base.peers.member_changes import MEMBER_CHANGED, PRESENCES_CAME, pause_s, run_member_news
from tests.support.fakes.replicas import Cast


def came(changes: trio.MemoryReceiveChannel[None]) -> bool:
    try:
        changes.receive_nowait()
    except trio.WouldBlock:
        return False
    return True


async def test_repeated_presences_are_combined_and_only_a_change_wakes_the_services(
    tmp_path: Path, mock_clock: trio.testing.MockClock
) -> None:
    cast = Cast(tmp_path)
    node = cast.node()
    replica = node.replica
    changed, any_came = replica.changes({MEMBER_CHANGED}), replica.changes({PRESENCES_CAME})

    async def news(after_s: float) -> tuple[bool, bool]:
        await trio.testing.wait_all_tasks_blocked()
        mock_clock.jump(after_s)
        await trio.testing.wait_all_tasks_blocked()
        return came(changed), came(any_came)

    with closing(node.database):
        await node.take(cast.presence(cast.mini, []))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_member_news, replica, lambda: node.linked)
            assert await news(0) == (True, True)
            await node.take(cast.presence(cast.mini, []))
            assert await news(pause_s(replica) / 2) == (False, False)
            assert await news(pause_s(replica)) == (False, True)
            await node.take(cast.presence(cast.mini, [], name="renamed"))
            assert await news(2 * pause_s(replica)) == (True, True)
            node.linked.add(cast.mini.node)
            replica.wake({PRESENCE})
            assert await news(0) == (True, True), "a new link ends the pause"
            nursery.cancel_scope.cancel()


def test_no_service_watches_the_presences_themselves() -> None:
    root = Path(__file__).parents[5]
    importing = [
        path
        for path in root.glob("node/**/*.py")
        if any("PRESENCE," in f"{line}," for line in path.read_text().splitlines() if "records.kinds import" in line)
    ]
    assert {path.relative_to(root).as_posix() for path in importing} == {
        "node/base/peers/member_changes.py",
        "node/machines/backup/clone_guard.py",
    }
