"""Tests of following a task: exit codes, output and Ctrl-C."""

from __future__ import annotations

import base64
import json
import os
import signal
import subprocess
import time

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st

from node.base.home.paths import find_home
from node.base.operations.protocol import FINAL
from node.cli.commands.run.follow import end, exit_of_task, output_lines, print_event
from node.cli.console import Console
from node.cli.shared.tasks.status_line import NO_FILES
from tests.support.fakes.answers import TASK
from tests.support.fakes.commands import PROGRAM, call_here, call_process, environ_of, interrupt
from tests.support.fakes.daemon import FakeDaemon
from tests.support.fakes.screens import Terminal


@pytest.mark.parametrize(
    ("task", "code"),
    [
        ({"state": "done", "exit_code": 0}, 0),
        ({"state": "failed", "exit_code": 7}, 7),
        ({"state": "failed", "exit_code": 255}, 255),
        ({"state": "failed", "exit_code": 137}, 137),
        ({"state": "failed", "exit_code": -9}, 137),
        ({"state": "failed", "exit_code": 256}, 125),
        ({"state": "failed", "exit_code": None, "reason": "not_found"}, 127),
        ({"state": "failed", "exit_code": None, "reason": "not_executable"}, 126),
        ({"state": "failed", "exit_code": None, "reason": "disk_full"}, 125),
        ({"state": "timed_out", "exit_code": 143}, 124),
        ({"state": "cancelled", "exit_code": 143}, 130),
        ({"state": "refused", "exit_code": None}, 125),
        ({"state": "lost", "exit_code": 3}, 125),
        ({}, 125),
    ],
)
def test_the_exit_code_is_the_contract_s(task, code):
    assert exit_of_task(task) == code


@given(
    st.fixed_dictionaries(
        {
            "state": st.one_of(st.sampled_from(sorted(FINAL)), st.text()),
            "exit_code": st.one_of(st.none(), st.integers(), st.text()),
            "reason": st.one_of(st.none(), st.text()),
        }
    )
)
def test_every_end_has_an_exit_code(task):
    assert 0 <= exit_of_task(task) < 256


@pytest.mark.parametrize(
    ("event", "printed"),
    [
        (
            {"kind": "state", "state": "accepted", "ahead": 2, "waiting": 2},
            "queued behind 2 other tasks on ben, which wait for your answer: hivemesh inbox",
        ),
        (
            {"kind": "state", "state": "accepted", "ahead": 2, "waiting": 1},
            "queued behind 2 other tasks on ben; 1 of them waits for your answer: hivemesh inbox",
        ),
        ({"kind": "state", "state": "accepted", "ahead": 1}, "queued behind 1 other task on ben"),
        (
            {"kind": "question", "id": "a1", "what": "claude asks", "command": "Why?", "in_words": True},
            'claude asks: Why?\n  hivemesh inbox answer a1 "TEXT"',
        ),
        (
            {
                "kind": "question",
                "id": "a1",
                "name": "ben",
                "what": "claude wants to use Bash",
                "command": "",
                "in_words": False,
                "complete": False,
            },
            "claude wants to use Bash\n  hivemesh deny a1; the command is cut here, so only ben itself can allow it",
        ),
        ({"kind": "answered", "allowed": True, "on": "ana", "text": ""}, "  allowed on ana"),
        ({"kind": "answered", "allowed": True, "on": "ana", "text": "SQLite"}, "  answered on ana: SQLite"),
        (
            {"kind": "answered", "allowed": False, "on": "cyd", "text": "use the vendored copy"},
            "  denied on cyd: use the vendored copy",
        ),
        (
            {"kind": "answered", "allowed": False, "on": "", "text": "nobody answered within 30 minutes"},
            "  denied: nobody answered within 30 minutes",
        ),
    ],
)
def test_events_are_printed_as_notes(capfd: pytest.CaptureFixture[str], event, printed):
    print_event(Console(None, {}), event, {"name": "ben"})
    assert capfd.readouterr().err == f"{printed}\n"


def test_untracked_files_that_were_sent_before_are_not_mentioned(capfd: pytest.CaptureFixture[str]):
    print_event(Console(None, {}), {"kind": "untracked", "files": [], "count": 2, "bytes": 12}, {})
    assert capfd.readouterr().err == ""


@given(st.one_of(st.binary(), st.text().map(str.encode)), st.integers(0, 1 << 40))
def test_output_lines_hold_every_byte_at_its_offset(data, offset):
    lines = output_lines("stdout", offset, data)
    got, at = b"", offset
    for line in lines:
        assert line["offset"] == at
        piece = line["data"].encode() if "data" in line else base64.b64decode(line["data_b64"])
        got += piece
        at += len(piece)
    assert got == data
    assert len(lines) <= 2


def test_a_character_cut_at_the_end_leaves_the_text_before_it_text():
    assert output_lines("stderr", 5, "aé".encode()[:2]) == [
        {"stream": "stderr", "offset": 5, "data": "a"},
        {"stream": "stderr", "offset": 6, "data_b64": base64.b64encode(b"\xc3").decode()},
    ]


OUT, ERR = b"out \xff\x00 1\n", b"err\n"


async def seven(call):
    """A run that says something on both streams and exits with 7."""
    await call.event({"kind": "task", "task": TASK})
    await call.event({"kind": "untracked", "files": [{"path": "a\x1b.txt", "bytes": 4}], "count": 3, "bytes": 12})
    await call.event({"kind": "note", "text": "a note"})
    await call.event({"kind": "state", "state": "running"})
    await call.output("stdout", 0, OUT)
    await call.output("stderr", len(OUT), ERR)
    return {**TASK, "state": "failed", "exit_code": 7}


@pytest.mark.parametrize("words", [["run", "mini", "--", "x"], ["logs", "a", "-f"], ["logs", "-f", "a"]])
def test_both_streams_come_apart_and_the_exit_code_is_the_run_s(tmp_path, words):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": seven, "logs": seven}):
        done = subprocess.run(
            [*PROGRAM, *words],
            env=environ_of(tmp_path),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            timeout=10,
            check=False,
        )
    assert done.returncode == 7
    assert done.stdout == OUT
    assert ERR in done.stderr
    assert b"failed on mini with exit code 7" in done.stderr.splitlines()[-1]
    assert b"\x1b" not in done.stderr
    assert b"a\\x1b.txt" in done.stderr
    assert b"a note" in done.stderr


@pytest.mark.parametrize(
    "words", [["run", "mini", "-q", "--", "x"], ["run", "mini", "--apply", "--", "x"], ["logs", "a", "-f"]]
)
def test_missing_output_ends_with_125_and_names_the_command_s_code(tmp_path, words):
    async def cut(call):
        await call.event({"kind": "task", "task": TASK})
        await call.event({"kind": "gap", "from": 5, "to": 9})
        return {**TASK, "state": "done", "exit_code": 0, "tree": "a" * 40, "result": None}

    with FakeDaemon(find_home(str(tmp_path), {}), {"run": cut, "logs": cut}):
        ran = call_process(tmp_path, *words)
    assert ran.code == 125
    assert ran.err.splitlines()[-2:] == [
        "hivemesh: output from byte 5 to 9 was not stored",
        "hivemesh: on mini, the output is incomplete (4B missing); the command's own exit code was 0",
    ]


def test_as_json_each_piece_is_a_line_and_the_last_is_the_task(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": seven}):
        ran = call_process(tmp_path, "run", "mini", "--json", "--", "x")
    lines = [json.loads(line) for line in ran.out.splitlines()]
    assert lines[0] == {"stream": "stdout", "offset": 0, "data_b64": base64.b64encode(OUT).decode()}
    assert lines[1] == {"stream": "stderr", "offset": len(OUT), "data": "err\n"}
    assert lines[2]["exit_code"] == 7
    assert ran.code == 7


async def halves(call):
    """A run whose output is cut within its characters, once by output of the other stream."""
    await call.event({"kind": "task", "task": TASK})
    text = "aé€😀".encode()
    for at, byte in enumerate(text):
        await call.output("stdout", at, bytes([byte]))
    await call.output("stdout", len(text), "é".encode()[:1])
    await call.output("stderr", len(text) + 1, b"x")
    await call.output("stdout", len(text) + 2, "é".encode()[1:] + b"\xe2")
    return {**TASK, "state": "done", "exit_code": 0}


def test_as_json_characters_stay_whole_where_nothing_came_between(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": halves}):
        lines = [
            json.loads(line) for line in call_process(tmp_path, "run", "mini", "--json", "--", "x").out.splitlines()
        ]
    assert [(line["offset"], line.get("data", line.get("data_b64"))) for line in lines[:-1]] == [
        (0, "a"),
        (1, "é"),
        (3, "€"),
        (6, "😀"),
        (10, "ww=="),
        (11, "x"),
        (12, "qQ=="),
        (13, "4g=="),
    ]


def test_logs_without_follow_end_with_0_whatever_the_run_did_and_wait_prints_no_output(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"task": TASK, "logs": seven, "wait": seven}):
        assert call_process(tmp_path, "logs", "a").code == 0
        ran = call_process(tmp_path, "wait", "a")
        assert (ran.code, ran.out) == (7, "")


def test_detached_prints_the_task_at_once(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": {**TASK, "state": "queued", "exit_code": None}}):
        assert call_here(tmp_path, "run", "mini", "--detach", "--", "x") == (0, "aaaabbbbcccc\n", f"{NO_FILES}\n")
        assert json.loads(call_here(tmp_path, "run", "mini", "--detach", "--json", "--", "x").out)["state"] == "queued"


@pytest.mark.parametrize("state", ["refused", "lost", "timed_out", "cancelled"])
def test_an_end_that_is_not_the_command_s_own_is_said_last_on_stderr(tmp_path, state):
    with FakeDaemon(
        find_home(str(tmp_path), {}), {"run": {**TASK, "state": state, "exit_code": None, "reason": "policy"}}
    ):
        ran = call_here(tmp_path, "-q", "run", "mini", "--", "x")
    assert ran.code == {"refused": 125, "lost": 125, "timed_out": 124, "cancelled": 130}[state]
    assert ran.err == f"hivemesh: {'not started' if state == 'refused' else state} on mini: policy\n"


class Running:
    """`hivemesh run` as a process whose run goes on until it is told to cancel."""

    def __init__(self, tmp_path, *words: str) -> None:
        self.process = subprocess.Popen(
            [*PROGRAM, *words],
            env=environ_of(tmp_path),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
            stderr=subprocess.PIPE,
            text=True,
        )
        assert self.process.stdout is not None
        assert self.process.stdout.readline() == "begun\n"

    def interrupt(self) -> None:
        interrupt(self.process)

    def said(self, word: str) -> None:
        assert self.process.stderr is not None
        line = self.process.stderr.readline()
        assert word in line, line

    def end(self) -> tuple[int, str]:
        _, err = self.process.communicate(timeout=10)
        return self.process.returncode, err


async def endless(call):
    await call.event({"kind": "task", "task": TASK})
    await call.output("stdout", 0, b"begun\n")
    word = await call.signals.receive()
    return {**TASK, "state": "cancelled" if word == "cancel" else "lost", "exit_code": None}


async def stubborn(call):
    await call.event({"kind": "task", "task": TASK})
    await call.output("stdout", 0, b"begun\n")
    await trio.sleep_forever()


@pytest.fixture
def hangup_heard():
    """Children hear of a closed terminal also where these tests were started without it, as by ``nohup``."""
    before = signal.signal(signal.SIGHUP, signal.SIG_DFL)
    yield
    signal.signal(signal.SIGHUP, before)


@pytest.fixture
def daemon(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": endless, "logs": stubborn}) as found:
        yield found


def test_two_ctrl_c_cancel(tmp_path, daemon):
    running = Running(tmp_path, "run", "mini", "--", "x")
    running.interrupt()
    running.said("the task continues; to cancel it, press Ctrl-C again within 3 s")
    running.interrupt()
    running.said("cancelling")
    assert running.end()[0] == 130
    assert daemon.cancelled == []


def test_one_ctrl_c_leaves_after_three_seconds_and_the_run_goes_on(tmp_path, daemon):
    running = Running(tmp_path, "run", "mini", "--", "x")
    begun = time.monotonic()
    running.interrupt()
    running.said("the task continues")
    code, err = running.end()
    assert code == 125
    assert time.monotonic() - begun > 2.5
    assert "hivemesh logs aaaabbbbcccc -f" in err


def test_a_third_ctrl_c_waits_no_longer(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": stubborn}):
        running = Running(tmp_path, "run", "mini", "--", "x")
        for word in ("the task continues", "cancelling"):
            running.interrupt()
            running.said(word)
        running.interrupt()
        assert running.end()[0] == 125


def test_leaving_the_logs_takes_one_ctrl_c(tmp_path, daemon):
    running = Running(tmp_path, "logs", "a", "-f")
    running.interrupt()
    code, err = running.end()
    assert code == 125
    assert "the task continues" in err


def test_a_closed_terminal_tells_the_node_nothing(tmp_path, daemon, hangup_heard):
    running = Running(tmp_path, "run", "mini", "--", "x")
    running.process.send_signal(signal.SIGHUP)
    assert running.end()[0] == -signal.SIGHUP
    deadline_s = time.monotonic() + 5
    while daemon.cancelled != ["run"] and time.monotonic() < deadline_s:
        time.sleep(0.01)
    assert daemon.cancelled == ["run"], "the following ends; nothing asked for the run's end"


def test_a_node_that_stops_leaves_the_run_and_its_name(tmp_path):
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": endless}):
        running = Running(tmp_path, "run", "mini", "--", "x")
    running.said("waiting for its restart")
    running.interrupt()
    code, err = running.end()
    assert code == 125
    assert err.splitlines()[-2:] == [
        "hivemesh: this machine's node stopped; task aaaabbbbcccc continues on its machine",
        "  hivemesh up -d, then hivemesh logs aaaabbbbcccc -f",
    ]


def test_a_node_that_comes_back_is_followed_on_where_the_output_stood(tmp_path):
    """Gap-free and without repeats, through a restart of this machine's node."""

    async def first(call):
        await call.event({"kind": "task", "task": TASK})
        await call.output("stdout", 0, b"one\n")
        await trio.sleep_forever()

    async def rest(call):
        assert call.args["since"] == 4
        await call.output("stdout", 4, b"two\n")
        return {**TASK, "state": "failed", "exit_code": 9}

    home = find_home(str(tmp_path), {})
    with FakeDaemon(home, {"run": first}):
        running = subprocess.Popen(
            [*PROGRAM, "run", "mini", "--", "x"],
            env=environ_of(tmp_path),
            stdin=subprocess.DEVNULL,
            stdout=subprocess.PIPE,
        )
        assert running.stdout is not None
        assert running.stdout.readline() == b"one\n"
    with FakeDaemon(home, {"logs": rest}) as again:
        assert running.communicate(timeout=20)[0] == b"two\n"
    assert running.returncode == 9
    notes = {"compare": True, "in_words": True, "once": True}
    assert again.asked == [("logs", {"task": "aaaabbbbcccc", "since": 4, "follow": True, "is_starter": True, **notes})]


def test_a_machine_that_falls_silent_is_named_once_and_again_when_it_is_back(tmp_path):
    async def silent(call):
        await call.event({"kind": "task", "task": TASK})
        await call.event({"kind": "silence", "unheard_s": 12})
        await call.event({"kind": "silence", "unheard_s": 0})
        return TASK

    with FakeDaemon(find_home(str(tmp_path), {}), {"run": silent}):
        err = call_here(tmp_path, "run", "mini", "--no-tree", "--", "x").err
    assert err.splitlines() == ["mini is not reachable; the task may still be running there", "mini is reachable again"]


def test_outside_a_repository_it_is_said_that_no_files_went_along(tmp_path):
    said = (
        "the task runs in an empty directory, because yours is not in a git repository; "
        "to send your files, add `--with .`"
    )
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": TASK}):
        assert call_here(tmp_path, "run", "mini", "--", "x").err.splitlines() == [said]
        assert call_here(tmp_path, "run", "mini", "--no-tree", "--", "x").err == ""
    with FakeDaemon(find_home(str(tmp_path), {}), {"run": {**TASK, "tree": "t1"}}):
        assert call_here(tmp_path, "run", "mini", "--", "x").err == ""


def test_a_lost_task_names_the_command_that_runs_it_again(tmp_path):
    with FakeDaemon(
        find_home(str(tmp_path), {}), {"run": {**TASK, "state": "lost", "detail": "that machine was restarted"}}
    ):
        lines = call_here(tmp_path, "run", "mini", "--no-tree", "--", "x").err.splitlines()
    assert lines == [
        f"to run it again: hivemesh task retry {TASK['task'][:12]}",
        "hivemesh: lost on mini: that machine was restarted",
    ]


def test_on_a_terminal_the_newest_task_is_the_default(tmp_path):
    worked = {**TASK, "task": "ddddeeeeffff", "side": "worked"}
    with FakeDaemon(
        find_home(str(tmp_path), {}), {"tasks": [worked, TASK], "task": TASK, "logs": TASK, "wait": TASK}
    ) as daemon:
        for command in (["logs"], ["wait"], ["task", "show"]):
            with Terminal([*PROGRAM, *command], environ_of(tmp_path)) as terminal:
                assert terminal.end() == 0
                assert f"task {TASK['task'][:12]} on mini: " in terminal.text
            assert daemon.asked[-1][1]["task"] == TASK["task"]
            ran = call_here(tmp_path, *command)
            assert ran.code in (2, 125), "a script states the id"
            assert "the id of a task is missing" in ran.err


def test_a_run_that_waits_for_a_yes_says_where_it_can_be_given(tmp_path):
    async def asking(call):
        await call.event({"kind": "task", "task": TASK})
        await call.event({"kind": "state", "state": "asking"})
        return TASK

    with FakeDaemon(find_home(str(tmp_path), {}), {"run": asking}):
        err = call_here("/elsewhere", "--home", str(tmp_path), "run", "mini", "--", "x").err
    assert "waiting for approval on mini; a machine cannot approve its own task. To answer, on mini or" in err
    assert "there: hivemesh inbox" in err, "not with the home of this machine"


def test_a_reader_that_left_is_no_traceback_and_125(tmp_path, daemon):
    async def flood(call):
        for at in range(1000):
            await call.output("stdout", at * 65536, b"x" * 65536)
        return TASK

    with FakeDaemon(find_home(str(tmp_path / "other"), {}), {"run": flood}):
        reading, writing = os.pipe()
        process = subprocess.Popen(
            [*PROGRAM, "run", "mini", "--", "x"],
            env=environ_of(tmp_path / "other"),
            stdout=writing,
            stderr=subprocess.PIPE,
            text=True,
        )
        os.close(writing)
        os.read(reading, 100)
        os.close(reading)
        _, err = process.communicate(timeout=10)
    assert process.returncode == 125
    assert err == ""


@pytest.mark.parametrize("applied_in", [None, "/shop"])
def test_a_turn_without_changes_leads_to_the_earlier_ones(capfd: pytest.CaptureFixture[str], applied_in: str | None):
    task = {"task": "a1", "state": "done", "exit_code": 0, "agent": "claude", "result": {"files_changed": 0}}
    end(task | {"has_earlier_changes": True, "applied_in": applied_in}, Console(None, {}))
    commands = "" if applied_in else "  hivemesh diff a1\n  hivemesh apply a1\n"
    assert capfd.readouterr().err == f"the agent changed no files in this turn\n{commands}"
