"""The fork server: executors that it forks are like spawned ones, and without it tasks run all the same."""

from __future__ import annotations

import os
import signal
import socket
import sys
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest
import trio

from mesh.base.errors import OurFault
from node.base.system.processes import stat_fields
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.executor_handle import ExecutorHandle, launch, prepare_folder, read_exit
from node.tasks.launcher.fork_server import CLONE_CALLS, ForkServer

pytestmark = pytest.mark.skipif(
    sys.platform != "linux" or os.uname().machine not in CLONE_CALLS, reason="there is no fork server on this system"
)
DEADLINE_S = 60


@pytest.fixture
def server() -> Iterator[ForkServer]:
    with closing(ForkServer()) as server:
        server.start()
        yield server


async def until_ready(server: ForkServer) -> None:
    while not server._is_ready():  # noqa: ASYNC110 - its answer comes over a blocking socket
        await trio.sleep(0.01)


@asynccontextmanager
async def running(folder: Path, script: str, server: ForkServer) -> AsyncIterator[ExecutorHandle]:
    """Run a script to its end, with a block while it runs."""
    prepare_folder(folder)
    env = {"PATH": os.environ["PATH"], "HIVEMESH_TASK": folder.name}
    with trio.fail_after(DEADLINE_S):
        executor = await launch(
            folder, JobSpec((b"sh", b"-c", script.encode()), env, folder / "tree", 60, 1, 1, 1 << 24), 0, server
        )
        yield executor
        while await executor.wait_notification() is not None:
            continue
        await executor.aclose()
        await executor.reap()
    assert (folder / "trouble").read_text() == ""


def exit_code(folder: Path) -> int | None:
    found = read_exit(folder)
    return found and found.code


async def test_a_forked_executor_is_a_marked_child_in_a_session_of_its_own_without_the_files_of_others(
    tmp_path: Path, server: ForkServer
):
    await until_ready(server)
    async with running(tmp_path / "first", "while ! [ -e go ]; do sleep 0.02; done; exit 4", server) as first:
        async with running(tmp_path / "second", "ls -l /proc/$PPID/fd > ../fds; exit 5", server):
            pass
        assert b"HIVEMESH_TASK=first" in (await trio.Path(f"/proc/{first.pid}/environ").read_bytes()).split(b"\0")
        assert int(stat_fields(first.pid)[1]) == os.getpid()
        assert os.getsid(first.pid) == first.pid
        (tmp_path / "first/tree/go").touch()
    assert (exit_code(tmp_path / "first"), exit_code(tmp_path / "second")) == (4, 5)
    assert "/first" not in (tmp_path / "second/fds").read_text()


async def test_executors_outlive_the_fork_server_and_later_ones_are_spawned(tmp_path: Path, server: ForkServer):
    await until_ready(server)
    async with running(tmp_path / "first", "while ! [ -e go ]; do sleep 0.02; done; exit 4", server):
        os.kill(server._pid, signal.SIGKILL)
        while stat_fields(server._pid)[:1] != [b"Z"]:  # noqa: ASYNC110 - its end wakes nobody
            await trio.sleep(0.01)
        async with running(tmp_path / "second", "exit 5", server):
            pass
        (tmp_path / "first/tree/go").touch()
    assert (exit_code(tmp_path / "first"), exit_code(tmp_path / "second")) == (4, 5)
    await until_ready(server)


@pytest.mark.parametrize("call", ["sendmsg", "recv"])
async def test_a_task_is_spawned_if_the_fork_server_dies_without_reading_its_request(
    tmp_path: Path, server: ForkServer, monkeypatch, call: str
):
    await until_ready(server)
    os.kill(server._pid, signal.SIGSTOP)
    await trio.to_thread.run_sync(os.waitid, os.P_PID, server._pid, os.WSTOPPED)
    connection, original = server._socket, getattr(socket.socket, call)

    def after_its_death(self, *arguments):
        if self is connection:
            os.kill(server._pid, signal.SIGKILL)
            os.waitid(os.P_PID, server._pid, os.WEXITED | os.WNOWAIT)
        return original(self, *arguments)

    monkeypatch.setattr(socket.socket, call, after_its_death)
    async with running(tmp_path / "task", "exit 5", server):
        pass
    assert exit_code(tmp_path / "task") == 5


async def test_a_fork_server_that_does_not_answer_is_replaced(tmp_path: Path, server: ForkServer):
    """The task does not start, rather than twice."""
    await until_ready(server)
    assert server._socket is not None
    server._socket.settimeout(0.05)
    os.kill(server._pid, signal.SIGSTOP)
    with pytest.raises(OurFault):
        async with running(tmp_path / "first", "true", server):
            pass
    async with running(tmp_path / "second", "exit 5", server):
        pass
    assert exit_code(tmp_path / "first") is None
    assert exit_code(tmp_path / "second") == 5
