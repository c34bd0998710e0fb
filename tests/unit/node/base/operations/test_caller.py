"""Caller check: privileged operations are refused to agents that run as the same user."""

from __future__ import annotations

import json
import os
import subprocess
import sys
from pathlib import Path

import pytest
from hypothesis import given
from hypothesis import strategies as st

from mesh.base.errors import Refused
from node.base.home.lock import make_home
from node.base.home.paths import Home, find_home
from node.base.operations.caller import (
    DEPTH_MAX,
    CallerGuard,
    CallingAgent,
    Process,
    ProcessKey,
    agents_behind,
    agents_behind_me,
    judge,
    open_guard,
    read_chain,
    read_makers,
    refuse_agents_here,
)
from tests.support.fakes.operations import OPERATIONS

AGENT = ProcessKey(50, 500)
PRIVILEGED = {name for name, one in OPERATIONS.items() if one.agents == "refused"}


@pytest.fixture
def reads_proc(monkeypatch: pytest.MonkeyPatch) -> None:
    """Let macOS read the processes of :func:`make_proc` too."""
    monkeypatch.setattr("node.base.system.processes.DARWIN", False)


def chain(*marks: str) -> list[Process]:
    """A caller first, its parents behind; `a` bears an agent's mark, `t` a task's, `.` none; the last is pid 1."""
    keys = [ProcessKey(100 - 10 * at, 1000 - at) for at in range(len(marks))]
    return [Process(key, mark in "at", "x" * (mark == "t")) for key, mark in zip(keys, marks, strict=True)] + [
        Process(ProcessKey(1, 1), marked=False)
    ]


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux names a process after the link that started it")
def test_a_process_called_like_an_agent_is_one_even_without_its_variables(tmp_path):
    """`exec env -u CLAUDECODE hivemesh invite` drops the mark, not the agent above."""
    program = tmp_path / "claude"
    program.symlink_to(sys.executable)
    script = (
        "import sys\nfrom node.base.operations.caller import agents_behind, read_chain\nimport os\n"
        "print(sorted(k.pid for k in agents_behind(read_chain(os.getpid()))), os.getppid())"
    )
    outer = (
        f"import subprocess, sys; subprocess.run(['env', '-u', 'CLAUDECODE', {sys.executable!r}, '-c', {script!r}], "
        "check=True)"
    )
    done = subprocess.run(
        [str(program), "-c", outer],
        capture_output=True,
        text=True,
        check=True,
        env={"PYTHONPATH": os.getcwd(), "PATH": os.environ["PATH"]},
    )
    found, parent = done.stdout.rsplit(" ", 1)
    assert int(parent) in json.loads(found)


def test_a_person_was_started_by_no_agent():
    assert agents_behind(chain(".", ".")) == frozenset()
    judge("invite", chain(".", "."), (), frozenset())


def test_the_agent_is_the_parent_of_the_uppermost_marked_process():
    assert agents_behind(chain("a", "a", ".")) == {ProcessKey(80, 998)}
    assert agents_behind(chain(".", "a", ".")) == {ProcessKey(80, 998)}, "a process that cleaned its environment"
    assert agents_behind(chain("a", "a")) == {ProcessKey(90, 999)}, "its parent is gone"


def test_a_known_session_counts_without_any_mark():
    found = chain(".", ".")
    assert agents_behind(found, {found[1].key}) == {found[1].key}
    assert agents_behind(found, {ProcessKey(found[1].key.pid, 7)}) == frozenset(), "another process had that pid"


@pytest.mark.parametrize(
    ("marks", "who"),
    [(("a", "."), "an agent's session"), (("t", "."), "a delegated task"), ((".", "t", "a"), "a delegated task")],
)
def test_agents_and_tasks_are_refused_with_a_reason(marks, who):
    with pytest.raises(Refused, match=who) as refusal:
        judge("answer", chain(*marks), (), frozenset())
    assert refusal.value.reason == "agent_caller"
    assert refusal.value.hint


@pytest.mark.parametrize(
    ("verb", "typed"),
    [
        ("machine.key.rotate", "machine key rotate"),
        ("machine.key.root.apply", "machine key root apply"),
        ("join.open", "join"),
        ("doctor.accept_restore", "doctor --accept-restore"),
    ],
)
@pytest.mark.usefixtures("reads_proc")
def test_a_refusal_names_the_command_as_typed(tmp_path, verb, typed):
    guard = CallerGuard(frozenset(), make_proc(tmp_path, (1, 0, b""), (5, 1, b"CLAUDECODE=1\0")))
    with pytest.raises(Refused) as refusal:
        guard.admit(OPERATIONS[verb], {}, 5, tuple)
    assert refusal.value.message.startswith(f"{typed} was refused")


def test_an_agent_may_do_everything_in_a_home_it_created():
    marks = chain("a", ".")
    judge("invite", marks, (), agents_behind(marks))
    with pytest.raises(Refused):
        judge("invite", marks, (), frozenset({AGENT}))


def test_an_unknown_caller_is_refused_unless_the_platform_hides_processes():
    with pytest.raises(Refused, match="cannot be identified"):
        judge("invite", [], (), frozenset())
    judge("invite", [], (), frozenset(), readable=False)


@given(st.lists(st.sampled_from(["a", "t", "."]), min_size=1, max_size=8), st.integers(0, 7), st.booleans())
def test_a_process_below_a_marked_one_or_a_session_is_never_a_person(marks, at, known):
    found = chain(*marks)
    sessions = {found[min(at, len(marks) - 1)].key} if known else set()
    assert bool(agents_behind(found, sessions)) == (known or any(mark != "." for mark in marks))


def make_proc(folder: Path, *processes: tuple[int, int, bytes]) -> str:
    """A process file system of (pid, parent, environ)."""
    for pid, parent, environ in processes:
        (folder / str(pid)).mkdir(parents=True)
        columns = [b"S", str(parent).encode(), *[b"0"] * 17, str(pid * 10).encode(), *[b"0"] * 20]
        (folder / str(pid) / "stat").write_bytes(f"{pid} (a) b) ( ) ".encode() + b" ".join(columns))
        (folder / str(pid) / "environ").write_bytes(environ)
    (folder / "self").mkdir(parents=True)
    (folder / "self" / "stat").write_text("")
    (folder / "sys/kernel/random").mkdir(parents=True)
    (folder / "sys/kernel/random/boot_id").write_text("boot-1\n")
    return str(folder)


@pytest.mark.usefixtures("reads_proc")
def test_reading_goes_up_to_the_first_process_and_survives_odd_names(tmp_path):
    proc = make_proc(
        tmp_path,
        (1, 0, b""),
        (5, 1, b"A=1\0CLAUDECODE=1\0"),
        (9, 5, b"HIVEMESH_TASK=x\0\xff\xfe=\0"),
        (77, 9, b"XCLAUDECODE=1\0"),
    )
    found = read_chain(77, proc)
    assert [(one.key.pid, one.key.start_ticks, one.marked, one.task) for one in found] == [
        (77, 770, False, ""),
        (9, 90, True, "x"),
        (5, 50, True, ""),
        (1, 10, False, ""),
    ]
    assert read_chain(4, proc) == []
    assert read_chain(0, proc) == []


@pytest.mark.usefixtures("reads_proc")
def test_a_ring_of_parents_ends(tmp_path):
    proc = make_proc(tmp_path, (5, 9, b""), (9, 5, b""))
    assert len(read_chain(5, proc)) == DEPTH_MAX


@pytest.mark.usefixtures("reads_proc")
def test_privileged_operations_are_refused_and_the_others_are_told_the_agent(tmp_path):
    """The answer, the invite, the grants, the settings and what the hive believes."""
    proc = make_proc(tmp_path, (1, 0, b""), (5, 1, b"CLAUDECODE=1\0"))
    guard = CallerGuard(frozenset(), proc)
    for verb in PRIVILEGED:
        with pytest.raises(Refused):
            guard.admit(OPERATIONS[verb], {}, 5, tuple)
        guard.admit(OPERATIONS[verb], {}, 1, tuple)
        with pytest.raises(Refused):
            guard.admit(OPERATIONS[verb], {}, 1, lambda: [ProcessKey(1, 10)])
    for verb in ("fleet", "inbox", "hive.lessons"):
        assert guard.admit(OPERATIONS[verb], {}, 5, tuple) == CallingAgent(ProcessKey(5, 50))
        assert guard.admit(OPERATIONS[verb], {}, 1, tuple) is None
    guard.admit(OPERATIONS["status"], {}, 5, lambda: pytest.fail("asked for nothing"))
    assert {
        "invite",
        "inbox.answer",
        "share.add.outsider",
        "share.remove.outsider",
        "config.set",
        "machine.connect",
        "machine.connect.ssh",
        "machine.connect.remove",
        "pipe",
        "join",
        "lesson.remove",
        "hive.learn",
    } <= PRIVILEGED


@pytest.mark.usefixtures("reads_proc")
def test_agents_submit_work_without_the_options_of_users(tmp_path):
    proc = make_proc(
        tmp_path,
        (1, 0, b""),
        (5, 1, b"CLAUDECODE=1\0"),
        (8, 1, b"HIVEMESH_TASK=abc\0"),
        (9, 8, b"HIVEMESH_TASK=forged\0"),
    )
    guard = CallerGuard(frozenset(), proc)
    for verb, options in ((name, one.person_only) for name, one in OPERATIONS.items() if one.person_only):
        assert guard.admit(OPERATIONS[verb], {"yes_executes": False, "allow": []}, 5, tuple) == CallingAgent(
            ProcessKey(5, 50)
        )
        assert guard.admit(OPERATIONS[verb], {}, 9, tuple) == CallingAgent(ProcessKey(8, 80), "abc"), (
            "a task cannot pose as another one"
        )
        assert guard.admit(OPERATIONS[verb], {}, 77, tuple) == CallingAgent(ProcessKey(0, 0)), (
            "one that has ended counts as an agent"
        )
        command = OPERATIONS[verb].command or verb.replace(".", " ")
        for name, option in options.items():
            assert guard.admit(OPERATIONS[verb], {name: ["x"]}, 1, tuple) is None
            for pid in (5, 9, 77):
                with pytest.raises(Refused, match=f"{command} {option} was refused"):
                    guard.admit(OPERATIONS[verb], {name: ["x"]}, pid, tuple)
    assert (
        CallerGuard(frozenset({ProcessKey(5, 50)}), proc).admit(OPERATIONS["run"], {"yes": True}, 5, tuple) is None
    ), "it created this home"


@pytest.mark.usefixtures("reads_proc")
def test_the_folder_is_the_agents_own_and_none_below_a_shared_server(tmp_path):
    proc = make_proc(tmp_path, (1, 0, b""), (5, 1, b""), (7, 5, b""), (9, 7, b"CODEX_THREAD_ID=t\0"))
    for pid, folder in ((5, "/shop"), (7, "/shop"), (9, "/vault")):
        (tmp_path / f"{pid}/cwd").symlink_to(folder)
    stat = tmp_path / "7/stat"
    stat.write_text(stat.read_text().replace("a) b) ( ", "codex"))
    guard = CallerGuard(frozenset(), proc)
    assert guard.admit(OPERATIONS["fleet"], {}, 9, tuple) == CallingAgent(
        ProcessKey(7, 70), folder="/shop", session="t"
    )
    (tmp_path / "7/cmdline").write_bytes(b"codex\0app-server\0")
    assert guard.admit(OPERATIONS["fleet"], {}, 9, tuple) == CallingAgent(ProcessKey(7, 70), server=7, session="t")


@pytest.mark.usefixtures("reads_proc")
def test_a_home_remembers_which_agent_made_it_until_the_machine_starts_anew(tmp_path):
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    proc = make_proc(tmp_path / "proc")
    mine = frozenset({AGENT})
    assert open_guard(home, mine, fresh=True, proc=proc).own_agents == mine
    assert open_guard(home, mine, fresh=False, proc=proc).own_agents == mine, "a later start below the same agent"
    assert open_guard(home, frozenset({ProcessKey(50, 501)}), fresh=False, proc=proc).own_agents == frozenset()
    (tmp_path / "proc/sys/kernel/random/boot_id").write_text("boot-2\n")
    assert read_makers(home, proc) == frozenset()


def test_a_home_created_by_a_person_belongs_to_no_agent(tmp_path):
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    proc = make_proc(tmp_path / "proc")
    assert open_guard(home, frozenset(), fresh=True, proc=proc).own_agents == frozenset()
    assert open_guard(home, frozenset({AGENT}), fresh=False, proc=proc).own_agents == frozenset()


@pytest.mark.parametrize("text", ["", "{}", "[]", "[1, 2]", '["boot-1", [1]]', '["boot-1", ["a", "b"]]', "\x00"])
def test_an_invalid_makers_file_names_nobody(tmp_path, text):
    home = find_home(str(tmp_path / "h"), {})
    make_home(home)
    (home.run_dir / "makers").write_text(text)
    assert read_makers(home, make_proc(tmp_path / "proc")) == frozenset()


SHELL = "import os, sys; from node.base.operations.caller import agents_behind_me; print(len(agents_behind_me()))"


@pytest.mark.skipif(sys.platform != "linux", reason="marks are read from /proc")
@pytest.mark.skipif(bool(agents_behind_me()), reason="these tests run below an agent themselves")
@pytest.mark.parametrize(
    ("before", "after", "count"),
    [
        ({}, [], "0"),
        ({"CLAUDECODE": "1"}, [], "1"),
        ({"HIVEMESH_TASK": "t"}, ["env", "-u", "HIVEMESH_TASK"], "0"),
        ({"HIVEMESH_TASK": "t"}, ["sh", "-c", 'env -u HIVEMESH_TASK "$@"; :', "sh"], "1"),
        ({"CLAUDECODE": "1"}, ["setsid", "--wait"], "1"),
    ],
)
def test_real_processes_below_an_agent_are_recognised(before, after, count):
    """From a tool call, from a child in a session of its own, and with the mark cleaned away below one that has it."""
    environ = {key: value for key, value in os.environ.items() if key != "HIVEMESH_TASK"} | before
    done = subprocess.run(
        [*after, sys.executable, "-c", SHELL], env=environ, capture_output=True, text=True, check=True
    )
    assert done.stdout.strip() == count


@pytest.mark.parametrize(
    ("variable", "is_agent"),
    [
        (b"COPILOT_CLI=1", True),
        (b"PI_CODING_AGENT=true", True),
        (b"CURSOR_AGENT=1", True),
        (b"QWEN_CODE=1", True),
        (b"PI_CODING_AGENT_DIR=/home/ana/pi", False),
        (b"COPILOT_MODEL=any", False),
        (b"CURSOR_TRACE_ID=1", False),
    ],
)
@pytest.mark.usefixtures("reads_proc")
def test_an_agents_own_variable_marks_it_and_one_in_a_persons_shell_does_not(tmp_path, variable, is_agent):
    proc = make_proc(tmp_path, (1, 0, b""), (os.getpid(), 1, variable + b"\0"))
    assert bool(agents_behind_me(proc)) == is_agent


@pytest.mark.usefixtures("reads_proc")
def test_without_a_node_a_home_belongs_to_whoever_changes_it_first(tmp_path):
    agents, persons, older = (find_home(str(tmp_path / name), {}) for name in "abc")
    agent = make_proc(tmp_path / "agent", (1, 0, b""), (os.getpid(), 1, b"CLAUDECODE=1\0"))
    person = make_proc(tmp_path / "person", (1, 0, b""), (os.getpid(), 1, b""))
    for home, proc in ((agents, agent), (agents, person), (agents, agent), (persons, person)):
        refuse_agents_here("rules remove", home, proc)
    older.identity_dir.mkdir(parents=True)
    for home in (persons, older):
        with pytest.raises(Refused):
            refuse_agents_here("rules remove", home, agent)
    assert open_guard(persons, agents_behind_me(agent), fresh=True, proc=agent).own_agents == frozenset()


def test_an_agents_program_counts_without_any_mark():
    assert agents_behind([Process(ProcessKey(60, 600), False), Process(AGENT, False, agent=True)]) == {AGENT}


@pytest.mark.usefixtures("reads_proc")
def test_an_agent_that_starts_an_existing_home_is_not_its_maker(tmp_path):
    home, proc = find_home(str(tmp_path / "h"), {}), make_proc(tmp_path / "proc")
    make_home(home)
    assert open_guard(home, frozenset({AGENT}), fresh=False, proc=proc).own_agents == frozenset()


@pytest.mark.usefixtures("reads_proc")
def test_a_new_home_with_the_persons_settings_is_not_the_agents_own(tmp_path, monkeypatch):
    monkeypatch.setenv("HOME", str(tmp_path))
    proc = make_proc(tmp_path / "proc", (os.getpid(), 0, b"CLAUDECODE=1\0"))
    usual = find_home(None, {})
    usual.identity_dir.mkdir(parents=True)
    home = Home(usual.config_dir, str(tmp_path / "data"), str(tmp_path / "log"), one_folder=False)
    with pytest.raises(Refused):
        refuse_agents_here("config set", home, proc)
    make_home(home)
    assert open_guard(home, frozenset({AGENT}), fresh=True, proc=proc).own_agents == frozenset()
