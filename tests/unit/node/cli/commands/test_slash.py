"""The commands that slash commands run."""

from __future__ import annotations

import argparse
import io
from typing import Any
from unittest.mock import Mock

import pytest

from mesh.base.errors import Usage
from node.cli.commands import slash


def words_of(name: str, text: str, monkeypatch) -> Any:
    monkeypatch.setattr("os.isatty", lambda _: False)
    monkeypatch.setattr("sys.stdin", io.TextIOWrapper(io.BytesIO(text.encode())))
    slash.register(parser := argparse.ArgumentParser())
    arguments = parser.parse_args([name], argparse.Namespace(parse=Mock()))
    arguments.act(arguments, Mock())
    return arguments.parse.call_args.args[0]


def test_the_stats_of_coordination_are_those_of_mail(monkeypatch) -> None:
    assert words_of("stats", "coordination --since 7d", monkeypatch) == ["mail", "stats", "--since", "7d"]


def test_a_list_reaches_no_other_command(monkeypatch) -> None:
    assert words_of("sessions", "release", monkeypatch) == ["fleet", "list", "release"]
    with pytest.raises(Usage):
        words_of("spend", "--yes limit remove 1", monkeypatch)


@pytest.mark.parametrize(("name", "text"), [("sessions", "--watch"), ("sessions", "x" * 1001), ("inbox", "dismiss")])
def test_arguments_that_a_slash_command_does_not_take_are_refused(name: str, text: str, monkeypatch) -> None:
    with pytest.raises(Usage):
        words_of(name, text, monkeypatch)


def test_the_name_of_a_role_is_no_option(monkeypatch) -> None:
    assert words_of("role", "--session x", monkeypatch) == ["mail", "role", "bind", "--", "--session", "x"]
