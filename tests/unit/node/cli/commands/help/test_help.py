"""The help: its tree and examples, the pages, the search, and suggestions for mistyped commands."""

from __future__ import annotations

import json
import re
import shlex
from collections.abc import Iterator
from functools import cache

import pytest

from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.settings import SETTINGS
from node.cli import commands
from node.cli.commands.help import texts
from node.cli.commands.help.markdown import render
from node.cli.commands.help.pages import find_page, list_pages
from node.cli.commands.help.screens import help_text
from node.cli.commands.help.texts import all_texts, arguments_at, children, find_command, load_texts
from node.cli.parser import ArgumentParser, GlobalOptions
from tests.support.fakes.commands import ROOT, call_here


@pytest.fixture(autouse=True)
def parsers_made_once(monkeypatch: pytest.MonkeyPatch) -> None:
    for module in (commands, texts):
        monkeypatch.setattr(module, "command_parser", cache(module.command_parser))


def test_every_command_has_an_example_and_every_example_parses():
    for path, text in load_texts().items():
        lines = [shlex.split(example, comments=True)[1:] for example in text.examples]
        assert any(f"{find_command(line)[0]} ".startswith(f"{path} ") for line in lines), path
        for line in lines:
            given = GlobalOptions(line)
            assert callable(commands.parse_words(given.head, given.tail).act)
            if line[:2] == ["rule", "add"]:
                parse_rule_untrusted(line[2])
            if line[0] == "config" and line[2:]:
                assert line[2] in {one.key for one in SETTINGS}


def test_every_parser_has_its_place_in_the_help():
    def below(parser: ArgumentParser, words: list[str]) -> Iterator[list[str]]:
        yield words
        for name, inner in parser.subcommands().items():
            yield from below(inner, [*words, name])

    lines = [words for name in commands.COMMANDS for words in below(commands.command_parser(name), name.split())]
    assert [words for words in lines if find_command(words)[1]] == []
    assert [path for path in all_texts() if not children(path) and path.split() not in lines] == []
    assert [path for path in all_texts() if " " in path and path.rpartition(" ")[0] not in all_texts()] == []


def test_help_fits_80_columns_and_has_the_words_of_the_manual():
    for path in ("", *load_texts()):
        text = help_text(path, 80)
        assert max(map(len, text.splitlines())) <= 80, path
        assert not re.findall(r"(?i)(?<![\w.|-])(?:node|mesh|hive|gate|peer)s?\b(?!\.\w)", text), path


def test_one_meaning_has_one_option():
    shown = [(path, one.option_strings) for path in load_texts() for one in arguments_at(path)]
    assert [one for one in shown if {"--node", "--status", "--ttl", "--why", "--last"} & {*one[1]}] == []
    assert [one for one in shown if one[1] == ["--detach"]] == []


def test_the_settings_and_pages_that_help_and_messages_name_exist():
    assert {key for text in load_texts().values() for key in text.settings} <= {one.key for one in SETTINGS}
    named = {text.guide for text in load_texts().values() if text.guide}
    for path in (ROOT / "node").rglob("*.py"):
        named.update(re.findall(r"hivemesh help ([a-z/-]+)", path.read_text()))
    assert named - set(list_pages()) == set()


def test_the_top_level_describes_each_of_its_commands(tmp_path):
    listed = re.findall(r"(?m)^  ([a-z]+)  +[A-Z]", call_here(tmp_path, "--help").out)
    assert listed == list(children(""))
    assert {"up", "down", "status", "invite", "join", "undo"} < set(listed)
    assert not {"peers", "hive", "gate", "mcp", "claudectl"} & set(listed)


@pytest.mark.parametrize(
    ("line", "path"),
    [
        ("help job start --file", "job start --file"),
        ("job start tasks.toml --file --help", "job start --file"),
        ("run mini --help -- ls", "run"),
        ("self", "self"),
        ("machine key", "machine key"),
        ("help", ""),
    ],
)
def test_a_line_leads_to_its_help(tmp_path, line, path):
    assert call_here(tmp_path, *line.split()) == (0, help_text(path, 80) + "\n", "")


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("machnie", "did you mean: hivemesh machine"),
        ("uninstall", "did you mean: hivemesh self uninstall"),
        ("machine add", "did you mean invite? hivemesh machine invite --help"),
        ("terminal delete api", "did you mean remove? hivemesh terminal remove --help"),
        ("task cancle a", "did you mean cancel? hivemesh task cancel --help"),
        ("task logs a", "did you mean: hivemesh logs"),
        ("share lsit", "did you mean list? hivemesh share list --help"),
        ("job revise pln --help", "did you mean plan? hivemesh job revise plan --help"),
        ("machine remove mini --kep x", "did you mean --keep? hivemesh machine remove --help"),
        ("help zzzz", "list the pages: hivemesh help pages"),
    ],
)
def test_a_mistyped_command_gets_the_nearest_one(line, hint):
    code, out, _ = call_here("", "--json", *line.split())
    assert (code, json.loads(out)["error"]["hint"].partition("; else ")[0]) == (2, hint)


def test_a_name_outside_the_manual_is_no_page():
    assert find_page("../README") is None


def test_the_usual_terms_lead_to_their_pages():
    found = [find_page(name).stem for name in ("notifications", "memory", "problems", "glossary")]
    assert found == ["screens-and-notices", "memory", "troubleshooting", "glossary"]


@pytest.mark.parametrize(
    ("words", "kind", "name"),
    [
        ("my laptop was stolen", "commands", "machine remove"),
        ("budget", "commands", "spend limit"),
        ("stop an agent", "commands", "stop"),
        ("if-hash", "commands", "config set"),
        ("exit codes", "sections", "commands"),
        ("sandboxes", "settings", "tasks.sandbox"),
        ('"Slurm" AND (partition*', "sections", "slurm"),
    ],
)
def test_words_find_commands_settings_and_sections(tmp_path, words, kind, name):
    found = json.loads(call_here(tmp_path, "--json", "help", *words.split()).out)
    assert name in [one["name"] for one in found[kind][:3]]


@pytest.mark.parametrize(("word", "first"), [("database", "Manual"), ("backup", "Commands")])
def test_the_kind_whose_best_result_names_the_word_comes_first(tmp_path, word, first):
    assert call_here(tmp_path, "help", "how", word).out.startswith(first)


@pytest.mark.parametrize("columns", [40, 80])
def test_only_code_is_wider_than_the_terminal(columns):
    for name, path in list_pages().items():
        if path.parent.name in ("start", "guides"):
            text = path.read_text()
            wide = [line for line in render(text, columns, str).splitlines() if len(line) > columns]
            assert [line for line in wide if line.strip() not in text] == [], name


def test_a_table_that_does_not_fit_becomes_a_list():
    page = "# T\n\n1. See [that](a.md).\n\n| key | use |\n|---|---|\n| `a` | the first of the letters |\n"
    start = "T\n=\n\n1. See that (A.MD).\n\n"
    assert render(page, 40, str.upper) == f"{start}key  use\n---  {'-' * 24}\n`a`  the first of the letters"
    assert render(page, 24, str.upper) == f"{start}`a`\n    use: the first of\n    the letters"


@pytest.mark.parametrize(
    ("words", "said"), [(["help"], "the help has nothing on"), (["rule"], "is not one of its commands")]
)
def test_a_misplaced_address_of_a_notice_is_not_repeated(tmp_path, words: list[str], said: str):
    ran = call_here(tmp_path, *words, "zqx.zqx/s3cret")
    assert (said in ran.err, "***" in ran.err, "s3cret" in ran.err) == (True, True, False)
