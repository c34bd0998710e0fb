"""Tests of sleep prevention: one helper program for all tasks, which ends with the last task and with the node."""

from __future__ import annotations

import os
import subprocess
import sys
from pathlib import Path

import pytest
import trio
import trio.testing

from node.base.system import inhibit_sleep as room
from node.base.system.inhibit_sleep import SleepInhibitor, holder_of

DEADLINE_S = 20


@pytest.fixture(autouse=True)
def quick(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(room, "LINGER_S", 0.05)
    monkeypatch.setattr(room, "REFUSED_S", 0.3)


def holder(folder: Path) -> list[str]:
    """A holder that says when it begins and ends."""
    return ["sh", "-c", f"echo on >> {folder}/said; cat; echo off >> {folder}/said"]


def said(folder: Path) -> list[str]:
    return (folder / "said").read_text().split() if (folder / "said").exists() else []


async def until(condition: object) -> None:
    while not condition():  # type: ignore[operator]  # noqa: ASYNC110 - a file is all there is to watch
        await trio.sleep(0.005)


async def test_it_is_held_as_long_as_anybody_wants_it_and_once(tmp_path: Path):
    awake = SleepInhibitor(holder(tmp_path), os.environ)
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(awake.run)
            await trio.testing.wait_all_tasks_blocked()
            assert said(tmp_path) == []
            with awake.held():
                with awake.held():
                    await until(lambda: said(tmp_path) == ["on"])
                await trio.sleep(0.4)
                assert said(tmp_path) == ["on"]
            await until(lambda: said(tmp_path) == ["on", "off"])
            with awake.held():
                await until(lambda: said(tmp_path) == ["on", "off", "on"])
                await trio.sleep(0.4)
            await until(lambda: len(said(tmp_path)) == 4)
            assert awake.reason == ""
            nursery.cancel_scope.cancel()


async def test_many_short_tasks_are_one_wish(tmp_path: Path, monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(room, "LINGER_S", 5.0)
    awake = SleepInhibitor(holder(tmp_path), os.environ)
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(awake.run)
            for _ in range(5):
                with awake.held():
                    await until(lambda: said(tmp_path) == ["on"])
                    await trio.sleep(0.1)
            nursery.cancel_scope.cancel()
    assert said(tmp_path) == ["on", "off"], "and it ends with the node"


async def test_a_system_that_refuses_is_asked_once_and_the_reason_is_kept(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    monkeypatch.setattr(room, "REFUSED_S", DEADLINE_S)
    awake = SleepInhibitor(
        ["sh", "-c", f"echo x >> {tmp_path}/said; echo 'Failed to connect\033 to bus' >&2; exit 1"], os.environ
    )
    with trio.fail_after(DEADLINE_S):
        async with trio.open_nursery() as nursery:
            nursery.start_soon(awake.run)
            with awake.held():
                await until(lambda: awake.reason)
            with awake.held():
                await trio.testing.wait_all_tasks_blocked()
            nursery.cancel_scope.cancel()
    assert (awake.reason, said(tmp_path)) == ("Failed to connect to bus", ["x"])


async def test_a_program_that_is_not_there_is_a_reason_too():
    awake = SleepInhibitor(["/no/such/program"], {})
    with trio.fail_after(DEADLINE_S), awake.held():
        await awake.run()
    assert "does not run" in awake.reason


def test_where_there_is_no_way_nothing_is_tried(tmp_path: Path):
    assert holder_of({"PATH": str(tmp_path)}, "linux") == []
    assert holder_of(os.environ, "freebsd") == []
    for name, platform in (("systemd-inhibit", "linux"), ("caffeinate", "darwin")):
        (tmp_path / name).write_text("#!/bin/sh\n")
        (tmp_path / name).chmod(0o755)
        assert holder_of({"PATH": str(tmp_path)}, platform)[0] == str(tmp_path / name)
    trio.run(SleepInhibitor([], {}).run)


def test_it_ends_with_a_node_that_is_killed(tmp_path: Path):
    """The pipe ends with who holds it."""
    code = (
        "import os, sys, trio; from node.base.system.inhibit_sleep import SleepInhibitor\n"
        "awake = SleepInhibitor(sys.argv[1:], os.environ)\n"
        "async def main():\n"
        "    async with trio.open_nursery() as nursery:\n"
        "        nursery.start_soon(awake.run)\n"
        "        with awake.held():\n"
        "            await trio.sleep(60)\n"
        "trio.run(main)\n"
    )
    node = subprocess.Popen([sys.executable, "-c", code, *holder(tmp_path)], cwd=Path(__file__).parents[5])

    async def main() -> None:
        with trio.fail_after(DEADLINE_S):
            await until(lambda: said(tmp_path) == ["on"])
            node.kill()
            await until(lambda: said(tmp_path) == ["on", "off"])

    trio.run(main)
    node.wait()
