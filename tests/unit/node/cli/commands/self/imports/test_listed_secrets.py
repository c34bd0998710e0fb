"""An import lists what it has found without the secrets in it."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from node.cli.commands.self.imports import anthrex, claudectl
from node.cli.commands.self.imports.anthrex_files import Entry, OldLesson
from node.cli.commands.self.imports.plan import Item, rule_item
from tests.support.fakes.dialogue import Dialogue
from tests.support.fakes.dialogue import cli as cli

TOKEN = "ghp_" + "aB3dE6gH9" * 4


@pytest.fixture
def repository(cli: Dialogue, tmp_path: Path) -> anthrex._Repository:
    (tmp_path / "profile.meta.json").write_text(json.dumps({"project": str(tmp_path)}))
    cli.replies["job.profile.show"] = {"project": "shop", "keys": [{"key": "env", "used": None, "default": None}]}
    return anthrex._Repository(cli.console(), tmp_path)


def test_a_secret_variable_of_a_profile_is_stored_but_not_listed(
    cli: Dialogue, repository: anthrex._Repository
) -> None:
    assert "REGION=north" in repository._profile(Entry("env", "env", ("REGION=north",))).command
    item = repository._profile(Entry("env", "env", (f"GH={TOKEN}",)))
    assert ("GH=" in item.text, TOKEN in item.text + item.question, item.command) == (True, False, "")
    item.write()
    assert TOKEN in cli.sent("job.profile.edit")[0]["value"]


def test_a_lesson_loses_its_secret_even_where_it_is_cut(repository: anthrex._Repository) -> None:
    item = repository._lesson(OldLesson("one", f"Push with {TOKEN}", ()), set())
    assert ("Push with" in item.text, TOKEN in item.text, item.note) == (True, False, "")
    filling = ("Push it. " * anthrex.TEXT_BYTES_MAX)[: anthrex.TEXT_BYTES_MAX - 13]
    item = repository._lesson(OldLesson("two", f"{filling} {TOKEN} and wait for the checks", ()), set())
    assert ("Push it." in item.text, TOKEN[:8] in item.text, item.note) == (True, False, "shortened")


def test_a_rule_of_claudectl_is_listed_without_secrets_but_asked_about_whole() -> None:
    line = f"allow command='login {TOKEN}'"
    item = claudectl._without_secrets(
        Item("rule", f"rule {TOKEN}", line, f"was {TOKEN}", command=f"hivemesh rule add {line}")
    )
    assert TOKEN not in item.origin + item.text + item.note
    assert (item.origin[:4], item.text[:5], item.note[:3]) == ("rule", "allow", "was")
    assert (item.command, item.question) == ("hivemesh rule add -", line)


def test_a_notice_is_planned_with_its_url_but_listed_without(cli: Dialogue) -> None:
    line = "when status=needs_you then=webhook:https://hooks.invalid/s3cret"
    item = rule_item(cli.console(), (), "webhook", line)
    assert (item.line, item.text) == (line, "when status=needs_you then=webhook:***")
    assert "s3cret" not in item.command + item.question
