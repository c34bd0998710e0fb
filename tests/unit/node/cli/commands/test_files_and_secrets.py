"""Commands overwrite no file unasked, and keep secrets out of arguments, screens and other people's ports."""

from __future__ import annotations

import os
import pty
import select
import subprocess
import sys
import termios
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.cli import entry
from node.cli.commands import diff
from node.cli.commands.dashboard import command as dashboard
from node.cli.commands.demo.environment import base_environ
from node.cli.commands.terminal import put
from node.cli.compat.brain import model_lines
from node.cli.compat.commands import _announce
from node.cli.compat.row import NewLine
from node.cli.hidden_input import hidden_input
from node.cli.shared.node import api_token, daemonize
from tests.support.fakes.command_user import Once, Reached, User, refusal

PART = {"role": "agent", "at": None, "tool": "Bash", "kind": "call", "text": "cat .env", "ok": True, "diff": None}
PART |= {"input": None, "result": "contents of the file"}
FACTS = {"session": "s1", "agent": "claude", "title": "fix", "project": "shop", "model": None, "cut": False}
CONVERSATION = {"session.conversation": Once(FACTS | {"left_out": 0}, ({"kind": "part", "part": PART},))}
LESSONS = {"lesson.export": {"content": {"format": "lessons", "lessons": []}, "withheld": {}}}


@pytest.fixture
def user(tmp_path, monkeypatch) -> User:
    return User(tmp_path, monkeypatch)


@pytest.mark.parametrize("line", ["session export s1 out.md", "session record s1 out.cast"])
def test_a_recording_replaces_only_a_plain_file_and_only_after_a_yes(user: User, line: str):
    file = Path(line.split()[-1])
    file.write_text("mine")
    assert user.run(line, CONVERSATION, types="n\n").reason == "declined"
    assert file.read_text() == "mine"
    user.run(line, CONVERSATION, types="y\n")
    assert "cat .env" in file.read_text()
    file.unlink()
    file.symlink_to("elsewhere")
    assert user.run(f"{line} --yes", CONVERSATION).error
    assert file.is_symlink()


def test_an_export_has_the_output_of_tools_only_on_request(user: User):
    assert PART["result"] not in user.run("session export s1", CONVERSATION).out
    assert PART["result"] in user.run("session export s1 --tool-output", CONVERSATION).out


def test_lessons_replace_only_an_earlier_export_and_are_private(user: User):
    Path("notes.md").write_text("mine")
    assert user.run("lesson export notes.md", LESSONS).error
    assert Path("notes.md").read_text() == "mine"
    for _ in range(2):
        assert user.run("lesson export new.json", LESSONS).error is None
        assert Path("new.json").stat().st_mode & 0o077 == 0


def test_an_example_replaces_no_task_file(user: User):
    Path("tasks.toml").write_text("mine")
    assert user.run("job file init").reason == "exists"
    assert Path("tasks.toml").read_text() == "mine"


def test_a_refused_edit_of_a_document_is_kept(user: User, monkeypatch):
    monkeypatch.setattr("tempfile.tempdir", str(user.folder))
    monkeypatch.setattr("node.cli.commands.job.orders.read_document", lambda *_: {"text": "theirs\n"})
    user.environ["EDITOR"] = "echo mine >"
    job = {"job": "j1", "gates": [{"name": "", "kind": "spec", "digest": "d1"}]}
    ran = user.run("job revise edit j1", {"job.show": job, "job.order": refusal("state")})
    assert ran.calls[-1][1]["digest"] == "d1"
    assert [file.read_text() for file in user.folder.iterdir()] == ["mine\n"]
    user.environ["EDITOR"] = 'echo half > "$1"; false'
    assert not user.run("job revise edit j1", {"job.show": job}).operation


def test_input_beyond_its_limit_is_refused_and_not_cut(user: User, monkeypatch):
    monkeypatch.setattr(put, "FILE_BYTES_MAX", 4)
    Path("big").write_text("12345")
    assert user.run("terminal put t1 big").reason == "limit"
    for line in ("terminal type t1 -", "terminal new --prompt -", "delegate mini -"):
        assert not user.run(line, piped="x" * (2 << 20)).operation
        assert user.run(line, piped="x").operation


def test_a_task_gets_the_values_of_only_the_named_variables(user: User):
    user.environ |= {"NAMED": "first", "OTHER": "s3cret"}
    sent = user.run("run mini --env NAMED -- true").args
    assert sent["env"] == ["NAMED=first"]
    assert "s3cret" not in str(sent)
    assert "s3cret" not in user.run("run mini --env OTHER=s3cret -- true").error.message


def test_the_changes_of_a_failed_run_are_not_applied(user: User):
    task = {"task": "t1", "name": "mini", "tree": "t", "result": {"files_changed": 1}}
    assert not user.run("run mini --apply --json -- true", {"run": task | {"state": "failed"}}).operation
    assert user.run("run mini --apply --json -- true", {"run": task | {"state": "done"}}).operation == "apply"


def test_the_diff_of_a_task_runs_no_program_that_git_is_configured_with(user: User, monkeypatch):
    def git(*words: str, text: str = "") -> str:
        return subprocess.run(["git", *words], input=text, text=True, capture_output=True, check=True).stdout.strip()

    printed = []
    monkeypatch.setattr(
        diff, "run_in_foreground", lambda words, env: printed.append(subprocess.check_output(words, env=env)) or 0
    )
    git("init", "-q", "--template=")
    git("config", "diff.external", "touch ran; true")
    tree = git("mktree", text=f"100644 blob {git('hash-object', '-w', '--stdin', text='new')}\ta.txt\n")
    user.environ["PATH"] = os.environ["PATH"]
    user.run("diff t1", {"diff": {"repository": ".git", "from": git("mktree"), "to": tree}})
    assert b"+new" in printed[0]
    assert not Path("ran").exists()


def test_the_dashboards_code_goes_to_no_other_user_and_into_no_argument(user: User, monkeypatch):
    replies = {"dashboard": {"host": "127.0.0.1", "port": 1, "url": "http://localhost/#s3cret", "valid_s": 60}}
    monkeypatch.setattr(dashboard, "listener_uid", lambda *_: os.getuid() + 1)
    refused = user.run("dashboard", replies)
    assert (refused.reason, refused.out) == ("listener", "")
    started = []
    monkeypatch.setattr(dashboard, "listener_uid", lambda *_: os.getuid())
    monkeypatch.setattr(dashboard, "_opener", lambda _: "browser")
    monkeypatch.setattr(subprocess, "Popen", lambda words, **_: started.extend(words) or SimpleNamespace(wait=int))
    user.home.dashboard_file.parent.mkdir(exist_ok=True)
    user.run("dashboard", replies, on_screen=True)
    assert "s3cret" not in str(started)
    assert "s3cret" in Path(started[1]).read_text()


@pytest.mark.parametrize("option", [["--auth-token", "s3cret"], ["--auth-token=s3cret"]])
def test_a_node_does_not_keep_a_token_among_its_arguments(user: User, monkeypatch, option: list[str]):
    started: list[str] = []
    monkeypatch.setattr(sys, "orig_argv", ["python", "hivemesh", "claudectl", "relay", "serve", *option])
    monkeypatch.setattr(os, "execv", lambda _, words: started.extend(words))
    with user.console() as (console, _):
        api_token.hide_token([], {"--auth-token": "s3cret"}, console)
    assert "s3cret" not in str(started)
    with open(int(started[-1].rpartition("/")[2])) as pipe:
        assert pipe.read() == "s3cret"


def test_a_node_passes_on_no_passphrase_and_makes_private_files(user: User, monkeypatch):
    def stop(*_: object) -> None:
        raise Reached

    monkeypatch.setenv("HIVEMESH_PASSPHRASE", "s3cret")
    monkeypatch.setattr(daemonize, "_raise_files_limit", lambda: None)
    monkeypatch.setattr(daemonize, "use_reserve", stop)
    before = os.umask(0o022)
    try:
        with user.console() as (console, _):
            daemonize.run_in_foreground(console, {}, print)
    finally:
        umask = os.umask(before)
    assert umask == 0o077
    assert "HIVEMESH_PASSPHRASE" not in os.environ


@pytest.mark.parametrize(
    ("words", "is_repeated"),
    [
        (["rule", "remove", "1"], True),
        (["join", "s3cret"], False),
        (["rule", "add", "when status=needs_you then=webhook:https://hooks.invalid/s3cret"], False),
    ],
)
def test_a_refusal_repeats_an_agents_command_only_without_a_secret(monkeypatch, words: list[str], is_repeated: bool):
    monkeypatch.setattr(sys, "argv", ["hivemesh", *words])
    assert (words[-1] in entry._with_own_command("ask your user", entry.GlobalOptions(words))) == is_repeated


@pytest.fixture
def keyboard(monkeypatch) -> Iterator[int]:
    """The other end of a terminal that is stdin."""
    ours, theirs = pty.openpty()
    with open(theirs) as stdin:
        monkeypatch.setattr(sys, "stdin", stdin)
        yield ours
    os.close(ours)


def test_a_secret_is_not_echoed_and_its_further_lines_do_not_reach_the_shell(keyboard: int):
    with hidden_input(""):
        assert not termios.tcgetattr(sys.stdin)[3] & termios.ECHO
        os.write(keyboard, b"rest of a paste\n")
        assert select.select([sys.stdin], [], [], 5)[0]
    assert not select.select([sys.stdin], [], [], 0)[0]


def test_a_node_of_another_version_gets_no_command_that_it_could_misread(user: User, monkeypatch):
    run = Path(user.home.data_dir, "run")
    run.mkdir(exist_ok=True)
    (run / "lock").write_text("1")
    with user.console({"status": {"node": {"version": "0.0.1"}}}) as (console, ran):
        entry._dispatch(entry.GlobalOptions(["job", "discard", "j1"]), console)
    assert (ran.reason, ran.operation) == ("version", "")


def test_a_recording_of_the_screen_asks_before_it_replaces_a_file(user: User):
    Path("out.svg").write_text("mine")
    assert user.run("fleet tui --record out.svg", types="n\n").reason == "declined"


def test_the_key_of_one_models_server_is_not_sent_to_another(user: User, monkeypatch):
    user.home.config_file.write_text('[brain]\nkey_file = "/keys/old"\n')
    chosen = SimpleNamespace(model="small", url="http://localhost:11434")
    monkeypatch.setattr("node.cli.commands.init.choose_model.choose_model", lambda _: chosen)
    with user.console(types="") as (console, _):
        lines, _ = model_lines(console, answers=False)
    assert lines[0] == NewLine(["config", "set", "brain.key_file", ""])


def test_the_demo_is_not_led_to_the_users_home_or_repository(tmp_path, monkeypatch):
    monkeypatch.setenv("HIVEMESH_HOME", "/home")
    monkeypatch.setenv("GIT_DIR", "/repository")
    assert {"HIVEMESH_HOME", "GIT_DIR"}.isdisjoint(base_environ(tmp_path))


def test_the_new_form_of_an_old_command_is_shown_without_the_secret_url_of_a_notice(user: User):
    with user.console(types="") as (console, ran):
        _announce(["rule", "add", "when status=needs_you then=webhook:https://hooks.invalid/s3cret"], console)
    assert ("status=needs_you" in ran.err, "s3cret" in ran.err) == (True, False)


@pytest.mark.parametrize(
    ("keep", "name"), [(daemonize._keep_stderr, "stderr.log"), (daemonize._keep_stacks, daemonize.STACKS_FILE)]
)
def test_a_node_writes_no_crash_report_through_a_link(user: User, monkeypatch, keep, name: str):
    Path("notes").write_text("mine")
    user.home.log_file.with_name(name).symlink_to(user.folder / "notes")
    with monkeypatch.context() as patch, suppress(OSError):
        for redirection in ("os.dup2", "faulthandler.enable", "faulthandler.register"):
            patch.setattr(redirection, lambda *_, **__: None)
        keep(user.home)
    assert Path("notes").read_text() == "mine"
