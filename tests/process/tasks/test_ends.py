"""Tests that the end of a task ends all its processes, with and without a sandbox."""

from __future__ import annotations

import os
import sys
from itertools import product
from pathlib import Path

import pytest
import trio

from node.base.system.processes import descendants, send_signal
from node.tasks.executor.job import JobStep
from node.tasks.executor.sandbox_status import children_of
from node.tasks.launcher.bwrap import SandboxSpec, build_launch, task_binds
from node.tasks.launcher.executor_handle import ExecutorHandle
from tests.support.fakes.launched import NeverEnded, processes_with, real_sandbox, run_command

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="what leaves its group is found on Linux only")
WALLS = pytest.mark.parametrize("sandboxed", [False, True], ids=["bare", "walled"])
PYTHON = "/usr/bin/python3"

LEAVING = {
    "background": "sleep {n} &",
    "session": "setsid sleep {n} &",
    "double fork": "(setsid sh -c '(sleep {n} &) &' &)",
    "no environment": "setsid env -i sleep {n} &",
    "closed": "setsid sleep {n} </dev/null >/dev/null 2>&1 &",
    "deaf": "setsid sh -c 'trap \"\" TERM HUP INT; while :; do sleep {n}; done' &",
    "stopped": "setsid sleep {n} & sleep 0.1; kill -STOP $!",
    "tool shell": "setsid sh -c 'sleep {n} | cat' &",
    "nohup": "nohup setsid sleep {n} >/dev/null 2>&1 &",
}
"""Ways to leave something running; ``{n}`` is a number nobody else sleeps for."""


def number(way: str, sandboxed: bool, end: str) -> str:
    return (
        f"{300 + 3 * list(LEAVING).index(way) + ['normal', 'cancel', 'timeout'].index(end)}.{int(sandboxed)}"
        f"{os.getpid()}"
    )


async def until(condition: object) -> None:
    while not condition():  # type: ignore[operator]  # noqa: ASYNC110 - the state of processes is all there is to watch
        await trio.sleep(0.01)


@pytest.mark.parametrize(
    ("way", "end", "sandboxed"),
    [
        *product(LEAVING, ["normal"], [False]),
        *product(("deaf", "stopped"), ["cancel"], (False, True)),
        ("double fork", "normal", True),
        ("deaf", "timeout", True),
    ],
)
async def test_nothing_a_command_left_outlives_it(tmp_path: Path, way: str, end: str, sandboxed: bool):
    """Daemonised, deaf, stopped, in other sessions and groups, with and without the pipe."""
    sleeper = number(way, sandboxed, end)
    script = f"echo started\n{LEAVING[way].format(n=sleeper)}\n" + ("exit 3" if end == "normal" else "sleep 300")

    async def cancel(executor: ExecutorHandle) -> None:
        await until(lambda: processes_with(f"sleep\0{sleeper}"))
        executor.cancel()

    during = cancel if end == "cancel" else None
    timeout_s = 3.0 if end == "timeout" else 30.0
    ran = await run_command(
        tmp_path, script, sandboxed=sandboxed, during=during, timeout_s=timeout_s, term_s=0.2, grace_s=0.1
    )
    assert processes_with(f"sleep\0{sleeper}") == []
    assert ran.out == b"started\n"
    assert ran.exit.unkillable == 0
    assert ran.exit.code == {"normal": 3, "cancel": 130, "timeout": 124}[end]


@WALLS
async def test_a_command_is_asked_before_it_is_killed(tmp_path: Path, sandboxed: bool):
    """The two processes that hold a sandbox are left alone while what runs inside is asked to end."""

    async def cancel(executor: ExecutorHandle) -> None:
        await until((tmp_path / "task" / "tree" / "up").exists)
        executor.cancel()

    script = "trap 'echo bye; exit 0' TERM; echo up; touch up; while :; do sleep 0.05; done"
    ran = await run_command(tmp_path, script, sandboxed=sandboxed, during=cancel, term_s=300)
    assert ran.out == b"up\nbye\n"
    assert ran.exit.outcome == "cancelled"
    assert ran.took_s < 200


@WALLS
async def test_a_chain_of_forks_is_caught(tmp_path: Path, sandboxed: bool):
    """Each process lives for a moment only, and hands on to the next one in a session of its own."""
    chain = (
        "import os,time\nprint('up', flush=True)\nwhile True:\n os.fork() and os._exit(0)\n os.setsid()\n"
        " time.sleep(0.002)  # chain-" + str(os.getpid())
    )

    async def cancel(executor: ExecutorHandle) -> None:
        await until(lambda: processes_with(f"chain-{os.getpid()}"))
        executor.cancel()

    script = f'{PYTHON} -c "{chain}" & sleep 300'
    ran = await run_command(tmp_path, script, sandboxed=sandboxed, during=cancel, term_s=0.1)
    assert ran.exit.unkillable == 0
    assert processes_with(f"chain-{os.getpid()}") == []


async def test_a_sandbox_dies_with_its_supervisor(tmp_path: Path):
    """No sweep, no mark: the kernel ends it."""
    sleeper = f"377.{os.getpid()}"

    async def kill(executor: ExecutorHandle) -> None:
        await until(lambda: len(processes_with(f"sleep\0{sleeper}")) == 2)
        os.kill(executor.pid, 9)
        await until(lambda: not processes_with(f"sleep\0{sleeper}"))

    with pytest.raises(NeverEnded):
        await run_command(
            tmp_path, f"setsid env -i sleep {sleeper} & exec sleep {sleeper}", sandboxed=True, during=kill
        )


async def test_who_ends_the_process_that_holds_a_sandbox_ends_all_of_it(tmp_path: Path):
    sleeper = f"378.{os.getpid()}"

    async def kill(executor: ExecutorHandle) -> None:
        await until(lambda: processes_with(f"sleep\0{sleeper}"))
        holder = min(set(descendants(executor.pid)) & set(processes_with("--args")))
        os.kill(holder, 9)

    ran = await run_command(tmp_path, f"sleep {sleeper}", sandboxed=True, during=kill)
    assert ran.exit.code == 137
    assert processes_with(f"sleep\0{sleeper}") == []


@pytest.mark.parametrize(
    ("argv", "code"),
    [
        (["no-such-program"], 127),
        (["./missing/x"], 127),
        (["/etc/passwd"], 126),
        (["/"], 126),
        (["./text"], 126),
        (["./no-interpreter"], 127),
        (["./script"], 5),
        (["./pipe"], 126),
        (["/tmp/script"], 127),
    ],
)
async def test_exit_codes_are_the_same_inside(tmp_path: Path, argv: list[str], code: int):
    """What a name means is looked up where the command will be: also a script whose interpreter is not there inside."""

    def fill(folder: Path) -> None:
        texts = {
            "plain": "x",
            "text": "not a program",
            "no-interpreter": "#!/opt/none/sh\n",
            "script": "#!/bin/sh\nexit 5\n",
        }
        for name, text in texts.items():
            (folder / "tree" / name).write_text(text)
            (folder / "tree" / name).chmod(0o644 if name == "plain" else 0o755)
        os.mkfifo(folder / "tree" / "pipe", 0o755)

    ran = await run_command(tmp_path, argv, sandboxed=True, fill=fill)
    assert ran.exit.code == code
    assert ran.exit.outcome == ("unstarted" if code in (126, 127) else "exited")


@pytest.mark.parametrize(("end", "status"), [("kill -9 $$", -9), ("exit 137", 137)])
async def test_a_signal_in_a_sandbox_is_not_an_exit(tmp_path: Path, end: str, status: int):
    """Since Linux 6.15; before, both are exits. Repeated, since a command that ends at once may be found by luck."""
    release = tuple(int(part) for part in os.uname().release.split("-")[0].split(".")[:2])
    for name in "abcde":
        (tmp_path / name).mkdir()
        ran = await run_command(tmp_path / name, end, sandboxed=True)
        assert ran.exit.code == 137
        assert ran.exit.status == (status if release >= (6, 15) else 137)


@WALLS
@pytest.mark.parametrize("is_deaf", [False, True])
async def test_a_cancel_lets_children_clean_up_or_counts_them(tmp_path: Path, sandboxed: bool, is_deaf: bool):
    """As ``make`` below a shell deletes its half-written target."""
    half = tmp_path / "task/tree/half"
    handler = "" if is_deaf else "while kill -0 $PPID; do :; done; sleep 0.1; rm half; exit"
    child = f"trap '{handler}' TERM; : >half; while :; do sleep 0.05; done"

    async def cancel(executor: ExecutorHandle) -> None:
        await until(half.exists)
        executor.cancel()

    words = ["sh", "-c", 'sh -c "$0" && true', child]
    ran = await run_command(tmp_path, words, sandboxed=sandboxed, during=cancel, term_s=1 if is_deaf else 25)
    assert ran.exit.outcome == "cancelled"
    assert half.exists() == is_deaf
    assert (ran.exit.leftovers > 0 or ran.exit.status in (-9, 137)) == is_deaf


@pytest.mark.parametrize("end", ["exit", "cancel", "collector killed", "executor killed"])
async def test_the_collector_waits_in_its_sandbox_until_all_processes_have_ended(tmp_path: Path, end: str):
    folder, env = tmp_path / "task", {"PATH": "/usr/bin:/bin"}
    tree, word = folder / "tree", f"collector of {tmp_path}"
    sandbox = build_launch(await real_sandbox(tmp_path), SandboxSpec(task_binds(str(folder)), env, str(tree)))
    after = JobStep((b"sh", b"-c", b"echo once >>began; flock -n held cat began", word.encode()), env, tree, sandbox)
    script = "setsid flock held sh -c ': >locked; exec sleep 300' & until [ -e go ]; do sleep 0.02; done"

    async def during(executor: ExecutorHandle) -> None:
        # Two processes of bwrap, and the one that waits.
        await until(lambda: (tree / "locked").exists() and len(processes_with(word)) == 3)
        if end == "cancel":
            executor.cancel()
            return
        if end != "exit":
            (holder,) = set(children_of(executor.pid)).intersection(processes_with(word))
            for pid in (holder, *descendants(holder)) if end == "collector killed" else (executor.pid,):
                send_signal(pid, 9)
            await until(lambda: not processes_with(word) and holder not in children_of(executor.pid))
        (tree / "go").touch()

    running = run_command(
        tmp_path, script, sandboxed=True, during=during, after=after, after_s=30, grace_s=30, term_s=25
    )
    if end == "executor killed":
        with pytest.raises(NeverEnded):
            await running
        assert not (tree / "began").exists()
        return
    ended = (await running).exit
    assert (ended.outcome, ended.leftovers) == ("cancelled" if end == "cancel" else "exited", 0)
    assert (folder / "result").read_bytes() == b"once\n"
    assert not processes_with(word)


@pytest.mark.parametrize("sandboxed", [pytest.param(False, id="bare"), pytest.param(True, id="walled")])
@pytest.mark.parametrize(
    ("script", "bounds", "outcome"),
    [
        (
            "for i in 1 2 3 4 5 6 7 8 9 10 11 12 13 14 15 16 17 18 19 20; do sleep 399 & done; echo up; wait",
            {"processes_max": 16},
            "over_processes",
        ),
        (
            f"{PYTHON} -c 'import time; kept = b\"x\" * (96 << 20); time.sleep(399)' & wait",
            {"memory_bytes_max": 48 << 20},
            "over_memory",
        ),
        ("head -c 24000000 /dev/zero > big; sleep 399", {"disk_bytes_max": 16 << 20}, "over_disk"),
        ("head -c 24000000 /dev/zero > $HOME/big; sleep 399", {"disk_bytes_max": 16 << 20}, "over_disk"),
    ],
    ids=["processes", "memory", "disk", "home"],
)
async def test_who_takes_too_much_of_the_machine_is_ended(
    tmp_path: Path, script: str, bounds: dict[str, int], outcome: str, sandboxed: bool
):
    """All of its processes together, whatever each of them keeps to."""
    marker = f"over-{os.getpid()}"
    ran = await run_command(tmp_path, script, sandboxed=sandboxed, env={"MARKER": marker}, **bounds)
    assert (ran.exit.outcome, ran.exit.code) == (outcome, 137)
    assert ran.exit.unkillable == 0
    assert not [pid for pid in processes_with("sleep\x00399") if marker.encode() in environ_of(pid)]


def environ_of(pid: int) -> bytes:
    try:
        return Path(f"/proc/{pid}/environ").read_bytes()
    except OSError:
        return b""


async def test_files_in_memory_count_as_disk_in_a_sandbox(tmp_path: Path):
    """Without one ``/dev/shm`` is the machine's own, and nobody's to count."""
    ran = await run_command(
        tmp_path, "head -c 24000000 /dev/zero > /dev/shm/big; sleep 399", sandboxed=True, disk_bytes_max=16 << 20
    )
    assert ran.exit.outcome == "over_disk"


@pytest.mark.parametrize("sandboxed", [pytest.param(False, id="bare"), pytest.param(True, id="walled")])
@pytest.mark.parametrize(
    ("script", "limits", "code", "said"),
    [
        ("head -c 3000000 /dev/zero > big", {"fsize": 1 << 20}, 153, b""),
        ("exec " + PYTHON + " -c 'while True: pass'", {"cpu": 1}, 152, b""),
        ("ulimit -n; ulimit -c", {"nofile": 64, "core": 0}, 0, b"64\n0\n"),
        (PYTHON + " -c 'b\"x\" * (512 << 20)' 2>/dev/null || echo refused", {"data": 256 << 20}, 0, b"refused\n"),
    ],
    ids=["file", "cpu", "open files", "memory"],
)
async def test_the_kernel_holds_each_process_to_its_limits(
    tmp_path: Path, script: str, limits: dict[str, int], code: int, said: bytes, sandboxed: bool
):
    ran = await run_command(tmp_path, script.replace("head", "exec head", 1), sandboxed=sandboxed, limits=limits)
    assert (ran.exit.code, ran.out) == (code, said)
