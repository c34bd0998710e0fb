"""The state machine of a move, with every order of its steps, lost messages and crashes."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

import pytest

from mesh.base.errors import Refused
from node.terminals.move import state
from node.terminals.move.state import AWAY, HERE, MARKED, Custody

NAMES = (b"a", b"b")
MOVES_MAX = 3


class World(NamedTuple):
    """Both machines' disks, and the messages on their way; any of these may be late, or lost by a crash or a cut."""

    machines: tuple[Custody, Custody] = (Custody(), Custody(AWAY))
    messages: frozenset[tuple[str, int, bytes]] = frozenset()
    moves: int = 0


def changed(world: World, at: int, new: Custody, *sent: tuple[str, int, bytes], taken: object = None) -> World:
    machines = (new, world.machines[1]) if at == 0 else (world.machines[0], new)
    return world._replace(machines=machines, messages=world.messages - {taken} | set(sent))


def steps(world: World) -> Iterator[World]:
    for at, own in enumerate(world.machines):
        if own.state == HERE and world.moves < MOVES_MAX:
            move = bytes([world.moves])
            yield changed(world, at, state.offer(own, move, NAMES[1 - at]), ("offer", 1 - at, move))._replace(
                moves=world.moves + 1
            )
        if own.state == MARKED:
            yield changed(world, at, own, ("marked", 1 - at, own.move))
        yield changed(world, at, state.opened(own))
    for message in world.messages:
        kind, at, move = message
        own, other = world.machines[at], NAMES[1 - at]
        yield world._replace(messages=world.messages - {message})
        with suppress(Refused):
            if kind == "offer":
                yield changed(world, at, state.receive(own, move, other), ("files", at, move), taken=message)
            elif kind == "files":
                yield changed(world, at, state.store(own, move), ("stored", 1 - at, move), taken=message)
            elif kind == "stored":
                yield changed(world, at, state.mark(own, move), taken=message)
            elif kind == "marked":
                yield changed(world, at, state.hear(own, move, other), ("heard", 1 - at, move), taken=message)
            else:
                yield changed(world, at, state.acknowledge(own, move), taken=message)


def test_there_is_never_a_second_writer():
    seen, waiting = {World()}, [World()]
    while waiting:
        for world in set(steps(waiting.pop())) - seen:
            assert sum(one.writes for one in world.machines) <= 1, world
            seen.add(world)
            waiting.append(world)
    assert {one.state for world in seen for one in world.machines} == set(state.STATES)
    assert any(world.moves == MOVES_MAX and world.machines[1].writes for world in seen)


def test_a_mark_that_nobody_was_told_of_is_taken_back():
    marked = state.mark(state.offer(Custody(), b"1", b"b"), b"1")
    assert (marked.writes, marked.unsettled, state.unmark(marked, b"1").writes, state.unmark(marked, b"2")) == (
        False,
        True,
        True,
        marked,
    )


def test_only_the_source_of_the_stored_move_releases_it():
    stored = state.store(state.receive(Custody(AWAY), b"1", b"a"), b"1")
    assert [state.hear(stored, *news).writes for news in ((b"1", b"a"), (b"2", b"a"), (b"1", b"c"))] == [
        True,
        False,
        False,
    ]


def test_a_claim_stops_the_peer_and_a_move_under_way():
    offered = state.offer(Custody(), b"1", b"b")
    assert state.concede(offered, b"a", b"c") == offered
    with pytest.raises(Refused):
        state.mark(state.concede(offered, b"a", b"b"), b"1")
    with pytest.raises(Refused):
        state.store(state.claim(state.receive(Custody(AWAY), b"1", b"a")), b"1")


def test_of_two_claims_one_stays():
    first, second = state.claim(Custody(MARKED, b"1", b"b")), state.claim(Custody(state.STORED, b"1", b"a"))
    assert (state.concede(first, b"a", b"b").writes, state.concede(second, b"b", b"a").writes) == (True, False)
    assert not state.claim_heard(first, b"b").unsettled
