"""A command has one behaviour and the same rights in each of its spellings."""

from __future__ import annotations

import json
from functools import cache

import pytest

from node.base.command_names import RELEASED_AS, SUPERSEDED_BY, shown_spelling, spellings
from node.base.home.paths import find_home
from node.cli import commands
from node.cli.parser import GlobalOptions
from tests.fakes.answers import MANY
from tests.fakes.commands import call_here
from tests.fakes.daemon import FakeDaemon
from tests.unit.node.cli.test_released_lines import LINES


def parsed(words: list[str]) -> dict[str, object]:
    return vars(commands.parse_line(GlobalOptions(words))) | dict.fromkeys(
        ("command_line", "subparser", "is_old_spelling")
    )


def test_every_released_line_has_the_same_arguments_in_the_words_of_the_help(monkeypatch):
    monkeypatch.setattr(commands, "command_parser", cache(commands.command_parser))
    lines = [f"{line} {more}".split() for line, one in LINES.items() for more in ("", *one["more"])]
    renamed = [
        line for line in lines if any(f"{' '.join(line)} ".startswith(f"{old} ") for old in RELEASED_AS.values())
    ]
    renamed = [line for line in renamed if " ".join(line[:2]) not in SUPERSEDED_BY]
    assert len(renamed) > 400
    assert [line for line in renamed if parsed(shown_spelling(line)) != parsed(line)] == []


@pytest.mark.parametrize(
    ("line", "field", "value"),
    [
        ("share index --with bob", "subject", "index"),
        ("share --see cost --with=bob remove", "subject", "remove"),
        ("share add --watch 1h", "subject", "add"),
        ("share add index --with bob", "subject", "index"),
        ("share index build --watch", "watch", True),
        ("share", "subject", "list"),
        ("task --state done", "state", "done"),
        ("task", "id", None),
        ("claim add", "words", ["add"]),
        ("claim add --for 1h", "words", ["add"]),
        ("claim add list", "words", ["./list"]),
        ("claim add -- -x", "words", ["-x"]),
        ("job start --file=a.toml", "file", "a.toml"),
        ("job start -- --file", "text", ["--file"]),
    ],
)
def test_a_new_word_stays_the_operand_of_a_complete_released_line(line, field, value):
    assert parsed(line.split())[field] == value


def test_a_file_task_or_item_that_is_named_like_a_sub_command_keeps_its_released_line(tmp_path, monkeypatch):
    def asked(answers: dict[str, object], *words: str) -> tuple[str, dict[str, object]]:
        with FakeDaemon(find_home(str(tmp_path), {}), answers) as daemon:
            call_here(tmp_path, "--json", *words)
        return daemon.asked[-1]

    monkeypatch.chdir(tmp_path)
    assert asked({"claim.take": {}}, "claim", "add", "src")[1]["paths"] == ["src"]
    (tmp_path / "add").touch()
    assert asked({"claim.take": {}}, "claim", "add", "src")[1]["paths"] == ["add", "src"]
    assert asked(MANY, "task", "list") == ("task", {"task": "list", "ignored": "folded"})
    assert asked({"tasks": []}, "task", "list")[0] == "tasks"
    assert asked(MANY, "inbox", "list")[1]["id"] == "list"
    assert asked({"inbox": []}, "inbox", "list")[1]["id"] is None


def test_exit_codes_follow_the_handler(tmp_path):
    assert call_here(tmp_path, "job", "logs", "a", "-f").code == call_here(tmp_path, "logs", "a", "-f").code == 125


def test_the_gate_knows_each_spelling_of_a_command():
    for new, old in (*RELEASED_AS.items(), *((new, old) for old, new in SUPERSEDED_BY.items())):
        assert [*old.split(), "x"] in spellings([*new.split(), "x"]), new
        assert [*new.split(), "x"] in spellings([*old.split(), "x"]), old


@pytest.mark.parametrize(
    ("rule", "line", "verdict"),
    [
        ("deny kill*", "terminal kill api", "deny"),
        ("deny kill*", "--home /h terminal -vq kill api", "deny"),
        ("deny terminal kill*", "kill api", "deny"),
        ("deny hold on*", "fleet hold", "deny"),
        ("deny hold", "session pause api", "deny"),
        ("deny session pause api", "drain --session=api", "deny"),
        ("deny access grant*", "share add shop --outsider", "deny"),
        ("deny fleet", "session list", "deny"),
        ("deny delegate", "claudectl relay delegate box fix", "deny"),
        ("ask job list", "--json --home /h claudectl supervisor status", "ask"),
        ("deny terminal kill", "anthrex kill api", "deny"),
        ("deny claudectl relay", "claudectl bus inbox", "none"),
        ("deny delegate", "help claudectl", "none"),
        ("allow fleet", "anthrex ls", "none"),
        ("deny kill*", "terminal screen api", "none"),
        ("deny share", "query ask shop why", "none"),
        ("allow task *", "task show a", "allow"),
        ("allow task *", "task -q cancel a", "none"),
        ("allow session*", "session pause a", "none"),
        ("allow task cancel *", "task cancel a", "allow"),
    ],
)
def test_a_rule_covers_the_same_commands_in_every_spelling(tmp_path, rule, line, verdict):
    action, _, pattern = rule.partition(" ")
    (tmp_path / "config.toml").write_text(f"""rules = ['{action} command="hivemesh {pattern}"']\n""")
    tested = call_here(tmp_path, "--json", "rule", "test", "Bash", f"hivemesh {line}")
    assert json.loads(tested.out)["verdict"] == verdict


@pytest.mark.parametrize("word", ["session pause", "task cancel"])
def test_two_words_in_quotes_are_no_command_since_no_rule_would_match_them(tmp_path, word):
    assert call_here(tmp_path, word, "api").code == 2
