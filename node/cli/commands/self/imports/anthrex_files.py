"""The formats of anthrex's files, and their conversion into settings, keys of a profile and lessons."""

from __future__ import annotations

import hashlib
import json
import os
import re
import stat
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Any, NamedTuple

from mesh.base.errors import Usage
from node.base.agents.roles import ROLES, check_field, flat_keys, role_of, split_key
from node.base.config.settings import parse_setting, setting_of
from node.cli.commands.terminal.prefix_key import parse_prefix
from node.jobs.plan.document import DOCUMENT_BYTES_MAX, read_document_untrusted
from node.jobs.plan.profile_keys import check_value, key_of

FILE_BYTES_MAX = 64 << 20
"""Size of a file; a larger one is skipped."""
LESSONS_MAX = 1000
"""Lessons that are taken of one repository, the approved ones first."""
LINES_MAX = 100_000
"""Lines of a ``lessons.jsonl``, and lessons in them; a file with more is skipped."""
_TEXT_CHARS_MAX = 8000
_SETTINGS = {
    "prefix": "terminals.prefix",
    "default_runtime": "terminals.agent",
    "scrollback_lines": "terminals.scrollback",
    "accent": "tui.accent",
    **{f"runtimes.{agent}.command": f"agents.{agent}" for agent in ("claude", "codex")},
    "ui.sidebar_width": "tui.list_width",
    "ui.tree_keep_finished_secs": "tui.keep_finished_s",
    **{key: key for key in ("bell.attention", "bell.done", "git.enabled")},
    "git.poll_secs": "git.poll_s",
    "delivery.poll_secs": "forge.poll_s",
    **{f"delivery.{key}": f"forge.{key}" for key in ("ci_fix_max", "review_fix_max")},
    "orchestrator.max_writers": "jobs.parallel",
    "orchestrator.design.default": "jobs.design",
    "orchestrator.design.docs_dir": "jobs.docs_dir",
    "orchestrator.handoff_at_percent": "jobs.handoff_pct",
    "orchestrator.handoff_at_tokens": "jobs.handoff_tokens",
    **{
        f"orchestrator.brakes.{key}": f"limits.{key}"
        for key in ("quota_brake", "quota_pause_5h_percent", "quota_pause_7d_percent")
    },
    "orchestrator.brakes.quota_fresh_secs": "limits.quota_fresh_s",
    "lessons.enabled": "hive.lessons",
    "lessons.distill": "hive.distil",
    "lessons.max_items": "hive.max_prompt_units",
}
_DESIGNS = {"full": "large", "off": "auto"}
"""There `full` spares a small goal, and `off` still has a planner and a gate."""
_WHY_NOT = {
    r"theme\..*": "the screen uses your terminal's colours, as many as COLORTERM says",
    r"orchestrator\.worker_sandbox": "each machine decides that by tasks.sandbox",
    r"orchestrator\.max_readers|testing\.test_slots": "reviews and checks take the slots of your machines, tasks.slots",
    r"orchestrator\.design\.max_questions": (
        "a lead asks at most 5 questions; the planner decides the others, and lists them at the gate"
    ),
    r"orchestrator\.context_window_tokens": "the size of a context is read from each conversation",
    r"conversation\..*": "the limits of the conversation view are fixed",
    r"orchestrator\.budget\..*": "a job has a budget of money, --budget-usd, and a step one of time, timeout_min",
    r"orchestrator\.review\..*": "every step of a goal is reviewed, by the row reviewer of the models",
    r"orchestrator\.(deciders|scouts|onboarding|planners|claude)\b.*": (
        "planners and helpers take their rows of the models, and have fixed limits"
    ),
    r"orchestrator\.(metering|tuning)\b.*": "costs and times are always recorded; see hivemesh job stats",
    r"panes\..*": "anthrex ignores it too",
    r"orchestrator\.(models|routes|agent|builtin_models|default_runtime)\b.*": (
        "an older form of [models]; save once in anthrex's Settings, which rewrites it"
    ),
    r"orchestrator\.profile\..*": "a profile belongs to one repository: hivemesh job profile edit",
    r"lessons\..*": "the bounds of lessons are fixed",
}
_NO_COUNTERPART = "no counterpart"
PROTECTED = "orchestrator.profile.protected"


class Entry(NamedTuple):
    """A key of a file: its counterpart and value, or without a ``key`` the reason why it has none."""

    origin: str
    key: str = ""
    value: Any = None
    why_not: str = ""


class OldLesson(NamedTuple):
    """A lesson that was neither rejected nor retired."""

    id: str
    text: str
    files: tuple[str, ...]
    is_approved: bool = False


def read_file(path: Path) -> bytes:
    """Read a regular file; a missing one is empty."""
    try:
        with open(os.open(path, os.O_RDONLY | os.O_NONBLOCK), "rb") as file:
            facts = os.fstat(file.fileno())
            if not stat.S_ISREG(facts.st_mode) or facts.st_size > FILE_BYTES_MAX:
                raise Usage(f"{path} is no regular file of at most {FILE_BYTES_MAX >> 20} MiB")
            return file.read(FILE_BYTES_MAX)
    except FileNotFoundError:
        return b""
    except OSError as error:
        raise Usage(f"{path} cannot be read: {error.strerror}") from None


def keys_in(path: Path) -> dict[str, object]:
    """Read a file as dotted keys; a missing one has none."""
    return read_keys_untrusted(data, str(path)) if (data := read_file(path)) else {}


def read_keys_untrusted(data: bytes, source: str = "config.toml") -> dict[str, object]:
    """Read a TOML or JSON file as dotted keys.

    Raises:
        Usage: It is too large or breaks the syntax.
    """
    table = read_document_untrusted(data, source).value
    if not isinstance(table, dict):
        raise Usage(f"{source} is no table")
    return {key: value for name, inner in table.items() for key, value in flat_keys(name, inner)}


def settings_of(keys: Mapping[str, object]) -> Iterator[Entry]:
    """Convert ``config.toml``; values are as for ``config set``. As in anthrex, an invalid one is only named."""
    for origin, raw in keys.items():
        if origin == f"runtimes.{raw}.command" and origin in _SETTINGS:
            yield Entry(origin, why_not="the default here too")
        elif origin in _SETTINGS and not isinstance(raw, (str, type(setting_of(_SETTINGS[origin]).default))):
            yield Entry(origin, why_not="its value has the wrong type")
        elif origin in _SETTINGS:
            text = ("off", "on")[raw] if isinstance(raw, bool) else str(raw)
            text = _DESIGNS.get(text, text) if origin == "orchestrator.design.default" else text
            try:
                parse_prefix(text, {}) if origin == "prefix" else parse_setting(_SETTINGS[origin], text)
            except Usage as error:
                yield Entry(origin, why_not=error.message)
            else:
                yield Entry(origin, _SETTINGS[origin], text)
        elif origin != PROTECTED and not origin.startswith("models."):
            yield Entry(
                origin,
                why_not=next(
                    (why for pattern, why in _WHY_NOT.items() if re.fullmatch(pattern, origin)), _NO_COUNTERPART
                ),
            )


def models_of(keys: Mapping[str, object]) -> Iterator[Entry]:
    """Convert the table ``[models]`` into one entry a role, whose value has the fields of its row."""
    rows: dict[str, dict[str, str]] = {}
    for origin, raw in keys.items():
        if origin.startswith("models."):
            try:
                name, field = split_key(origin)
                if value := check_field(field, raw):
                    rows.setdefault(name, {})[field] = (
                        f"{value}:default" if field != "effort" and ":" not in value else value
                    )
            except Usage as error:
                yield Entry(origin, why_not=error.message)
    for name, row in rows.items():
        role = role_of(name)
        first = next(one for one in (role, *ROLES[role]) if one in rows)
        yield (
            Entry(f"models.{name}", role, row)
            if name == first
            else Entry(f"models.{name}", why_not=f"its role here, {role}, takes the row {first}")
        )


def profile_of(keys: Mapping[str, object]) -> Iterator[Entry]:
    """Convert a repository's ``profile.toml`` into validated values, the check first."""
    stated = {key: value for key, value in keys.items() if value and not key.startswith("env.")}
    if env := {
        key[4:]: value.replace("{worktree}", ".") if isinstance(value, str) else value
        for key, value in keys.items()
        if key.startswith("env.")
    }:
        stated["env"] = env
    if isinstance(passed := stated.get("test_passed"), str):
        stated["test_passed"] = re.sub(r"\\(\W)", r"\1", passed.strip("^$"))
    for origin, raw in sorted(stated.items(), key=lambda pair: pair[0] != "check"):
        try:
            key = key_of(origin)
        except Usage:
            yield Entry(origin, why_not=_NO_COUNTERPART)
            continue
        if key == "test_passed" and re.search(r"\\\w|(?<!\\)[][()|*+?]", str(keys[origin])):
            yield Entry(origin, why_not="a regular expression; here it is plain text")
            continue
        try:
            yield Entry(origin, key, check_value(key, raw))
        except Usage as error:
            yield Entry(origin, why_not=error.message)


def read_lessons_untrusted(data: bytes) -> tuple[list[OldLesson], int]:
    """Replay the log ``lessons.jsonl``. As in anthrex, damaged lines are passed over; their number is returned too.

    Raises:
        Usage: It is too long.
    """
    found: dict[str, OldLesson | None] = {}
    damaged = 0
    if max(data.count(b"\n"), data.count(b'"title"')) > LINES_MAX:
        raise Usage(f"it has more than {LINES_MAX} lines or lessons")
    for raw in filter(bytes.strip, data.split(b"\n")):
        try:
            line = json.loads(raw) if len(raw) <= DOCUMENT_BYTES_MAX else None
        except (ValueError, RecursionError):
            line = None
        match line:
            case {"type": "distilled", "items": list(items)}:
                drafts = list(map(_drafted, items))
                damaged += None in drafts
                for lesson in filter(None, drafts):
                    found.setdefault(lesson.id, lesson)
            case {"type": "verdict", "id": str(id_), "approved": bool(approved)} if (
                known := found.get(id_)
            ) and not known.is_approved:
                found[id_] = known._replace(is_approved=True) if approved else None
            case {"type": "retired", "id": str(id_)} if id_ in found:
                found[id_] = None
            case _:
                damaged += not isinstance(line, dict)
    return list(filter(None, found.values())), damaged


def _drafted(item: object) -> OldLesson | None:
    match item:
        case {"title": str(title), "body": str(body), **rest} if isinstance(files := rest.get("files", []), list):
            # Verdicts name a lesson by this hash of the words of its title.
            words = " ".join(re.findall(r"[^\W_]+", title.lower()))
            text = " ".join(f"{title.rstrip('.:')}: {body}"[:_TEXT_CHARS_MAX].encode(errors="replace").decode().split())
            return OldLesson(
                f"l-{hashlib.sha256(words.encode()).hexdigest()[:16]}",
                text,
                tuple(one for one in files if isinstance(one, str)),
            )
    return None


def folder_name(project: str) -> str:
    """Return the name under which anthrex keeps the files of a checkout: its last name, and the FNV-1a hash of its
    path.
    """
    value = 0x811C9DC5
    for byte in os.fsencode(project):
        value = (value ^ byte) * 0x01000193 & 0xFFFFFFFF
    return f"{re.sub(r'[^A-Za-z0-9._-]', '-', os.path.basename(project))}-{value:08x}"
