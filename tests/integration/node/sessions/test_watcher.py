"""The session watcher with real processes and repositories."""

import json
import os
import shutil
import subprocess
from contextlib import ExitStack

import pytest
import trio

from mesh.base.clock import Now, read_clock
from node.base.system.process_table import process_table
from node.sessions.status.status_rules import UNKNOWN_MS
from tests.support.fakes.transcripts import Codex, process_note, start_of
from tests.unit.node.sessions.test_watcher import CANARY, session, world

__all__ = ["world"]  # fixtures


def started(program, **more):
    return subprocess.Popen([program, "60"], **more)


def waiting(program, *arguments, **more):
    """Start a copy of bash that ends with its standard input."""
    return subprocess.Popen([program, "-c", "read", *arguments], stdin=subprocess.PIPE, **more)


async def test_the_status_follows_the_process_until_it_ends(world):
    made = session()
    made.call("Bash", {"command": f"deploy {CANARY}"})
    made.write(world.claude)
    process = started("sleep")
    try:
        folder = world.claude / "sessions"
        folder.mkdir()
        note = process_note(process.pid, "s", start_of(process.pid), status="waiting", waitingFor="permission prompt")
        (folder / f"{process.pid}.json").write_text(json.dumps(note))
        os.mkfifo(folder / f"{process.pid}.key")
        await world.scan(UNKNOWN_MS / 1000)
        row = world.rows()["s"]
        assert (row["status"], row["waiting_for"]) == ("needs_you", "permission prompt: Bash deploy [secret]")
        assert world.watcher.pids() == [process.pid]
    finally:
        process.kill()
        process.wait()
    await world.scan()
    assert (world.rows()["s"]["status"], world.rows()["s"]["health"]) == ("ended", ["died"])
    assert world.watcher.pids() == []


async def test_a_codex_process_is_joined_with_its_session(world, tmp_path):
    codex = Codex("a")
    codex.start()
    path = codex.write(world.codex)
    program = tmp_path / "codex-under-test"
    shutil.copy(shutil.which("sleep"), program)
    with path.open("a") as held:
        process = started(str(program), stdout=held)
    try:
        with trio.fail_after(20):
            while world.rows().get(codex.session, {}).get("status") != "working":
                await world.scan()
        await world.scan(25 * 3_600)
        assert codex.session in world.rows()
    finally:
        process.kill()
        process.wait()
    await world.scan()
    assert codex.session not in world.rows()


@pytest.mark.parametrize("known", [True, False])
async def test_the_project_is_that_of_the_first_folder_also_when_it_is_gone(world, tmp_path, known):
    shop, fix = tmp_path / "shop", tmp_path / "fix"
    run = lambda *words: subprocess.run(  # noqa: E731
        ["git", "-c", "user.name=a", "-c", "user.email=a@b", "-C", shop, *words], check=True, capture_output=True
    )
    shop.mkdir()
    run("init", "-q", "-b", "main")
    run("commit", "-q", "--allow-empty", "-m", "x")
    run("worktree", "add", "-q", fix)
    made = session("s", str(fix))
    made.cwd = str(tmp_path / "elsewhere")
    made.approved(made.call("Bash", {"command": "make"}))
    made.write(world.claude)
    if known:
        await world.scan()
        assert world.rows()["s"]["project"] == "shop"
    run("worktree", "remove", fix)
    world.reopen()
    await world.scan()
    assert world.rows()["s"]["project"] == ("shop" if known else "fix")
    assert world.rows()["s"]["cwd"] == str(tmp_path / "elsewhere")
    assert world.watcher.decisions()[0].project == ("shop" if known else "fix")


async def test_a_session_that_only_codexs_background_server_has_open_has_ended(world, tmp_path, monkeypatch):
    """The server keeps transcripts open after their terminal was closed."""
    paths, later_ms = {}, read_clock().wall_ms + 60_000
    world.now = Now(later_ms + 60_000, 0.0)
    for number, name in enumerate(("closed", "used", "at-work")):
        codex = Codex(name, str(tmp_path / name), source="vscode", at_ms=later_ms + number)
        (tmp_path / name).mkdir()
        codex.start()
        if name != "at-work":
            codex.ended()
        paths[codex.session] = codex.write(world.codex)
    program = tmp_path / "codex-under-test"
    shutil.copy(shutil.which("bash"), program)
    with ExitStack() as stack:
        held = [stack.enter_context(path.open("a")).fileno() for path in paths.values()]
        server = waiting(program, "app-server", "--managed-daemon", pass_fds=held)
        helper = waiting(program, cwd=tmp_path / "closed")
        screen, line = os.openpty()
        terminal = waiting(
            program, cwd=tmp_path / "used", env={"CODEX_HOME": str(world.codex)}, preexec_fn=lambda: os.login_tty(line)
        )
        other_screen, other_line = os.openpty()
        of_another_home = waiting(
            program,
            cwd=tmp_path / "closed",
            env={"CODEX_HOME": str(tmp_path)},
            preexec_fn=lambda: os.login_tty(other_line),
        )
        processes = (server, helper, terminal, of_another_home)
        # Other tests start processes of this name too.
        monkeypatch.setattr(type(process_table()), "pids", lambda _: [one.pid for one in processes])
        try:
            with trio.fail_after(20):
                while [world.rows().get(name, {}).get("status") for name in paths] != ["ended", "your_turn", "working"]:
                    await world.scan()
        finally:
            for descriptor in (line, screen, other_line, other_screen):
                os.close(descriptor)
            for process in processes:
                process.communicate()
