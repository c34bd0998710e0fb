"""Heartbeats and tool calls stay in memory, and a crash still loses nothing that matters."""

from __future__ import annotations

import pytest
import trio

from mesh.base.clock import Now, version_ms
from mesh.records.kinds import SESSION, WAITING
from mesh.replica.reservation import RESERVED_MS
from tests.sim.machine import Machine
from tests.sim.scenes import play_scene, until


def count_commits(machine: Machine) -> list[int]:
    """Return a list that gets an entry for each commit that changes a row."""
    connection = machine.disk.connections["mesh.db"]
    seen = {connection.total_changes()}
    commits: list[int] = []

    def note() -> bool:
        if connection.total_changes() not in seen:
            seen.add(connection.total_changes())
            commits.append(connection.total_changes())
        return False

    connection.set_commit_hook(note)
    return commits


async def publish(machine: Machine, kind: int, text: bytes) -> None:
    await machine.ask(lambda: machine.replica.publish(kind, bytes(16), machine.sealer.seal(text)))
    await trio.sleep(2)


def shown(machine: Machine, kind: int) -> list[bytes]:
    return [machine.sealer.unseal(entry.body, entry.author) for entry in machine.replica.entries(kind)]


async def crash(machine: Machine) -> None:
    await machine.stop(silent=False)
    await trio.sleep(0.5)
    machine.world.start(machine)
    await until(lambda: machine.up)


def test_an_idle_hour_takes_few_commits_and_a_crash_then_keeps_addresses_and_sessions():
    async def script(laptop: Machine, mini: Machine) -> None:
        commits = count_commits(laptop)
        for _ in range(13):
            await publish(mini, SESSION, b"idle")
            await trio.sleep(298)
        assert len(commits) < 30
        mini.station.frozen = True
        await crash(laptop)
        assert laptop.replica.member(mini.id).addresses == (mini.address,)
        assert shown(laptop, SESSION) == [b"idle"]

    play_scene(script, 2)


def test_a_bystander_stores_inbox_items_and_a_lost_machines_last_state_but_no_tool_call():
    async def script(laptop: Machine, mini: Machine) -> None:
        await trio.sleep(20)
        await publish(mini, SESSION, b"begun")
        commits = count_commits(laptop)
        for number in range(10):
            await publish(mini, SESSION, b"call %d" % number)
            assert shown(laptop, SESSION) == [b"call %d" % number]
        assert not commits
        await publish(mini, WAITING, b"one")
        await publish(mini, WAITING, b"two")
        assert len(commits) == 2
        await mini.stop(silent=False)
        await trio.sleep(1)
        await crash(laptop)
        assert shown(laptop, SESSION) + shown(laptop, WAITING) == [b"call 9", b"two"]

    play_scene(script, 2)


@pytest.mark.parametrize("reboots", [False, True])
@pytest.mark.parametrize("back_s", [0, 20, 3600])
def test_versions_never_go_back_after_a_crash(back_s: int, reboots: bool):
    async def script(laptop: Machine, mini: Machine) -> None:
        for _ in range(5):
            await trio.sleep(55)
            await publish(mini, SESSION, b"before")
        sent = mini.replica.newest
        clock = mini.now
        await mini.stop(silent=False)
        mini.now = lambda: Now(clock().wall_ms - 1000 * back_s, clock().steady_s - 1200 * reboots)
        await crash(mini)
        assert mini.replica.newest > sent
        assert version_ms(mini.replica.newest) - clock().wall_ms <= (RESERVED_MS if reboots else 10)
        await trio.sleep(30)
        assert not mini.replica.own_came_back, "that would count as a restored backup"
        assert not laptop.overlay.duplicates.known()
        await publish(mini, SESSION, b"after")
        assert shown(laptop, SESSION) == [b"after"]

    play_scene(script, 2)
