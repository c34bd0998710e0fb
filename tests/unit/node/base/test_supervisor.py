"""The supervisor, and the channels that it guards."""

from __future__ import annotations

from itertools import pairwise

import pytest
import trio

from mesh.base.errors import Damaged, OurFault, Unreachable
from node.base import supervisor
from node.base.supervisor import collect_failures, contained, open_supervisor, run_supervised
from node.base.system import build


async def test_a_service_starts_again_after_ever_longer_pauses_and_is_named(autojump_clock, bugs):
    starts = []

    async def service():
        starts.append(trio.current_time())
        async with trio.open_nursery() as children:
            children.start_soon(trio.sleep, 1000 * (len(starts) == 12))
        if len(starts) < 13:
            raise KeyError("a secret")

    with collect_failures() as failures:
        await run_supervised("mail", service)
    assert [later - earlier for earlier, later in pairwise(starts)] == [
        1,
        2,
        4,
        8,
        16,
        32,
        64,
        128,
        256,
        300,
        300,
        1001,
    ]
    assert failures.warnings() == (
        "mail failed 12 times lately: an unexpected error of HiveMesh (KeyError); to report it: hivemesh self debug",
    )
    assert len(bugs) == 4, "repetitions do not fill the log"
    bugs.clear()


async def test_a_service_that_a_damaged_file_ends_is_named_but_is_no_bug(autojump_clock, tmp_path):
    errors = [Damaged("mail.db is damaged", path=tmp_path)]

    async def service():
        if errors:
            raise errors.pop()

    with collect_failures() as failures:
        await run_supervised("mail", service)
    assert "mail.db is damaged" in failures.warnings()[0]


async def test_work_that_fails_ends_no_other_and_a_child_ends_alone(autojump_clock, bugs):
    done = []

    async def work(name):
        await trio.sleep(1)
        done.append({"one": 1, "child": 2}[name])

    async with open_supervisor("jobs") as nursery:
        async with nursery.open_child("more") as child:
            child.start_soon(work, "child")
        child.cancel_scope.cancel()
        nursery.start_soon(int, "no coroutine")
        nursery.start_soon(work, "one")
        await trio.sleep(2)
    assert (done, type(bugs.pop())) == ([1], ValueError)


async def test_a_request_that_reaches_an_ended_feature_is_told_that_the_node_stops():
    async with open_supervisor("claims") as ended:
        pass
    with pytest.raises(Unreachable, match="is stopping"):
        ended.start_soon(trio.sleep, 0)
    with pytest.raises(Unreachable, match="is stopping"):
        ended.keep_running("claims", trio.sleep, 0)


async def test_a_cancellation_is_passed_on_also_beside_an_error(bugs):
    async def fails_when_cancelled():
        try:
            await trio.sleep_forever()
        finally:
            raise KeyError

    with trio.move_on_after(0.01) as scope:
        with contained("it"):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(fails_when_cancelled)
                nursery.start_soon(trio.sleep_forever)
        await trio.sleep_forever()
    assert (scope.cancelled_caught, type(bugs.pop())) == (True, KeyError)


def test_warnings_are_bounded_and_end(monkeypatch):
    with collect_failures() as failures:
        for number in range(20):
            failures.note(f"task {number}", "why")
    assert len(failures.warnings()) == supervisor.WARNED_MAX
    monkeypatch.setattr(supervisor, "WARNED_S", 0)
    assert failures.warnings() == ()


def test_an_error_after_the_files_were_replaced_asks_for_a_restart_and_is_no_bug(monkeypatch):
    monkeypatch.setattr(supervisor, "is_replaced", lambda: True)
    with collect_failures() as failures, contained("jobs") as failure:
        raise ImportError
    assert "hivemesh down" in failure.error.hint
    assert "restart the node" in failures.warnings()[0]
    with pytest.raises(OurFault, match="replaced"):
        supervisor.require_own_files()


def test_another_build_or_a_deleted_interpreter_counts_as_replaced_but_not_the_same_build(monkeypatch):
    assert not build.is_replaced()
    monkeypatch.setattr(build, "_STAMP", (0, 0))
    monkeypatch.setattr(build, "BUILD", "same")
    for installed, is_replaced in (("other", True), ("same", False)):
        monkeypatch.setattr(build, "read_build", installed.__str__)
        assert build.is_replaced() is is_replaced
    monkeypatch.setattr(build.sys, "executable", "/deleted/bin/python")
    assert build.is_replaced()
