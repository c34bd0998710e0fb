"""``config``: shows and changes the settings."""

from __future__ import annotations

import argparse
import sys
import time
from typing import Any

from mesh.base.errors import MeshError, Usage
from node.base import replies
from node.base.config.live import LIVE_KEYS
from node.base.config.lost_settings import lost_warnings
from node.base.config.setting import check_value, read_typed
from node.base.config.settings import CHANGES, parse_setting, setting_of, unset_setting, value_of
from node.base.config.settings_form import read_form, save_form, without_secrets
from node.base.operations.caller import refuse_agents_here
from node.base.storage.disk_budget import NEVER, total_bytes
from node.cli.console import Console, shown, size
from node.cli.shared.node.offline_change import open_change
from node.cli.table import Column, print_table
from node.tasks.space.limits import LIMIT_KEYS, SpaceLimits

HEADS = (Column("KEY"), Column("VALUE", 0, 12), Column("FROM", 2), Column("ABOUT", 1, 20))
_MEASURE_S = 600.0
_EXIT_CODES = {None: 0, "usage": 2, "away": 4, "silent": 4}
"""By the reason in another machine's row; any other reason is a refusal."""
_OF_THE_HOOK = ("rules", "danger")
"""Settings that take effect without a node."""
_READ_AT_USE = ("tui.", "bell.", "models.", "query.")
"""Groups of settings that are read from the file when they are needed, whatever the node has."""


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of ``config``."""
    inner = parser.add_subparsers(required=True)
    inner.add_parser("list").set_defaults(act=_list)
    get = inner.add_parser("get")
    get.add_argument("key", metavar="KEY", help="a setting, such as tasks.slots")
    _add_machines(get, "get", _get)
    for how in ("set", "add", "remove"):
        change = inner.add_parser(how)
        change.add_argument("key", metavar="KEY", help="a setting, such as tasks.slots")
        change.add_argument(
            "value",
            metavar="VALUE",
            help="the new value; lists with commas, switches as on or off" if how == "set" else "one value",
        )
        if how == "set":
            change.add_argument(
                "--if-hash",
                metavar="HASH",
                help="only if the file is unchanged since `config list --json` gave this file_hash",
            )
        _add_machines(change, how, _change)
    unset = inner.add_parser("unset")
    unset.add_argument("key", metavar="KEY", help="a setting, such as tasks.slots")
    _add_machines(unset, "unset", _unset)
    inner.add_parser("reload").set_defaults(act=_reload)
    token = inner.add_parser("claude-token")
    token.add_argument("--remove", action="store_true", help="delete the stored token")
    token.set_defaults(act=_agent_token)


def _add_machines(parser: argparse.ArgumentParser, how: str, here: Any) -> None:
    parser.add_argument("--machine", action="append", default=[], help="on these machines, separated by commas")
    parser.add_argument("--all", action="store_true", help="on all your other workers")
    parser.set_defaults(act=_on_machines, here=here, how=how, value="", if_hash=None)


def _on_machines(arguments: argparse.Namespace, console: Console) -> Any:
    """Send the command to the chosen machines."""
    if not (arguments.machine or arguments.all):
        return arguments.here(arguments, console)
    if arguments.if_hash or (arguments.machine and arguments.all):
        raise Usage("give only one of --machine, --all and --if-hash")
    order = dict(how=arguments.how, key=arguments.key, value=arguments.value, machines=arguments.machine)
    rows = console.call(replies.CONFIG_REMOTE, order, timeout_s=None)
    console.show(rows, _print_machines)
    return max(_EXIT_CODES.get(row["reason"], 5) for row in rows)


def _print_machines(console: Console, rows: list[replies.RemoteSetting]) -> None:
    for row in rows:
        line = shown(f"{row['name']}: {row['text']}")
        if row["reason"]:
            console.warn(line)
        else:
            console.line(line)


def _list(arguments: argparse.Namespace, console: Console) -> int:
    found, warnings, _ = read_form(console.home, console.environ)
    rows: list[dict[str, Any]] = [row | {"value": without_secrets(row["key"], row["value"])} for row in found]
    console.warn_each(warnings)
    return console.show(rows, _print_settings)


def _print_settings(console: Console, rows: list[dict[str, Any]]) -> None:
    cells = [
        (
            row["key"],
            None if row["value"] is None else _text(row["value"]),
            "BAD" if row["bad"] else "set" if row["set"] else "default",
            row["bad"] or row["about"],
        )
        for row in rows
    ]
    print_table(console, HEADS, cells)
    console.note(f"file: {shown(console.home.config_file)}")


def _get(arguments: argparse.Namespace, console: Console) -> int:
    setting_of(arguments.key)
    value = without_secrets(arguments.key, value_of(console.read_settings(), arguments.key))
    console.show_line({"key": arguments.key, "value": value}, _text(value))
    console.flush()
    if not arguments.key.startswith(_READ_AT_USE):
        _note_value_in_effect(console, arguments.key, value)
    return 0


def _note_value_in_effect(console: Console, key: str, value: object) -> None:
    try:
        found: Any = console.call("config.get", {"key": key})
    except MeshError:  # No node runs.
        return
    if found["value"] == value:
        return
    if found["overridden"]:
        why = "an option of `up` set it for this run"
    else:
        why = "to apply the file: " + (
            "hivemesh config reload" if key in LIVE_KEYS else "hivemesh down && hivemesh up -d"
        )
    console.note(f"in effect: {_text(found['value']) or 'nothing'}; {why}")


def _unset(arguments: argparse.Namespace, console: Console) -> int:
    key = setting_of(arguments.key).key
    if key in ("rules", "policy"):
        console.confirm_deletion(f"Delete all lines of the setting {key}?")
    if key in LIMIT_KEYS:
        _confirm_limit(console, key, setting_of(key).default)
    if console.has_node():
        found = console.call("config.unset", {"key": key})
    else:
        refuse_agents_here("config unset", console.home)
        with open_change(console) as outcome:
            default = unset_setting(console.home, key)
        found = {"key": key, "value": default, "applied": key in _OF_THE_HOOK and outcome["applied"]}
    return console.show(found, _print_changed, arguments, key)


def _change(arguments: argparse.Namespace, console: Console) -> int:
    key, value, how = arguments.key, arguments.value, arguments.how
    changes, file_hash = {key: read_typed(setting_of(key), value)}, arguments.if_hash
    if key in LIMIT_KEYS and how == "set":
        _confirm_limit(console, key, parse_setting(key, value))
    if console.has_node():
        args = dict(key=key, value=value, how=how) if file_hash is None else dict(changes=changes, file_hash=file_hash)
        found = console.call("config.set", args, on_event=console.show_event)
        found = found[0] if isinstance(found, list) else found
    else:
        # Before a home is created: an invalid value must leave nothing behind. A rule may hold commas, and be removed
        # when invalid.
        if key != "rules" or how == "set":
            parse_setting(key, value)
        elif how == "add":
            check_value(setting_of(key), [value])
        refuse_agents_here("config set", console.home)
        with open_change(console) as outcome:
            changed = (
                CHANGES[how](console.home, key, value)
                if file_hash is None
                else save_form(console.home, changes, file_hash)[key]
            )
        found = {"key": key, "value": changed, "applied": key in _OF_THE_HOOK and outcome["applied"]}
    assert isinstance(found, dict)
    found["value"] = without_secrets(key, found["value"])
    return console.show(found, _print_changed, arguments, key)


def _confirm_limit(console: Console, key: str, value: Any) -> None:
    """Get a confirmation before a new limit deletes only copies."""
    if console.yes:
        return
    try:
        losses = console.call(replies.CONFIG_SET_LOSSES, {"key": key, "value": value}, timeout_s=_MEASURE_S)
    except MeshError:  # No node runs.
        from node.undo.stored_items import list_stored

        limits = SpaceLimits(NEVER, NEVER, NEVER, NEVER, NEVER).with_setting(key, value)
        items = limits.losses(list_stored(console.home.undo_dir), time.time_ns() // 1_000_000)
        losses = {"count": len(items), "bytes": total_bytes(items)}
    if losses["count"]:
        copies = "1 copy" if losses["count"] == 1 else f"{losses['count']} copies"
        console.confirm(
            f"A limit of {size(value)}B deletes {copies} ({size(losses['bytes'])}B) that may exist nowhere else, "
            "now or within a day. Set it?",
            "nothing was deleted",
        )


def _print_changed(console: Console, found: Any, arguments: argparse.Namespace, key: str) -> None:
    console.line(f"{arguments.key} = {_text(found['value'])}")
    console.note("applied" if found["applied"] else "applies at the next start of the node")
    if key == "rules":
        console.note("these apply only to this machine; for all: hivemesh rule add --everywhere LINE")
    if key == "tasks.sandbox_read" and found["value"] and sys.platform != "darwin":
        console.note("tasks can also use any socket there, with all the rights of its service")
    if key == "brain.url" and found["value"]:
        console.note("to test the model, and to confirm one that is not on this machine: hivemesh rule drill")


def _reload(arguments: argparse.Namespace, console: Console) -> int:
    found: Any = console.call("config.reload")
    console.warn_each(lost_warnings(console.home))
    return console.show(
        found,
        lambda *_: console.note(
            "applied; `listen`, `advertise`, `discovery`, `api.listen`, `sessions.*_dir`, "
            "`sessions.listed_h` and `log.*` apply at the next start"
        ),
    )


def _agent_token(arguments: argparse.Namespace, console: Console) -> int:
    from node.cli.commands.config.agent_token import change_token

    return change_token(console, remove=arguments.remove)


def _text(value: object) -> str:
    if isinstance(value, bool):
        return "true" if value else "false"
    if isinstance(value, list):
        return ",".join(shown(one) for one in value)
    return shown(value)
