import json
import os
import shutil
import subprocess
import sys
import time

import psutil
import pytest

from mesh.base.clock import Now, read_clock
from node.base.system.process_table import LinuxProcesses, OtherProcesses
from node.sessions.processes import process_scan as processes_module
from node.sessions.processes.process_scan import SAMPLE_S, AgentProcesses
from tests.support.fakes.transcripts import Codex, process_note


@pytest.fixture(params=[LinuxProcesses, OtherProcesses], autouse=True)
def table(request, monkeypatch):
    """Both readers of processes, each with the start times that Claude Code writes on its systems."""
    found = request.param()
    monkeypatch.setattr(processes_module, "process_table", lambda: found)
    return found


@pytest.fixture
def sleeper():
    process = subprocess.Popen(["sleep", "60"])
    yield process
    process.kill()
    process.wait()


def note(folder, pid, session="s", start=None, **more):
    (folder / "sessions").mkdir(exist_ok=True)
    text = json.dumps(process_note(pid, session, start or processes_module.process_table().facts(pid).start, **more))
    (folder / "sessions" / f"{pid}.json").write_text(text)


def look(folder, now=None):
    return AgentProcesses({"claude": [folder]}).look(now or read_clock()).found


@pytest.mark.parametrize(
    ("program", "script", "agent"),
    [
        ("node", "gemini", "gemini"),
        ("opencode", "run", "opencode"),
        ("node", "vite", None),
        ("pi", "hello", "pi"),
        ("pip", "install", None),
    ],
)
def test_agents_without_files_of_their_process_are_found_by_their_program(tmp_path, program, script, agent):
    shutil.copy(shutil.which("sh"), tmp_path / program)
    (tmp_path / script).write_text("echo; read line")
    with subprocess.Popen(
        [tmp_path / program, script], cwd=tmp_path, stdin=subprocess.PIPE, stdout=subprocess.PIPE
    ) as process:
        process.stdout.readline()
        found = AgentProcesses({}).look(read_clock(), by_folder=True).terminals
    assert [(one.agent, one.pid) for one in found if one.cwd == str(tmp_path)] == (
        [(agent, process.pid)] if agent else []
    )


def test_a_status_file_that_is_being_rewritten_does_not_end_its_session(tmp_path, sleeper):
    note(tmp_path, sleeper.pid)
    processes = AgentProcesses({"claude": [tmp_path]})
    processes.look(read_clock())
    (tmp_path / "sessions" / f"{sleeper.pid}.json").write_text("")
    assert [running.life.state for running in processes.look(read_clock()).found] == ["alive"]


def test_a_command_in_the_background_leaves_the_agent_idle(tmp_path, sleeper):
    note(tmp_path, sleeper.pid, status="shell")
    life = look(tmp_path)[0].life
    assert (life.word, life.background) == ("idle", True)


def test_a_running_process_with_a_status_of_its_own(tmp_path, sleeper):
    note(tmp_path, sleeper.pid, status="waiting", waitingFor="permission prompt", statusUpdatedAt=1_796_000_000_000)
    (running,) = look(tmp_path)
    assert (running.agent, running.session, running.pid) == ("claude", "s", sleeper.pid)
    life = running.life
    assert (life.state, life.word, life.waiting_for, life.word_ms) == (
        "alive",
        "waiting",
        "permission prompt",
        1_796_000_000_000,
    )


def test_a_process_in_another_namespace_is_no_evidence(tmp_path, sleeper):
    note(tmp_path, sleeper.pid, pidDomain="linux:0:" + os.readlink("/proc/self/ns/pid"))
    assert look(tmp_path)[0].life.state == "alive"
    note(tmp_path, sleeper.pid, pidDomain="linux:0:pid:[1]")
    assert (look(tmp_path)[0].life.state, look(tmp_path)[0].life.why) == (
        "none",
        "it runs in another process namespace",
    )


def test_a_later_process_with_the_same_number_is_another(tmp_path, sleeper):
    note(tmp_path, sleeper.pid, start="1")
    assert look(tmp_path)[0].life.state == "gone"


def test_a_killed_process_is_gone_though_its_file_stays(tmp_path, sleeper):
    note(tmp_path, sleeper.pid, status="busy")
    sleeper.kill()
    deadline = time.monotonic() + 5
    while (state := look(tmp_path)[0].life.state) == "alive" and time.monotonic() < deadline:
        os.sched_yield()
    assert state == "gone"
    sleeper.wait()
    assert look(tmp_path)[0].life.state == "gone"


def test_of_two_processes_of_one_session_the_running_one_counts(tmp_path, sleeper):
    note(tmp_path, sleeper.pid)
    note(tmp_path, 4_000_000, start="1")
    assert [running.life.state for running in look(tmp_path)] == ["alive"]


def test_files_that_are_not_process_files_are_never_opened(tmp_path, sleeper):
    note(tmp_path, sleeper.pid)
    folder = tmp_path / "sessions"
    os.mkfifo(folder / f"{sleeper.pid}.key")
    os.mkfifo(folder / "1.json")
    (folder / "2.json").write_text(json.dumps(process_note(3, "other", "1")))
    (folder / "4.json").write_text("{")
    assert [running.session for running in look(tmp_path)] == ["s"]


def test_the_start_of_the_newest_child_is_read(tmp_path):
    code = (
        "import subprocess, sys; child = subprocess.Popen(['sleep', '60']); print(child.pid, flush=True); "
        "sys.stdin.read(); child.kill()"
    )
    parent = subprocess.Popen([sys.executable, "-c", code], stdin=subprocess.PIPE, stdout=subprocess.PIPE)
    try:
        assert int(parent.stdout.readline())
        note(tmp_path, parent.pid)
        life = look(tmp_path)[0].life
        assert abs(life.newest_child_ms - time.time() * 1000) < 30_000
    finally:
        parent.communicate()


def test_idleness_needs_two_samples(tmp_path, sleeper):
    note(tmp_path, sleeper.pid)
    processes = AgentProcesses({"claude": [tmp_path]})
    begun = read_clock()
    assert processes.look(begun).found[0].life.quiet_since_ms is None
    assert processes.look(Now(begun.wall_ms, begun.steady_s + 1)).found[0].life.quiet_since_ms is None
    later = Now(begun.wall_ms + int(SAMPLE_S * 1000), begun.steady_s + SAMPLE_S)
    assert abs(processes.look(later).found[0].life.quiet_since_ms - begun.wall_ms) <= 1


def used_ticks(pid):
    with open(f"/proc/{pid}/stat") as file:
        return int(file.read().rsplit(")", 1)[1].split()[11])


def test_a_process_that_uses_the_processor_is_not_idle(tmp_path):
    busy = subprocess.Popen([sys.executable, "-c", "print(flush=True)\nwhile True: pass"], stdout=subprocess.PIPE)
    try:
        busy.stdout.readline()
        note(tmp_path, busy.pid)
        processes = AgentProcesses({"claude": [tmp_path]})
        now = read_clock()
        processes.look(now)
        before, deadline = used_ticks(busy.pid), time.monotonic() + 20
        while used_ticks(busy.pid) < before + 40 and time.monotonic() < deadline:
            time.sleep(0.02)
        later = Now(now.wall_ms + int(SAMPLE_S * 1000), now.steady_s + SAMPLE_S)
        assert processes.look(later).found[0].life.quiet_since_ms is None
    finally:
        busy.kill()
        busy.communicate()


def test_a_codex_process_is_recognised_by_its_open_transcript(tmp_path):
    """Codex also reads the transcripts of earlier sessions as it starts; only Linux tells reading from writing."""
    path = Codex("a").write(tmp_path)
    earlier = Codex("b").write(tmp_path if sys.platform == "linux" else tmp_path / "unwatched")
    program = tmp_path / "codex"
    shutil.copy(shutil.which("sleep"), program)
    with path.open("a") as held, (tmp_path / "other").open("w") as other, earlier.open() as read:
        process = subprocess.Popen([str(program), "60"], stdin=read, stdout=held, stderr=other)
    try:
        processes = AgentProcesses({"codex": [tmp_path]})
        deadline = time.monotonic() + 10
        found = []
        while not found and time.monotonic() < deadline:
            now = read_clock()
            found = processes.look(Now(now.wall_ms, time.monotonic() * 100)).found
        assert [(running.pid, running.path, running.life.state) for running in found] == [
            (process.pid, os.path.realpath(path), "alive")
        ]
    finally:
        process.kill()
        process.wait()
    assert processes.look(read_clock()).found == []


@pytest.mark.skipif(not shutil.which("setsid"), reason="setsid is not installed")
@pytest.mark.parametrize("options", [["--no-daemon"], []], ids=["standalone", "served"])
def test_a_standalone_codex_is_known_as_such_while_it_has_no_transcript_open(tmp_path, options):
    """Otherwise it would be given one of the background server's sessions as it starts or ends."""
    Codex("a").write(tmp_path)
    program = shutil.copy("/bin/sh", tmp_path / "codex")
    words = ["setsid", "--ctty", program, "-c", "echo; read line", "resume", *options]
    outer, inner = os.openpty()
    # psutil lists the terminals only once. On macOS the reader asks the kernel instead.
    psutil._psposix.get_terminal_map.cache_clear()
    with subprocess.Popen(words, stdin=inner, stdout=subprocess.PIPE, env={"CODEX_HOME": str(tmp_path)}) as process:
        try:
            process.stdout.readline()
            terminals = AgentProcesses({"codex": [tmp_path]}).look(read_clock()).terminals
        finally:
            os.close(outer)
            os.close(inner)
    assert [one.standalone for one in terminals if one.pid == process.pid] == [bool(options)]


def test_a_missing_folder_has_no_sessions(tmp_path):
    assert look(tmp_path / "missing") == []


@pytest.mark.parametrize("change", ["status", "end", "typing"])
def test_a_resting_session_is_described_again_only_after_a_change(tmp_path, sleeper, table, monkeypatch, change):
    facts, typists = table.facts, set()
    monkeypatch.setattr(table, "facts", lambda pid: (found := facts(pid)) and found._replace(in_terminal=True))
    monkeypatch.setattr(processes_module, "is_typing", typists.__contains__)
    monkeypatch.setattr(processes_module, "is_typed_into", lambda _: bool(typists))
    monkeypatch.setattr(processes_module, "STAMP_S", float("-inf"))
    note(tmp_path, sleeper.pid, status="idle")
    processes = AgentProcesses({"claude": [tmp_path]})

    def life():
        return processes.look(read_clock(), resting={("claude", "s")}).found[0].life

    assert life() is life()
    if change == "status":
        note(tmp_path, sleeper.pid, status="waiting")
        assert life().word == "waiting"
    elif change == "end":
        sleeper.kill()
        sleeper.wait()
        assert life().state == "gone"
    else:
        typists.add(sleeper.pid)
        assert life().typing
        typists.clear()
        assert not life().typing


@pytest.mark.parametrize(("cwd", "count"), [("tasks/ask-a/tmpb", 0), ("tasks/a/tree", 1), ("ask-a/tmpb", 1)])
def test_an_agent_that_the_node_asks_is_no_session(tmp_path, sleeper, cwd, count):
    note(tmp_path, sleeper.pid, cwd=str(tmp_path / cwd))
    assert len(AgentProcesses({"claude": [tmp_path]}, tasks_dir=tmp_path / "tasks").look(read_clock()).found) == count
