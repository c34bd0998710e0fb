"""``config``: shows and changes the settings."""

from __future__ import annotations

import argparse
import os
from typing import Any

from mesh.base.errors import Usage
from node.cli.client import call
from node.cli.console import Console, shown
from node.cli.node.offline_change import open_change
from node.cli.table import Column, print_table
from node.config.file import Value, read_keys
from node.config.setting import check_value
from node.config.settings import (
    CHANGES,
    SETTINGS,
    how_to_fix,
    load_settings,
    parse_setting,
    setting_of,
    value_of,
)
from node.control.caller import refuse_agents_here
from node.gate.rules.grammar import masked
from node.home.lock import lock_holder
from node.home.paths import Home

HEADS = (Column("KEY"), Column("VALUE", 0, 12), Column("FROM", 2), Column("ABOUT", 1, 20))
_OF_THE_HOOK = ("rules", "danger")
"""Settings that take effect without a node."""


def register(name: str, parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``config``."""
    inner = parser.add_subparsers(metavar="show|get|set|add|remove|reload", required=True)
    inner.add_parser("show", help="list all settings").set_defaults(act=_show)
    get = inner.add_parser("get", help="show the value of a setting")
    get.add_argument("key", metavar="KEY", help="a setting, such as tasks.slots")
    get.set_defaults(act=_get)
    for how, about in _CHANGES.items():
        change = inner.add_parser(how, help=about)
        change.add_argument("key", metavar="KEY", help="a setting, such as tasks.slots")
        change.add_argument("value", metavar="VALUE", help="the new value; lists with commas, switches as on or off" if how == "set" else "one value")
        change.set_defaults(act=_change, how=how)
    inner.add_parser("reload", help="make the node read config.toml again").set_defaults(act=_reload)


_CHANGES = {
    "set": "change a setting",
    "add": "add one value to a list",
    "remove": "remove one value from a list",
}


def _show(arguments: argparse.Namespace, console: Console) -> int:
    good, bad, warnings = _read_each(console)
    # No settings file can be read below /dev/null; the values of the real one are passed as overrides.
    unwritten = Home(os.devnull, console.home.data_dir, console.home.log_dir, one_folder=console.home.one_folder)
    settings = load_settings(unwritten, console.environ, good)
    rows = [
        {
            "key": one.key,
            "value": None if one.key in bad and one.stops else _masked(one.key, value_of(settings, one.key)),
            "default": one.default,
            "set": one.key in good or one.key in bad,
            "bad": bad.get(one.key),
            "about": one.about,
        }
        for one in SETTINGS
    ]
    for warning in warnings:
        console.warn(f"warning: {shown(warning)}")
    if console.as_json:
        console.json(rows)
        return 0
    cells = [
        (row["key"], None if row["value"] is None else _text(row["value"]), "BAD" if row["bad"] else "set" if row["set"] else "default", row["bad"] or row["about"])
        for row in rows
    ]
    print_table(console, HEADS, cells, empty="")
    console.note(f"file: {shown(console.home.config_file)}")
    return 0


def _read_each(console: Console) -> tuple[dict[str, Value], dict[str, str], list[str]]:
    """Read and check each setting of the file separately, so that an invalid one does not hide the others.

    Returns:
        The valid values, the error of each invalid value, and all warnings.
    """
    good: dict[str, Value] = {}
    bad: dict[str, str] = {}
    warnings: list[str] = []
    for key, raw in read_keys(console.home.config_file).items():
        try:
            one = setting_of(key)
        except Usage as error:
            warnings.append(f"{error.message}; {error.hint}")
            continue
        try:
            good[key] = check_value(one, raw)
        except Usage as error:
            bad[key] = error.message
            warnings.append(f"{error.message}; " + (f"the node cannot start until you fix it: {how_to_fix(key)}" if one.stops else "the default is used"))
    return good, bad, warnings


def _get(arguments: argparse.Namespace, console: Console) -> int:
    setting_of(arguments.key)
    value = _masked(arguments.key, value_of(load_settings(console.home, console.environ), arguments.key))
    if console.as_json:
        console.json({"key": arguments.key, "value": value})
    else:
        console.line(_text(value))
    return 0


def _change(arguments: argparse.Namespace, console: Console) -> int:
    key, value, how = arguments.key, arguments.value, arguments.how
    setting_of(key)
    if lock_holder(console.home) is not None:
        found = call(console.home, "config.set", dict(key=key, value=value, how=how))
    else:
        # Before a home is created: an invalid value must leave nothing behind. A rule may hold commas, and be removed when invalid.
        if key != "rules" or how == "set":
            parse_setting(key, value)
        elif how == "add":
            check_value(setting_of(key), [value])
        refuse_agents_here("config set", console.home)
        with open_change(console) as outcome:
            changed = CHANGES[how](console.home, key, value)
        found = {"key": key, "value": changed, "applied": key in _OF_THE_HOOK and outcome["applied"]}
    assert isinstance(found, dict)
    found["value"] = _masked(key, found["value"])
    if console.as_json:
        console.json(found)
        return 0
    console.line(f"{arguments.key} = {_text(found['value'])}")
    console.note("applied" if found["applied"] else "applies at the next start of the node")
    if key == "brain.url" and found["value"]:
        console.note("to test the model, and to confirm one that is not on this machine: hivemesh gate drill")
    return 0


def _reload(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = call(console.home, "config.reload")
    if console.as_json:
        console.json(found)
    else:
        console.note("applied; `listen`, `advertise`, `discovery`, `api.listen`, `sessions.*_dir`, `sessions.listed_h` and `log.*` apply at the next start")
    return 0


def _masked(key: str, value: Value | None) -> Value | None:
    return [masked(line) for line in value] if key == "rules" and isinstance(value, list) else value


def _text(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return ",".join(shown(one) for one in value)
    return shown(value)
