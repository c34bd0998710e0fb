"""A command in a pane behaves as in any terminal window, with a sandbox and without."""

from __future__ import annotations

import dataclasses
import fcntl
import os
import sys
import termios
from contextlib import aclosing, asynccontextmanager

import pytest
import trio

from node.tasks.executor.job import JobSpec, JobStep
from node.tasks.launcher.bundle import CODE
from node.tasks.launcher.bwrap import SandboxSpec, build_launch, task_binds
from node.tasks.launcher.executor_handle import launch_in_pane, prepare_folder, read_exit
from node.tasks.launcher.kill import kill_processes
from tests.support.fakes.launched import real_sandbox

DEADLINE_S = 60
both = pytest.mark.parametrize("sandboxed", [False, True], ids=["plain", "sandboxed"])


class Window:
    """tmux's end of a pane."""

    def __init__(self, folder):
        master, self.device = os.openpty()
        self.folder, self.stream, self.pid, self._unseen = folder, trio.lowlevel.FdStream(master), 0, b""

    async def start(self, files):
        high = [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 16) for fd in files]
        actions = [(os.POSIX_SPAWN_DUP2, fd, place) for fd, place in zip(high, (0, 2, 3, 4, 5), strict=True)]
        # A session's leader gets the first terminal that it opens.
        words = [
            "setsid",
            "sh",
            "-c",
            'exec "$@" 1<>"$0"',
            os.ttyname(self.device),
            sys.executable,
            "-I",
            "-S",
            "-c",
            CODE,
        ]
        self.pid = os.posix_spawnp(words[0], words, os.environ, file_actions=actions)  # noqa: ASYNC221 - it does not wait
        for fd in high:
            os.close(fd)

    async def see(self, text, *, after=b""):
        await self.stream.send_all(after)
        while text not in self._unseen:
            self._unseen += await self.stream.receive_some()
        self._unseen = self._unseen.partition(text)[2]


@asynccontextmanager
async def in_pane(tmp_path, *words, sandboxed=False, before=""):
    """Run a command during the block, and wait for its end after it."""
    prepare_folder(folder := tmp_path / "task")
    env = {"PATH": "/usr/bin:/bin", "PS1": "ready>", "TERM": "dumb"}
    job = JobSpec(tuple(map(os.fsencode, words)), env, folder / "tree", 2 * DEADLINE_S, 5, DEADLINE_S, 0, in_pane=True)
    if sandboxed:
        job = dataclasses.replace(
            job,
            sandbox=build_launch(await real_sandbox(tmp_path), SandboxSpec(task_binds(str(folder)), env, str(job.cwd))),
        )
    if before:
        job = dataclasses.replace(job, before=JobStep((b"sh", b"-c", before.encode()), env, job.cwd, job.sandbox))
    window = Window(folder)
    try:
        with trio.fail_after(DEADLINE_S):
            async with aclosing(await launch_in_pane(folder, job, 0, window.start)) as executor:
                yield window
                while await executor.wait_notification() is not None:
                    continue
    finally:
        kill_processes(folder, str(folder), 0, window.pid)  # A mark that no task of another test has.
        os.waitpid(window.pid, 0)  # noqa: ASYNC222 - it was just killed
        os.close(window.device)
        await window.stream.aclose()
    assert (folder / "trouble").read_text() == ""


def ending(window):
    found = read_exit(window.folder)
    return found.outcome, found.code


@both
async def test_a_shell_has_job_control_and_the_size_also_after_a_setup_step(tmp_path, sandboxed):
    async with in_pane(
        tmp_path,
        "bash",
        "--norc",
        "-i",
        sandboxed=sandboxed,
        before="echo name?; read name </dev/tty; echo hello $name",
    ) as window:
        await window.see(b"name?")
        await window.see(b"hello ana", after=b"ana\n")
        await window.see(b"ready>")
        await window.see(b"runs2", after=b"sh -c 'echo runs$((1+1)); exec cat'\n")
        await window.see(b"Stopped", after=b"\x1a")
        await window.see(b"ready>")
        await window.see(b"exec cat", after=b"fg\n")
        await window.see(b"again\r\nagain", after=b"again\n")
        await window.see(b"ready>", after=b"\x03")
        await window.see(
            b"waits2",
            after=b"""sh -c 'trap "stty size; exit 0" WINCH; echo waits$((1+1)); while sleep 0.05; do :; done'\n""",
        )
        termios.tcsetwinsize(window.device, (31, 97))
        await window.see(b"31 97")
        await window.stream.send_all(b"exit 7\n")
    assert ending(window) == ("exited", 7)


@both
async def test_a_program_without_a_shell_goes_on_after_ctrl_z_and_ends_by_ctrl_c(tmp_path, sandboxed):
    async with in_pane(tmp_path, "sh", "-c", "echo up; exec tr a-z A-Z", sandboxed=sandboxed) as window:
        await window.see(b"up")
        await window.see(b"^Z", after=b"\x1a")
        await window.see(b"STILL", after=b"still\n")
        await window.stream.send_all(b"\x03")
    assert ending(window) == ("exited", 130)


@both
async def test_a_closed_pane_hangs_up_on_a_program_that_does_not_read(tmp_path, sandboxed):
    async with in_pane(tmp_path, "sh", "-c", "echo up; exec sleep 1000", sandboxed=sandboxed) as window:
        await window.see(b"up")
        await window.stream.aclose()
    assert ending(window) == ("hung_up", 129)


async def test_the_end_of_a_program_hangs_up_on_what_it_left_in_the_foreground(tmp_path):
    async with in_pane(tmp_path, "sh", "-c", "sleep 1000 &") as window:
        pass
    assert (ending(window), read_exit(window.folder).leftovers) == (("exited", 0), 0)
