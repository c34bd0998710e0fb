"""Remembers the settings that protect this machine, so that an emptied or deleted ``config.toml`` does not end them in
silence.

The defaults apply then, because a person may have moved the file away to get them. The lost settings are kept in a
file, and are warned of until they are back or that file is deleted.
"""

from __future__ import annotations

import json
import os
import shlex
import threading
from collections.abc import Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.errors import MeshError
from node.base.config.file import read_keys, write_text
from node.base.config.gate_rules import masked
from node.base.home.paths import Home
from node.base.storage.checksummed import digest, read_object

PROTECTIVE = (
    "rules",
    "danger",
    "tools",
    "runs",
    "updates",
    "policy",
    "answer_from",
    "listen",
    "discovery",
    "relay",
    "phone.forward",
    "api.listen",
    "tasks.sandbox",
    "tasks.network",
    "terminals.allow",
    "hive.share_categories",
    "hive.exclude_tools",
    "gate.mode",
    *(f"must_ask.{right}" for right in ("runs", "terminals", "updates", "approvals")),
)
"""Settings whose defaults may allow more than the values that a person chose."""
LOST_MAX = 5
"""Files of lost settings; with a further one the oldest is deleted."""
REMEMBERING = threading.RLock()
"""Held while a setting is removed, so that another thread does not take the emptied file for a loss."""


def _lines(value: object) -> list[str]:
    return [str(line) for line in value] if isinstance(value, list) else [] if value is None else [str(value)]


def _protective(keys: Mapping[str, object]) -> dict[str, object]:
    """Select the settings; lines with the URL of a notice are left out, because that is a secret."""
    kept = {**keys, "rules": [line for line in _lines(keys.get("rules")) if masked(line) == line] or None}
    return {key: kept[key] for key in PROTECTIVE if isinstance(kept.get(key), (str, int, list))}


def _toml(keys: Mapping[str, object]) -> str:
    tables: dict[str, str] = {"": ""}
    for key, value in keys.items():
        table, _, name = key.rpartition(".")
        tables[table] = (
            tables.get(table, f"\n[{table}]\n")
            + f"{name} = {json.dumps(value, ensure_ascii=False, indent=2, default=str)}\n"
        )
    return "".join(tables.values())


def _of_hook(home: Home) -> dict[str, object]:
    """Read the rules that the hook has, for a home that an older version has used."""
    compiled = read_object(f"{home.gate_dir}/rules.json") or {}
    if compiled.get("format") != 1:  # The only one that those versions wrote.
        return {}
    rules = (*compiled.get("rules", ()), *compiled.get("limits", ()))
    lines = [rule["text"] for rule in rules if not rule.get("everywhere")]
    return _protective({"rules": lines, "danger": "deny" if compiled.get("danger") == "deny" else None})


def _lost_files(home: Home) -> list[Path]:
    return sorted(Path(home.gate_dir).glob("lost-settings-*.toml"), key=os.path.getmtime)


def remember_settings(home: Home, *, hook_is_older: bool = True, may_be_empty: bool = False) -> None:
    """Note the protective settings of the file, or keep the earlier ones as lost if it has no setting at all.

    It is called before the file is edited and when it is applied. It raises nothing: a node also starts on a full disk.

    Args:
        home: The node's folders.
        hook_is_older: The hook's rules are still those of the last use, and stand in for a note that is missing.
        may_be_empty: A command has just removed a setting, perhaps the last one.
    """
    last_file = Path(home.gate_dir, "last-settings.toml")
    if not last_file.parent.is_dir():
        return
    with REMEMBERING, suppress(MeshError, OSError):
        keys, last = read_keys(home.config_file), None
        with suppress(MeshError):
            last = read_keys(last_file) if last_file.exists() else None
        if not (keys or may_be_empty) and (
            text := _toml(_of_hook(home) if last is None and hook_is_older else last or {})
        ):
            write_text(last_file.with_name(f"lost-settings-{digest(text)[:6]}.toml"), text)
            for path in _lost_files(home)[:-LOST_MAX]:
                path.unlink()
        if (present := _protective(keys)) != last:
            write_text(last_file, _toml(present))


def lost_warnings(home: Home) -> list[str]:
    """Return a warning for each file of lost settings, and delete those whose settings are back."""
    found = []
    with suppress(MeshError, OSError):
        keys = read_keys(home.config_file)
        for path in _lost_files(home):
            lost = {}
            with suppress(MeshError):
                lost = read_keys(path)
            if not lost:
                found.append(
                    f"{home.config_file} was emptied or deleted, and the copy of its settings is damaged too; "
                    f"set them again, then: rm {shlex.quote(str(path))}"
                )
                continue
            count = len(set(_lines(lost.pop("rules", None))) - set(_lines(keys.get("rules"))))
            names = [f"{count} rule{'s' * (count > 1)}"] * bool(count) + [key for key in lost if key not in keys]
            if not names:
                path.unlink()
                continue
            copy, config = shlex.quote(str(path)), shlex.quote(str(home.config_file))
            back = (
                f"copy the lines of {copy} into it, then: hivemesh config reload"
                if keys
                else f"cp {copy} {config} && hivemesh config reload"
            )
            found.append(
                f"{home.config_file} was emptied or deleted, and has lost: {', '.join(names)}; to fix: {back}; "
                f"if that was intended: rm {copy}"
            )
    return found
