"""Every private name of argparse that the product relies on, by its effect; a new Python may change any of them."""

from __future__ import annotations

import argparse
import ast
import json
import re
import sys

import pytest

from node.cli.commands import COMMANDS, command_parser
from node.cli.commands.self.suggestions import suggest
from tests.installed import check_help
from tests.support.fakes.commands import ROOT, call_here

TESTED = {"_SubParsersAction", "_actions", "_check_value", "_negative_number_matcher", "_parse_optional"}


def test_the_commands_use_no_other_private_name():
    parser = argparse.ArgumentParser()
    private = {
        name
        for holder in (argparse, parser, parser.add_subparsers(), argparse.HelpFormatter(""))
        for name in dir(holder)
        if re.match("_[^_]", name)
    }
    used = set()
    for path in (ROOT / "node").rglob("*.py"):
        if "argparse" in (text := path.read_text()):
            tree = ast.parse(text)
            used |= {item.attr for item in ast.walk(tree) if isinstance(item, ast.Attribute)}
            heirs = [
                item
                for item in ast.walk(tree)
                if isinstance(item, ast.ClassDef) and any("argparse." in ast.unparse(base) for base in item.bases)
            ]
            used |= {item.name for heir in heirs for item in heir.body if isinstance(item, ast.FunctionDef)}
    assert used & private == TESTED


def test_every_command_and_subcommand_has_its_help(monkeypatch):
    monkeypatch.setattr(sys, "argv", [])
    assert check_help() > 2 * len(COMMANDS)


def test_a_text_that_begins_like_the_option_d_stays_a_text():
    """``_parse_optional``."""
    found = command_parser("delegate").parse_args(["mini", "-do it", "-d"])
    assert (found.prompt, found.detach) == ("-do it", True)


def test_the_value_of_a_clusters_option_may_begin_with_dashes():
    """``_negative_number_matcher``."""
    found = command_parser("machine cluster").parse_args(
        ["add", "slurm", "big", "--option", "--exclusive", "--option", "--mem=8G", "--option", "-N1", "--account", "a"]
    )
    assert (found.option, found.account) == (["--exclusive", "--mem=8G", "-N1"], "a")


def test_suggestions_see_subcommands_options_and_their_values(tmp_path):
    """``_SubParsersAction`` and ``_actions``."""

    def after(line: str) -> dict[str, str]:
        return dict(suggest(line.split(" "), {"HIVEMESH_HOME": str(tmp_path)}))

    assert after("hivemesh machine cluster r") == {"remove": "Stop being a cluster's gateway"}
    assert list(after("hivemesh machine cluster add --p")) == ["--partition"]
    assert list(after("hivemesh machine cluster add --partition ")) == []
    assert list(after("hivemesh machine cluster add --partition p ")) == ["slurm"]


@pytest.mark.parametrize(
    ("line", "hint"),
    [
        ("job aprove x", "did you mean approve? hivemesh job approve --help"),
        ("machine key root exprot", "did you mean export? hivemesh machine key root export --help"),
        ("job zzzz", "hivemesh job --help"),
        ("fleet --wach", "did you mean --watch? hivemesh fleet --help"),
        ("fleet -watch", "did you mean --watch? hivemesh fleet --help"),
        ("fleet --jsno", "did you mean --json? hivemesh fleet --help"),
        ("job show x --doc=plan", "did you mean --document? hivemesh job show --help"),
        ("fleet --state needs-you", "did you mean needs_you? hivemesh fleet --help"),
        ("fleet --zzzz", "hivemesh fleet --help"),
    ],
)
def test_a_mistyped_sub_command_option_or_choice_gets_the_nearest_one(line: str, hint: str):
    code, out, _ = call_here("", "--json", *line.split())
    assert (code, json.loads(out)["error"]["hint"]) == (2, hint)
