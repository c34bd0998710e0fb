"""Commands that change the home themselves while no node runs, and who may run them."""

from __future__ import annotations

import json
import os
from contextlib import ExitStack
from pathlib import Path
from types import SimpleNamespace

import pytest

from node.base.home import preflight
from node.base.home.paths import find_home
from node.cli.commands import up
from node.cli.commands.rule import command as rule_command
from node.cli.console import Console
from node.cli.shared.node import daemonize
from node.machines.upkeep import purge
from tests.support.fakes.command_user import Reached, User
from tests.support.fakes.recorded_calls import Project, being_written
from tests.support.fakes.trees import git

TOKEN = "sk-ant-oat01-" + "a" * 90
NOTICE = "when status=needs_you then=webhook:https://hooks.invalid/s3cret"


@pytest.fixture
def user(tmp_path, monkeypatch) -> User:
    return User(tmp_path, monkeypatch, has_node=False)


def settings(user: User) -> str:
    return user.home.config_file.read_text()


@pytest.mark.parametrize(
    "line",
    [
        "config set runs mine",
        "config unset rules",
        "config claude-token --remove",
        "rule add 'allow command=ls'",
        "rule add --everywhere 'deny command=ls'",
        "rule remove 1",
        "rule mode auto",
        "rule import none.toml",
        "doctor --accept-loss",
        "undo abcd",
    ],
)
def test_an_agent_changes_no_protection(user: User, line: str):
    user.home.config_file.write_text(before := 'rules = ["deny command=ship"]\n')
    Path(user.home.agent_token_file).write_text(TOKEN)
    user.is_agent = True
    assert user.run(line).reason == "agent_caller"
    assert settings(user) == before
    assert Path(user.home.agent_token_file).read_text() == TOKEN


def test_an_agent_adds_a_denial_but_applies_no_edit_of_the_file_with_it(user: User):
    assert user.run("config set rules 'deny command=ship'").error is None
    user.is_agent = True
    user.run("rule add --json 'deny command=drop'")
    assert "drop" in settings(user)
    user.home.config_file.write_text("rules = []\n")
    assert user.run("rule add --json 'deny command=push'").error
    assert settings(user) == "rules = []\n"


def test_an_agent_ends_no_remembered_rule_of_a_repository(user: User, monkeypatch):
    row = {"number": 1, "origin": "remembered", "rule": "deny command=ship"}
    monkeypatch.setattr("node.cli.commands.rule.command._rows", lambda _: [row])
    user.is_agent = True
    assert user.run("rule remove 1").reason == "agent_caller"


@pytest.fixture
def starts(monkeypatch) -> list[str]:
    """Keeps ``up`` from starting a node, and lists the token that each one would have found."""
    tokens = []

    def start(console, *_: object) -> None:
        file = console.home.chosen_token_file
        tokens.append(file.read_text().strip() if file.exists() else "")
        raise Reached

    monkeypatch.setattr(up, "run_in_foreground", start)
    monkeypatch.setattr(up, "offer_service", lambda _: None)
    return tokens


@pytest.mark.parametrize("options", ["--runs mine", "--set managed=on", "--api 0.0.0.0:7000"])
def test_an_agent_starts_no_node_that_permits_more(user: User, starts: list[str], options: str):
    user.is_agent = True
    assert user.run(f"up {options}").reason == "agent_caller"
    assert not starts
    user.run("up")
    user.is_agent = False
    user.run(f"up {options}")
    assert len(starts) == 2


def test_an_agent_starts_no_node_with_other_settings_for_the_same_data(user: User, starts: list[str], monkeypatch):
    user.is_agent = True
    user.environ = {"HOME": str(user.folder)}
    home = find_home(None, user.environ)
    home.identity_dir.mkdir(parents=True)
    monkeypatch.setattr(daemonize, "read_compiled", lambda _: {"protected": [os.path.realpath(home.data_dir)]})
    assert user.run("up").reason == "agent_caller"


def test_a_chosen_token_is_checked_and_lies_in_the_home_only_during_the_start(user: User, starts: list[str]):
    Path("token").write_text("two words")
    assert user.run("up --api-token-file token").error
    Path("token").write_text("0123abcd\n")
    user.run("up --api-token-file token")
    assert starts == ["0123abcd"]
    assert not user.home.chosen_token_file.exists()


def test_the_tasks_of_a_node_that_cannot_start_end_only_after_a_persons_yes(user: User, monkeypatch):
    running = [Path("task")]
    monkeypatch.setattr(preflight, "stopping_file", lambda _: "tasks.db")
    monkeypatch.setattr(purge, "running_tasks", lambda _: running)
    monkeypatch.setattr(purge, "end_running_tasks", lambda _: running.clear())
    user.run("down --terminals", types="n\n")
    user.is_agent = True
    assert user.run("down --terminals --yes").reason == "agent_caller"
    assert running
    user.is_agent = False
    user.run("down --terminals --json --yes")
    assert not running


def test_only_a_token_is_stored_as_one_and_nobody_else_can_read_it(user: User):
    file = Path(user.home.agent_token_file)
    assert user.run("config claude-token", piped=TOKEN).error is None
    assert user.run("config claude-token", piped="my password").error
    assert file.read_text() == f"{TOKEN}\n"
    assert file.stat().st_mode & 0o077 == 0


@pytest.mark.parametrize(
    "line", ["config list --json", "config get rules", "config add rules 'deny command=x'", "rule list", "rule --json"]
)
def test_the_secret_url_of_a_notice_is_not_printed(user: User, line: str):
    user.home.config_file.write_text(f'rules = ["{NOTICE}"]\n')
    ran = user.run(line)
    assert "then=" in ran.out
    assert "s3cret" not in ran.out + ran.err


def test_the_secret_url_of_a_removed_or_mistyped_notice_is_not_repeated(user: User):
    user.home.config_file.write_text(f'rules = ["{NOTICE}"]\n')
    assert "s3cret" not in user.run("rule remove 1").out
    assert "s3cret" not in user.run(f"rule list '{NOTICE}'").error.message


def test_the_secret_url_of_a_remembered_notice_is_neither_printed_nor_journalled(user: User, monkeypatch):
    journal, row = [], {"number": 1, "origin": "remembered", "rule": NOTICE}
    monkeypatch.setattr(rule_command, "_rows", lambda _: [row])
    monkeypatch.setattr(rule_command, "end_rule", lambda *_: None)
    monkeypatch.setattr(rule_command, "write_journal", lambda _, events, **__: journal.extend(events))
    for told in (user.run("rule remove 1 --json").out, str(journal)):
        assert ("then=webhook" in told, "s3cret" in told) == (True, False)


def test_an_agents_user_is_told_to_paste_only_a_line_with_a_secret_url(user: User):
    user.is_agent = True
    assert "paste the line" in user.run(f"rule add '{NOTICE}'").error.hint
    assert "paste the line" not in user.run("rule add 'allow command=ls'").error.hint


def test_the_way_to_take_out_a_useless_notice_does_not_repeat_its_secret_url(user: User, monkeypatch):
    monkeypatch.setattr(rule_command, "find_unmatched", lambda _: SimpleNamespace(why="it is mistyped", instead=[]))
    ran = user.run(f"rule add '{NOTICE}'")
    assert ("rule remove 1" in ran.err, "s3cret" in ran.out + ran.err) == (True, False)


@pytest.mark.parametrize("line", ["rule import old.toml", "self import claudectl old.toml --dry-run"])
def test_an_import_does_not_print_the_secret_url_of_a_webhook(user: User, line: str):
    Path("old.toml").write_text('webhook = "https://hooks.invalid/s3cret"\n')
    ran = user.run(f"{line} --json")
    assert ("then=webhook" in ran.out, "s3cret" in ran.out + ran.err) == (True, False)


def test_a_tested_call_is_printed_without_its_secret(user: User):
    subject = json.loads(user.run(f"rule test Bash 'login {TOKEN}' --json").out)["subject"]
    assert ("login" in subject, TOKEN in subject) == (True, False)


def test_the_first_rules_are_not_written_through_a_link_that_appears_meanwhile(user: User, monkeypatch):
    def plant_then_open(top: str):
        (link := Path(top, rule_command.RULES_FILE)).parent.mkdir(exist_ok=True)
        link.symlink_to(user.folder / "outside")
        return opened_user_folder(top)

    git(user.folder, "init", "-q")
    opened_user_folder = rule_command.opened_user_folder
    monkeypatch.setattr(rule_command, "opened_user_folder", plant_then_open)
    assert "cannot be created" in user.run("rule init").error.message
    assert not (user.folder / "outside").exists()


def test_an_import_switches_on_a_command_only_after_a_typed_yes(user: User):
    Path("old.toml").write_text('[hooks.on_needs_input]\nrun = "./notify.sh"\n')
    user.home.config_file.write_text("")
    for typed in (None, "n\n"):
        assert user.run("rule import old.toml --yes", types=typed).error is None
        assert "notify.sh" not in settings(user)
    user.run("rule import old.toml", types="y\n")
    assert "notify.sh" in settings(user)


def test_an_unclear_removal_lifts_no_limit(user: User):
    user.home.config_file.write_text(
        before := 'rules = ["limit usd=5 per=day then=ask", "limit usd=20 per=week then=ask"]\n'
    )
    assert "2 limits" in user.run("spend limit --remove").error.message
    assert settings(user) == before


def edited_twice(user: User) -> tuple[Path, str]:
    """A file that a call has changed and the person has changed again, and the id of that call."""
    project = Project(user.folder, {"notes.txt": "first\n"})
    project.store = str(user.home.undo_dir)
    file = project.top / "notes.txt"
    with project.call() as id_:
        file.write_text("of the call\n")
    file.write_text("later work\n")
    return file, id_


def test_undo_replaces_later_work_only_on_request(user: User):
    file, id_ = edited_twice(user)
    unasked = user.run(f"undo {id_}")
    assert (unasked.reason, unasked.error.message) == ("needs_yes", "nothing was restored, because of later work")
    user.run(f"undo {id_}", types="y\n")
    user.run(f"undo {id_} --diff --yes")
    user.run(f"undo {id_} --changed")
    assert user.run(f"undo {id_[:3]} --yes").error
    assert file.read_text() == "later work\n"
    user.run(f"undo {id_} --yes")
    assert file.read_text() == "first\n"


def test_undo_leaves_a_file_that_was_opened_while_its_question_waited(user: User, monkeypatch):
    file, id_ = edited_twice(user)
    with ExitStack() as stack:
        monkeypatch.setattr(Console, "read_answer", lambda *_: stack.enter_context(being_written(file)) or "n\n")
        user.run(f"undo {id_}", types="")
    assert file.read_text() == "later work\n"


def test_undo_lists_what_was_lost_since_the_last_call_but_not_what_it_wrote(user: User, monkeypatch):
    project = Project(user.folder, {"notes.txt": "first\n", "plan.txt": "first\n"})
    project.store = str(user.home.undo_dir)
    monkeypatch.chdir(project.top)
    git(project.top, "init", "-q")
    with project.call() as id_:
        (project.top / "notes.txt").write_text("of the call\n")
    assert user.run(f"undo {id_} --yes").error is None
    (project.top / "plan.txt").unlink()
    rows = json.loads(user.run("undo --all --json").out)
    assert [row["destroyed"] for row in rows if row["what"] == "between calls"] == [["plan.txt"]]


def test_an_agent_sees_no_saved_work_of_another_project(user: User, monkeypatch):
    _, id_ = edited_twice(user)
    user.run(f"undo {id_} --yes")  # Saves a copy of the later work.
    assert id_ in user.run("undo --all --json").out
    (user.folder / "other").mkdir()
    monkeypatch.chdir(user.folder / "other")
    user.is_agent = True
    assert user.run("undo --all --json").out == "[]\n"
