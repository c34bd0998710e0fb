"""Runs end to end: two machines, real ledgers, git, supervisors and processes, joined by channels in memory.

The long ways a task can take are here; what single rooms do is in their unit tests.
"""

from __future__ import annotations

import dataclasses
import os
import signal
import subprocess
import sys
from collections.abc import AsyncIterator, Callable
from contextlib import AsyncExitStack, asynccontextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import pytest
import trio

from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.base.config.run_settings import RunSettings
from node.base.peers.purposes import PURPOSE_FOLLOW, PURPOSE_OFFER
from node.base.system.processes import stat_fields
from node.tasks.requester.request import RunRequest
from node.tasks.service import Tasks
from node.tasks.state.output_reader import Frame, Gap
from node.tasks.state.task import Key, Task, exit_code_of, folder_name
from tests.support.fakes.machines import FAST, Fleet, Machine

DEADLINE_S = 30


@dataclass
class Pair:
    fleet: Fleet
    laptop: Machine
    mini: Machine
    asks: Tasks
    works: Tasks

    async def start(self, *argv: str, **options: object) -> Task:
        return (await self.asks.start(RunRequest(self.mini.node, list(argv), **options))).task  # type: ignore[arg-type]

    async def sh(self, script: str, **options: object) -> Task:
        return await self.start("sh", "-c", script, **options)

    def there(self, task: Task) -> Task | None:
        found = [t for t in self.works.listed(all_=True) if t.key.task == task.key.task]
        return found[0] if found else None


@asynccontextmanager
async def pair(tmp_path: Path, **settings: object) -> AsyncIterator[Pair]:
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(**{"runs": "mine", **settings}))  # type: ignore[arg-type]
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks, mini.up() as works:
            yield Pair(fleet, laptop, mini, asks, works)


async def until(condition: Callable[[], bool]) -> None:
    while not condition():  # noqa: ASYNC110 - the state of processes and files is all there is to watch
        await trio.sleep(0.005)


async def output(runs: Tasks, key: Key, offset: int = 0, *, wait: bool = True) -> tuple[bytes, bytes, list[Gap]]:
    streams, gaps = {1: b"", 2: b""}, []
    parts: dict[int, list[bytes]] = {1: [], 2: []}
    async for piece in runs.follow(key, offset, wait=wait):
        if isinstance(piece, Frame):
            parts[piece.stream].append(piece.data)
        else:
            gaps.append(piece)
    streams = {stream: b"".join(data) for stream, data in parts.items()}
    return streams[1], streams[2], gaps


def marked(task: Task) -> list[int]:
    found = []
    for entry in Path("/proc").glob("[0-9]*/environ"):
        try:
            if f"HIVEMESH_TASK={task.text_id}".encode() in entry.read_bytes().split(b"\0"):
                found.append(int(entry.parent.name))
        except OSError:
            continue
    return found


def commands(task: Task) -> list[int]:
    """Find the processes of a task's command: the supervisor carries the mark too, and may still be ending itself."""
    found = []
    for pid in marked(task):
        with suppress(OSError):
            if b"node.tasks.executor.main" not in Path(f"/proc/{pid}/cmdline").read_bytes():
                found.append(pid)
    return found


def git(folder: Path, *args: str) -> str:
    env = {
        **os.environ,
        "GIT_CONFIG_GLOBAL": "/dev/null",
        "GIT_AUTHOR_NAME": "t",
        "GIT_AUTHOR_EMAIL": "t@e.invalid",
        "GIT_COMMITTER_NAME": "t",
        "GIT_COMMITTER_EMAIL": "t@e.invalid",
    }
    return subprocess.run(
        ["git", *args], cwd=folder, env=env, capture_output=True, text=True, check=True
    ).stdout.strip()


def repository(folder: Path, **files: str) -> Path:
    folder.mkdir(parents=True)
    git(folder, "init", "-q", "-b", "main")
    for name, text in files.items():
        (folder / name).write_text(text)
    git(folder, "add", "-A")
    git(folder, "commit", "-qm", "one")
    return folder


@pytest.mark.parametrize(
    ("argv", "state", "code", "out", "err"),
    [
        (["sh", "-c", "echo out; echo err >&2; exit 7"], "failed", 7, b"out\n", b"err\n"),
        (["no-such-program-here"], "failed", 127, b"", b""),
        (["/etc/passwd"], "failed", 126, b"", b""),
    ],
)
async def test_a_command_runs_there_as_if_it_ran_here(
    tmp_path: Path, argv: list[str], state: str, code: int, out: bytes, err: bytes
):
    async with pair(tmp_path) as two:
        task = await two.start(*argv)
        assert (await output(two.asks, task.key))[:2] == (out, err)
        over = await two.asks.wait_final(task.key)
        assert (over.state, over.exit_code, exit_code_of(over), over.output_bytes) == (
            state,
            code,
            code,
            len(out + err),
        )
        there = two.there(task)
        assert there is not None
        assert (there.state, there.exit_code) == (state, code)
        shown = two.asks.json(over)
        assert (shown["name"], shown["state"], shown["argv"], shown["node"]) == (
            "mini",
            state,
            argv,
            base32(two.mini.node),
        )


async def test_twenty_megabytes_stream_and_are_kept_here(tmp_path: Path):
    async with pair(tmp_path) as two:
        task = await two.sh("head -c 20000000 /dev/zero; echo end")
        out, _, gaps = await output(two.asks, task.key)
        assert len(out) == 20_000_004
        assert out.endswith(b"end\n")
        assert gaps == []
        two.fleet.network.cut(two.laptop.node, two.mini.node)
        again, _, _ = await output(two.asks, task.key, 19_999_990)
        assert again == out[19_999_990:], "logs need nobody else later"


async def test_the_tree_as_it_is_now_is_there(tmp_path: Path):
    """A changed, an untracked and an unpushed file; the command finds them as they are here."""
    folder = repository(tmp_path / "shop", tracked="old\n")
    (folder / "tracked").write_text("changed\n")
    (folder / "untracked").write_text("new\n")
    async with pair(tmp_path / "fleet") as two:
        begun = await two.asks.start(
            RunRequest(
                two.mini.node, ["sh", "-c", "cat tracked untracked; git status --short; git rev-parse HEAD"], cwd=folder
            )
        )
        assert [file.path for file in begun.untracked] == ["untracked"]
        over = await two.asks.wait_final(begun.task.key)
        out, err, _ = await output(two.asks, over.key)
        assert out.decode() == f"changed\nnew\n M tracked\n?? untracked\n{git(folder, 'rev-parse', 'HEAD')}\n", err
        assert (over.state, over.spec.project) == ("done", "shop")
        assert git(folder, "status", "--short").splitlines() == ["M tracked", "?? untracked"]
        for machine in (two.laptop, two.mini):
            place = machine.folder / "tasks" / folder_name(over.key)
            await until(
                lambda place=place: not any((place / name).exists() for name in ("repo", "tree", "home", "tmp"))
            )


async def test_a_command_asked_from_a_linked_folder_starts_in_its_target(tmp_path: Path):
    folder = repository(tmp_path / "shop", tracked="old\n")
    (folder / "api").mkdir()
    (folder / "api" / "here").write_text("1")
    (folder / "web").symlink_to("api")
    async with pair(tmp_path / "fleet") as two:
        task = await two.sh("pwd | sed 's,.*/tree,tree,'", cwd=folder / "web")
        out, err, _ = await output(two.asks, task.key)
        assert out == b"tree/api\n", err


async def test_a_code_above_128_is_an_exit_unless_a_signal_ended_it(tmp_path: Path):
    async with pair(tmp_path / "fleet") as two:
        for command, reason, code in (("exit 200", "exit", 200), ("kill -9 $$", "signal", 137)):
            begun = await two.asks.start(RunRequest(two.mini.node, ["sh", "-c", command], tree=False))
            over = await two.asks.wait_final(begun.task.key)
            assert (over.reason, over.exit_code) == (reason, code)


async def test_a_task_that_writes_faster_than_the_connection_leaves_few_gaps(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
):
    # Each pause that runs out adds a gap, so their number would measure this machine's speed. What remains are the
    # first gap, two at the news of the start, one at the end, and the cut in the requester's own log.
    monkeypatch.setattr("node.tasks.worker.server.GAP_PAUSE_S", 2 * DEADLINE_S)
    async with pair(tmp_path, output_bytes_max=1 << 20) as two:
        over = await two.asks.wait_final((await two.sh("head -c 60000000 /dev/zero", detach=True)).key)
        out, _, gaps = await output(two.asks, over.key)
        assert len(out) + sum(gap.end - gap.start for gap in gaps) == 60_000_000
        assert len(gaps) <= 5


async def test_a_tree_that_cannot_travel_leaves_nothing_behind(tmp_path: Path):
    folder = repository(tmp_path / "shop", a="1")
    (folder / ".env").write_text("TOKEN=canary")
    async with pair(tmp_path / "fleet") as two:
        with pytest.raises(Refused) as refused:
            await two.sh("true", cwd=folder)
        assert refused.value.reason == "untracked"
        assert two.asks.listed(all_=True) == []
        assert not list((two.laptop.folder / "tasks").iterdir())
        task = await two.sh("cat .env", cwd=folder, yes=True)
        assert (await output(two.asks, task.key))[0] == b"TOKEN=canary"


async def test_a_refusing_machine_says_why(tmp_path: Path):
    async with pair(tmp_path, runs="off") as two:
        over = await two.asks.wait_final((await two.sh("echo ran > /tmp/x")).key)
        assert over.state == "refused"
        assert over.reason == "policy"
        assert exit_code_of(over) == 125
        assert two.there(over) is None
        assert not list((two.mini.folder / "tasks").iterdir())


async def test_what_cannot_be_asked_is_a_usage_error(tmp_path: Path):
    async with pair(tmp_path) as two:
        for node, argv in ((two.laptop.node, ["true"]), (b"x" * 16, ["true"]), (two.mini.node, [])):
            with pytest.raises(Usage):
                await two.asks.start(RunRequest(node, argv))  # type: ignore[arg-type]
        for text in ("", "zzzz", "a" * 99):
            with pytest.raises(Usage):
                two.asks.task(text)


async def test_a_task_asks_for_the_link_that_a_large_mesh_does_not_keep(tmp_path: Path):
    async with pair(tmp_path) as two:
        two.fleet.network.cut(two.laptop.node, two.mini.node)
        task = await two.sh("true", detach=True)
        await until(lambda: (two.laptop.node, two.mini.node) in two.fleet.network.looked_for)
        two.fleet.network.mend(two.laptop.node, two.mini.node)
        assert (await two.asks.wait_final(task.key)).exit_code == 0


@pytest.mark.parametrize("moment", ["at once", "twice", "ended"])
async def test_cancel_at_any_moment_ends_the_same_on_both_sides(tmp_path: Path, moment: str):
    """The whole tree is gone before it is called cancelled."""
    async with pair(tmp_path) as two:
        task = await two.sh("true" if moment == "ended" else "setsid sleep 300 & sleep 300 | cat")
        if moment == "twice":
            await until(lambda: len(marked(task)) >= 3)
        if moment == "ended":
            await two.asks.wait_final(task.key)
        await two.asks.cancel(task.key)
        if moment == "twice":
            await two.asks.cancel(task.key)
        over = await two.asks.wait_final(task.key)
        expected = ("done", 0) if moment == "ended" else ("cancelled", 130)
        assert (over.state, over.exit_code) == expected
        assert commands(task) == []
        await until(lambda: marked(task) == [])
        there = two.there(task)
        assert there is None or (there.state, there.exit_code) == expected
        await two.asks.cancel(task.key)
        assert two.asks.task(task.text_id).state == over.state


async def test_a_cancel_while_the_line_is_cut_is_applied_when_it_is_back(tmp_path: Path):
    """Durable here, shown as asked for until the worker has said so."""
    async with pair(tmp_path) as two:
        task = await two.sh("sleep 300")
        await until(lambda: bool(marked(task)))
        two.fleet.network.cut(two.laptop.node, two.mini.node)
        shown = two.asks.json(await two.asks.cancel(task.key))
        assert (shown["state"] in ("starting", "running", "offered", "accepted"), shown["cancel_requested"]) == (
            True,
            True,
        )
        await trio.sleep(0.2)
        assert marked(task)
        two.fleet.network.mend(two.laptop.node, two.mini.node)
        assert (await two.asks.wait_final(task.key)).state == "cancelled"
        assert marked(task) == []


async def test_a_cancel_that_overtakes_its_task_still_counts(tmp_path: Path):
    """The worker hears the cancel before the offer, and never starts it."""
    async with pair(tmp_path, slots=1) as two:
        blocker = await two.sh("sleep 300")
        await until(lambda: bool(marked(blocker)))
        waiting = await two.sh("echo ran")
        await until(lambda: (two.there(waiting) or waiting).state == "accepted")
        await two.asks.cancel(waiting.key)
        over = await two.asks.wait_final(waiting.key)
        assert over.state == "cancelled"
        assert over.started_ms is None
        await two.asks.cancel(blocker.key)
        await two.asks.wait_final(blocker.key)
        assert (two.there(waiting) or waiting).state == "cancelled"


async def test_output_goes_on_where_it_stopped_when_the_line_comes_back(tmp_path: Path):
    async with pair(tmp_path) as two:
        end = tmp_path / "end"
        task = await two.sh(
            f"for i in $(seq 1 40); do seq $i 1 2000; echo mark $i; sleep 0.02; done; until [ -e {end} ]; "
            "do sleep 0.02; done; exit 3"
        )

        def opened(purpose: int) -> int:
            return sum((a, one) == (two.laptop.node, purpose) for a, _, one in two.fleet.network.opened)

        await until(lambda: two.asks.task(task.text_id).state == "running" and opened(PURPOSE_FOLLOW.number))
        offers = opened(PURPOSE_OFFER.number)
        for _ in range(3):
            await trio.sleep(0.15)
            two.fleet.network.cut(two.laptop.node, two.mini.node)
            follows = opened(PURPOSE_FOLLOW.number)
            await trio.sleep(0.05)
            two.fleet.network.mend(two.laptop.node, two.mini.node)
            await until(lambda follows=follows: opened(PURPOSE_FOLLOW.number) > follows)
        end.touch()
        over = await two.asks.wait_final(task.key)
        out, _, gaps = await output(two.asks, task.key)
        assert over.exit_code == 3
        assert gaps == []
        assert out == (await output(two.works, two.works.task(task.text_id).key))[0]
        assert [line for line in out.split(b"\n") if line.startswith(b"mark")] == [b"mark %d" % n for n in range(1, 41)]
        assert opened(PURPOSE_OFFER.number) == offers


async def test_a_follower_has_every_byte_once_through_restarts_of_both_sides_and_cut_lines(tmp_path: Path):
    """Gap-free and without repeats: each follower goes on at the offset where the one before it ended."""
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    wanted = b"".join(b"%d\n" % n for n in range(1, 40_001))
    got: list[bytes] = []

    async def follow(asks: Tasks, key: Key) -> None:
        at = sum(map(len, got))
        async for piece in asks.follow(key, at):
            assert isinstance(piece, Frame)
            assert piece.offset == sum(map(len, got))
            got.append(piece.data)

    with trio.fail_after(DEADLINE_S):
        script = (
            f"for i in 0 1 2 3; do seq $((i*10000+1)) $((i*10000+10000)); touch {tmp_path}/$i; "
            f"while ! test -e {tmp_path}/go$i; do sleep 0.02; done; done; exit 3"
        )
        async with laptop.up() as asks, mini.up():
            key = (await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task.key
            async with trio.open_nursery() as nursery:
                nursery.start_soon(follow, asks, key)
                await until(lambda: sum(map(len, got)) > 1_000)
                nursery.cancel_scope.cancel()
        async with laptop.up() as asks:
            (tmp_path / "go0").touch()
            await until((tmp_path / "1").exists)
            async with mini.up(), trio.open_nursery() as nursery:
                nursery.start_soon(follow, asks, key)
                await until(lambda: sum(map(len, got)) > 60_000)
                fleet.network.cut(laptop.node, mini.node)
                (tmp_path / "go1").touch()
                await until((tmp_path / "2").exists)
                fleet.network.mend(laptop.node, mini.node)
                await until(lambda: sum(map(len, got)) > 120_000)
                nursery.cancel_scope.cancel()
        (tmp_path / "go2").touch()
        await until((tmp_path / "3").exists)
        (tmp_path / "go3").touch()
        async with mini.up(), laptop.up() as asks:
            await follow(asks, key)
            assert (await asks.wait_final(key)).exit_code == 3
            assert b"".join(got) == wanted
            assert (await output(asks, key))[0] == wanted


async def test_cut_output_is_marked_here_too(tmp_path: Path):
    """Head, mark and tail, the true exit code, on both machines."""
    async with pair(tmp_path, output_bytes_max=2 << 20) as two:
        task = await two.sh("echo head; head -c 30000000 /dev/zero | tr '\\0' x; echo tail; exit 4", detach=True)
        over = await two.asks.wait_final(task.key)
        there = two.works.task(task.text_id)
        for runs, key in ((two.works, there.key), (two.asks, over.key)):
            out, _, gaps = await output(runs, key)
            assert (out.startswith(b"head\nxxx") and out.endswith(b"xxxtail\n")) or gaps[0].start == 0
            assert len(out) + sum(gap.end - gap.start for gap in gaps) == over.output_bytes == 30_000_010
        assert over.exit_code == 4
        assert over.detail == "", "what a reader misses is named where it is missing"
        place = two.mini.folder / "tasks" / folder_name(over.key) / "log"
        assert sum(path.stat().st_size for path in place.iterdir()) <= 2 << 20


async def test_nothing_passes_from_one_task_to_the_next(tmp_path: Path):
    async with pair(tmp_path) as two:
        first = await two.sh(
            "echo secret > $HOME/.netrc; echo secret > $TMPDIR/x; git config --global user.name leak; touch left; "
            "echo $HOME"
        )
        await two.asks.wait_final(first.key)
        second = await two.sh("ls -A ~ $TMPDIR .; env; git config --global user.name; echo $HOME")
        out, _, _ = await output(two.asks, second.key)
        assert b"netrc" not in out
        assert b"leak" not in out
        assert b"left" not in out
        assert (await output(two.asks, first.key))[0].strip() not in out


async def test_a_task_that_ended_while_the_worker_was_down_is_settled(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up():
                task = (await asks.start(RunRequest(mini.node, ["sh", "-c", "echo up; sleep 0.3; exit 4"]))).task
                await until(lambda: bool(marked(task)))
            await until(lambda: not marked(task))
            async with mini.up():
                assert (await asks.wait_final(task.key)).exit_code == 4


async def test_a_task_whose_supervisor_was_killed_is_lost_and_never_run_again(tmp_path: Path):
    """After a crash of node and supervisor nothing of it lives, it is lost, its log is readable."""
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up():
                task = (
                    await asks.start(
                        RunRequest(
                            mini.node, ["sh", "-c", f"echo x >> {tmp_path}/n; echo up; setsid sleep 300 & sleep 300"]
                        )
                    )
                ).task
                await until(lambda: asks.task(task.text_id).output_bytes == 3)
            birth = mini.folder / "tasks" / folder_name(task.key) / "birth"
            os.kill(int(birth.read_text().split()[0]), signal.SIGKILL)
            async with mini.up():
                over = await asks.wait_final(task.key)
                assert (over.state, over.exit_code, over.reason) == ("lost", None, "interrupted")
                await until(lambda: not marked(task))
                assert (tmp_path / "n").read_text() == "x\n"
                assert (await output(asks, task.key))[0] == b"up\n"
                assert exit_code_of(over) == 125


ATTACKS = {
    "lock is a folder": "rm ../lock; mkdir ../lock",
    "lock is a link": "rm ../lock; ln -s /etc/passwd ../lock",
    "log is a file": "rm -rf ../log; touch ../log; echo more",
    "log is a link": "rm -rf ../log; ln -s $VICTIM/log ../log; echo more",
    "log is a pipe": "rm -rf ../log; mkfifo ../log; echo more",
    "segments are pipes": "cd ../log; for f in *; do rm $f; mkfifo $f; done; mkfifo 00000000000000ff",
    "exit is a pipe": "rm ../exit.new; mkfifo ../exit ../exit.new; kill -9 $PPID",
    "birth is a pipe": "rm ../birth; mkfifo ../birth; kill -9 $PPID",
    "news is a file": "rm ../news ../orders; touch ../news ../orders",
    "another folder": "d=$(cd ..; pwd); mv $d $d.moved; cp -r $VICTIM $d",
    "a link": "d=$(cd ..; pwd); mv $d $d.moved; ln -s $VICTIM $d",
    "a file": "d=$(cd ..; pwd); mv $d $d.moved; touch $d",
    "nothing": "rm -rf ../../*",
    "closed": "chmod 0 ../* ..",
}


WHILE_UP = ("log is a link", "log is a pipe", "segments are pipes", "exit is a pipe", "a link", "nothing")
"""After these the task ends under the same node; after the others, a restarted node has to find it again."""


@pytest.mark.parametrize(
    ("attack", "restart"), [(attack, name not in WHILE_UP) for name, attack in ATTACKS.items()], ids=ATTACKS
)
async def test_whatever_a_task_makes_of_its_files_ends_that_task_and_touches_nothing_else(
    tmp_path: Path, attack: str, restart: bool
):
    """The node outlives it and starts again, follows no link, deletes nothing of anybody, and runs the next task."""
    victim = tmp_path / "victim"
    for name in ("tree", "repo", "home", "tmp", "log"):
        (victim / name).mkdir(parents=True)
        (victim / name / "precious").write_text(name)
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up() as works:
                script = (
                    f"VICTIM={victim}; echo before; {attack}; touch {tmp_path}/attacked; "
                    f"while ! test -e {tmp_path}/go; do sleep 0.02; done"
                )
                task = (await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task
                await until(lambda: (tmp_path / "attacked").exists() or asks.task(task.text_id).final)
                works.listed()
                if not restart:
                    (tmp_path / "go").touch()
                    over = await asks.wait_final(task.key)
            async with mini.up() as works:
                (tmp_path / "go").touch()
                over = await asks.wait_final(task.key)
                await output(asks, task.key)
                again = await asks.wait_final((await asks.start(RunRequest(mini.node, ["echo", "again"]))).task.key)
                assert (again.state, (await output(asks, again.key))[0]) == ("done", b"again\n")
            async with mini.up() as works:
                assert works.task(task.text_id).state == over.state
    assert over.state in ("done", "lost")
    assert {path.name: (path / "precious").read_text() for path in victim.iterdir()} == {
        n: n for n in ("tree", "repo", "home", "tmp", "log")
    }
    assert sum(1 for _ in victim.rglob("*")) == 10
    assert marked(task) == []


@pytest.mark.skipif(sys.platform != "linux", reason="finds processes by /proc")
@pytest.mark.parametrize(
    "way", ["timeout", "cancel, and it stays stopped", "cancel after a restart", "cancel, orders gone"]
)
async def test_a_stopped_supervisor_neither_holds_a_slot_nor_defeats_time_and_cancel(tmp_path: Path, way: str):
    times = dataclasses.replace(FAST, slack_s=0.3)
    fleet = Fleet(tmp_path)
    laptop, mini = (
        fleet.machine("laptop"),
        fleet.machine("mini", times=times, settings=RunSettings(runs="mine", slots=1)),
    )
    stop = "kill -STOP $PPID"
    # It attacks only once the worker has recorded that it runs, so that every case begins in the same state.
    wait = f"touch {tmp_path}/up; while ! test -e {tmp_path}/go; do sleep 0.02; done"
    script = f"{wait}; {stop}; (exec env -u HIVEMESH_TASK sleep 301) & sleep 302"
    if way == "cancel, and it stays stopped":
        script = f"s=$PPID; {wait}; while kill -STOP $s; do sleep 0.01; done"
    if way == "cancel, orders gone":
        script = f"{wait}; rm ../orders; touch {tmp_path}/gone; sleep 303"
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up():
                limit_s = 1 if way == "timeout" else 60
                task = (await asks.start(RunRequest(mini.node, ["sh", "-c", script], timeout_s=limit_s))).task
                await until((tmp_path / "up").exists)
                await until(lambda: asks.task(task.text_id).state == "running")
                (tmp_path / "go").touch()
                if way == "cancel, orders gone":
                    await until((tmp_path / "gone").exists)
                else:
                    await until(lambda: any(stat_fields(pid)[:1] == [b"T"] for pid in marked(task)))
                if "restart" not in way:
                    if way != "timeout":
                        await asks.cancel(task.key)
                    over = await asks.wait_final(task.key)
            async with mini.up():
                if "restart" in way:
                    await asks.cancel(task.key)
                    over = await asks.wait_final(task.key)
                assert over.state == ("timed_out" if way == "timeout" else "cancelled")
                assert over.exit_code == (124 if way == "timeout" else 130)
                assert (
                    await asks.wait_final((await asks.start(RunRequest(mini.node, ["true"]))).task.key)
                ).state == "done"
    assert marked(task) == []


async def test_a_worker_whose_ledger_was_restored_answers_lost(tmp_path: Path):
    """An old database does not make a second run of an offer sent again."""
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up():
                task = (
                    await asks.start(RunRequest(mini.node, ["sh", "-c", f"echo x >> {tmp_path}/n; sleep 300"]))
                ).task
                await until(lambda: (tmp_path / "n").exists())
            for name in ("tasks.db", "tasks.db-wal", "tasks.db-shm"):
                (mini.folder / name).unlink(missing_ok=True)
            async with mini.up():
                over = await asks.wait_final(task.key)
                assert over.state == "lost"
                assert (tmp_path / "n").read_text() == "x\n"
        for pid in marked(task):
            with suppress(ProcessLookupError):  # Killing one ends the others.
                os.kill(pid, signal.SIGKILL)


async def test_a_full_disk_refuses_says_so_and_recovers(tmp_path: Path):
    """Refused with the reason under the floor, accepted again with room, without a restart."""
    async with pair(tmp_path) as two:
        two.mini.free_bytes = 199_000_000
        over = await two.asks.wait_final((await two.sh("true")).key)
        assert (over.state, over.reason) == ("refused", "disk_full")
        assert "200 MB" in over.detail
        two.mini.free_bytes = 10**12
        assert (await two.asks.wait_final((await two.sh("true")).key)).state == "done"
        two.laptop.free_bytes = 0
        with pytest.raises(Refused):
            await two.sh("true")


@pytest.mark.parametrize(("said", "reason"), [(None, "no_git"), ("git version 1.8.3", "old_git"), ("?", "old_git")])
async def test_a_machine_without_a_git_that_will_do_says_so_and_runs_what_needs_none(
    tmp_path: Path, said: str | None, reason: str
):
    folder = repository(tmp_path / "shop", a="1")
    programs = tmp_path / "bin"
    programs.mkdir()
    if said is not None:
        (programs / "git").write_text(f"#!/bin/sh\necho '{said}'\n")
        (programs / "git").chmod(0o755)
    (programs / "sh").symlink_to("/bin/sh")
    fleet = Fleet(tmp_path / "fleet")
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    mini.environment = mini.environment | {"PATH": str(programs)}
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks, mini.up():
            over = await asks.wait_final(
                (await asks.start(RunRequest(mini.node, ["sh", "-c", "true"], cwd=folder))).task.key
            )
            assert (over.state, over.reason) == ("refused", reason)
            assert "git" in over.detail
            assert (
                await asks.wait_final((await asks.start(RunRequest(mini.node, ["sh", "-c", "true"]))).task.key)
            ).state == "done"
        laptop.environment = mini.environment
        async with laptop.up() as asks:
            with pytest.raises(Refused) as refused:
                await asks.start(RunRequest(mini.node, ["true"], cwd=folder))
            assert refused.value.reason == reason
            assert "--no-tree" in refused.value.hint


async def test_arguments_arrive_as_they_were_given(tmp_path: Path):
    """Arguments that begin with a dash, hold line breaks, bytes that are not UTF-8, or are long."""
    argv = ["-x", "--", "-rf", "a\nb\n", "", "é\udcff\u202e", "x" * 40_000]
    program = tmp_path / "-x"
    program.write_text('#!/bin/sh\nprintf "%s\\0" "$@"\n')
    program.chmod(0o755)
    async with pair(tmp_path / "fleet") as two:
        task = await two.start(str(program), *argv)
        assert (await output(two.asks, task.key))[0] == b"".join(os.fsencode(one) + b"\0" for one in argv)


async def test_arguments_that_cannot_travel_are_a_mistake_of_who_typed_them(tmp_path: Path):
    async with pair(tmp_path) as two:
        for argv in (["a\0b"], ["x" * (1 << 20)], ["x"] * 5_000, [""]):
            with pytest.raises(Usage):
                await two.start(*argv)
        assert two.asks.listed(all_=True) == []


@pytest.mark.skipif(os.geteuid() != 0 or not Path("/proc/self/mounts").exists(), reason="needs to mount a small disk")
async def test_a_task_that_fills_the_disk_fails_alone(tmp_path: Path):
    """True exit status although not a byte was free, the node stays up, and the next task runs without a
    restart.
    """
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini")
    mini.folder.mkdir()
    await trio.run_process(["mount", "-t", "tmpfs", "-o", "size=16m", "tmpfs", str(mini.folder)])
    try:
        with trio.fail_after(DEADLINE_S):
            async with laptop.up() as asks, mini.up():
                script = (
                    "echo before | tee early; dd if=/dev/zero of=fill bs=1M count=1000 2>/dev/null; echo after; "
                    "head -c 300000 /dev/zero; exit 9"
                )
                over = await asks.wait_final((await asks.start(RunRequest(mini.node, ["sh", "-c", script]))).task.key)
                out, _, gaps = await output(asks, over.key)
                assert (over.state, over.exit_code, over.output_bytes) == ("failed", 9, 300_013)
                assert out.startswith(b"before\n")
                assert gaps
                assert "deleted, since the disk was full: fill." in over.detail
                assert [file.read_text() for file in mini.folder.rglob("early")] == ["before\n"]
                again = await asks.wait_final((await asks.start(RunRequest(mini.node, ["echo", "again"]))).task.key)
                assert (again.state, (await output(asks, again.key))[0]) == ("done", b"again\n")
    finally:
        await trio.run_process(["umount", str(mini.folder)])


async def test_an_expelled_machines_task_is_lost(tmp_path: Path):
    async with pair(tmp_path) as two:
        task = await two.sh("sleep 1")
        await until(lambda: two.asks.task(task.text_id).state == "running")
        two.fleet.network.cut(two.laptop.node, two.mini.node)
        two.mini.state = "expelled"
        over = await two.asks.wait_final(task.key)
        assert (over.state, over.reason) == ("lost", "expelled")


@asynccontextmanager
async def trio_of(tmp_path: Path) -> AsyncIterator[tuple[Fleet, dict[str, Machine], dict[str, Tasks]]]:
    """A laptop that asks, a mini that works only after a yes, and a phone of the same person."""
    fleet = Fleet(tmp_path)
    machines = {
        "laptop": fleet.machine("laptop"),
        "mini": fleet.machine("mini", settings=RunSettings(runs="ask", terminals="mine")),
        "phone": fleet.machine("phone", roles=("member",)),
        "viewer": fleet.machine("viewer", roles=("viewer",)),
        "bens": fleet.machine("bens", "ben"),
    }
    with trio.fail_after(DEADLINE_S):
        async with AsyncExitStack() as stack:
            runs = {name: await stack.enter_async_context(machine.up()) for name, machine in machines.items()}
            yield fleet, machines, runs


async def test_asked_for_answered_from_another_machine(tmp_path: Path):
    async with trio_of(tmp_path) as (_, machines, runs):
        task = (await runs["laptop"].start(RunRequest(machines["mini"].node, ["printf", "%s", "a\u202eb"]))).task
        await until(lambda: len(runs["phone"].inbox.items()) == 1)
        await until(lambda: runs["laptop"].task(task.text_id).state == "asking")
        shown = runs["phone"].inbox.item_json(runs["phone"].inbox.items()[0])
        assert (shown["kind"], shown["name"], shown["task"], shown["command"]) == (
            "task",
            "mini",
            task.text_id,
            r"printf %s 'a\u{202e}b'",
        )
        assert "WITHOUT A SANDBOX" in str(shown["what"])
        assert runs["bens"].inbox.items() == []
        await runs["phone"].inbox.answer(
            runs["phone"].inbox.item(str(shown["id"])[:8]), allow=True, digest=str(shown["digest"])
        )
        over = await runs["laptop"].wait_final(task.key)
        assert (over.state, (await output(runs["laptop"], task.key))[0]) == ("done", "a\u202eb".encode())
        await until(lambda: not runs["phone"].inbox.items())


async def test_only_the_right_machines_may_answer(tmp_path: Path):
    """Neither the requester itself, nor a viewer, nor another person, nor with another digest."""
    async with trio_of(tmp_path) as (_, machines, runs):
        task = (await runs["laptop"].start(RunRequest(machines["mini"].node, ["true"]))).task
        await until(lambda: len(runs["phone"].inbox.items()) == 1)
        item = runs["phone"].inbox.items()[0]
        for who, reason in (("laptop", "requester"), ("viewer", "role"), ("bens", "other_person")):
            with pytest.raises(Refused) as refused:
                await runs[who].inbox.answer(item, allow=True)
            assert refused.value.reason == reason
        with pytest.raises(Refused) as refused:
            await runs["phone"].inbox.answer(runs["phone"].inbox.item(item.text_id), allow=True, digest="00" * 32)
        assert refused.value.reason == "changed"
        assert runs["mini"].task(task.text_id).state == "asking"
        assert marked(task) == []
        await runs["mini"].inbox.answer(runs["mini"].inbox.item(item.text_id), allow=False)
        over = await runs["laptop"].wait_final(task.key)
        assert (over.state, over.reason) == ("refused", "denied")
        with pytest.raises(Refused) as refused:
            await runs["phone"].inbox.answer(item, allow=True)
        assert refused.value.reason == "answered"


async def test_open_requests_have_a_limit_and_survive_a_restart(tmp_path: Path):
    fleet = Fleet(tmp_path)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(runs="ask"))
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks:
            async with mini.up() as works:
                tasks = [(await asks.start(RunRequest(mini.node, ["true"]))).task for _ in range(5)]
                await until(lambda: len(works.inbox.items()) == 5)
                over = await asks.wait_final((await asks.start(RunRequest(mini.node, ["true"]))).task.key)
                assert (over.state, over.reason) == ("refused", "asks_full")
            async with mini.up() as works:
                assert len(works.inbox.items()) == 5
                for item in works.inbox.items():
                    await works.inbox.answer(works.inbox.item(item.text_id), allow=True)
                for task in tasks:
                    assert (await asks.wait_final(task.key)).state == "done"


async def test_what_is_too_long_to_show_is_allowed_on_the_machine_only(tmp_path: Path):
    async with trio_of(tmp_path) as (_, machines, runs):
        task = (await runs["laptop"].start(RunRequest(machines["mini"].node, ["echo", "x" * 5_000]))).task
        await until(lambda: len(runs["phone"].inbox.items()) == 1)
        item = runs["phone"].inbox.items()[0]
        assert not item.body.complete
        with pytest.raises(Refused) as refused:
            await runs["phone"].inbox.answer(runs["phone"].inbox.item(item.text_id), allow=True)
        assert refused.value.reason == "incomplete"
        assert len(runs["mini"].inbox.items()[0].body.command) > 5_000
        await runs["mini"].inbox.answer(runs["mini"].inbox.item(item.text_id), allow=True)
        assert (await runs["laptop"].wait_final(task.key)).state == "done"


async def test_nobody_answers_in_time(tmp_path: Path):
    import dataclasses

    fleet = Fleet(tmp_path)
    hasty = dataclasses.replace(FAST, ask_s=0.2, refresh_s=0.05)
    laptop, mini = fleet.machine("laptop"), fleet.machine("mini", settings=RunSettings(runs="ask"), times=hasty)
    with trio.fail_after(DEADLINE_S):
        async with laptop.up() as asks, mini.up() as works:
            over = await asks.wait_final((await asks.start(RunRequest(mini.node, ["true"]))).task.key)
            assert (over.state, over.reason) == ("refused", "unanswered")
            assert works.inbox.items() == []
