"""The plan of ``self import claudectl``, from the user's own files and never those of the current folder."""

from __future__ import annotations

import argparse
import os
import re
import shlex
import time
from collections.abc import Callable, Iterator
from contextlib import closing
from dataclasses import replace
from functools import cache, partial
from pathlib import Path
from typing import Any

from hive.knowledge.by_hand import Statement, evidence_of
from hive.redaction.redact import redact_secrets
from hive.unit import Topic
from mesh.base.db import Connection
from mesh.base.errors import Damaged, OurFault, Refused, Usage
from mesh.base.readonly_db import WholeFile
from node.base.agents.pricing import FILE_BYTES_MAX as PRICES_BYTES_MAX
from node.base.agents.pricing import PRICES
from node.base.config.gate_rules import InvalidRule
from node.base.system.disk import make_folders, replace_file
from node.base.system.files import read_plain
from node.cli.commands.rule.command import OWN_FILES
from node.cli.commands.self.imports.claudectl_files import (
    FILE_BYTES_MAX,
    OldLesson,
    lessons_untrusted,
    price_lines,
    project_names,
)
from node.cli.commands.self.imports.plan import Item, Plan, rule_item, setting_item
from node.cli.console import Console
from node.cli.shared.node.autostart import ensure_node
from node.cli.shared.node.offline_change import open_change
from node.coordination.roles.address import check_not_reserved, parse_role_untrusted
from node.hooks.gate.learned import denial_line, lesson_lines
from node.hooks.gate.rules.claudectl_import import Part, convert_untrusted
from node.hooks.gate.rules.claudectl_settings import read_settings
from node.inbox.notices.rule_handlers import own_lines

FOLDER = "~/.claudectl"
ROLES_MAX = 200
"""Roles that are read; further ones are named as skipped."""
PROJECTS_MAX = 200
"""Projects whose preferences are read; further ones are named as skipped."""
ROLES_MS = 5_000
"""Milliseconds for reading the roles; then they are skipped."""
LESSONS_MAX = 5_000
"""Entries of all files together; the files after the one that reaches this are skipped."""
_MODES = {
    "gate-mode": ("gate.mode", {"on": "advise", "off": "off", "auto": "auto"}),
    "insights-mode": ("gate.insights", {"on": "on", "off": "off"}),
    "heuristic-mode": ("danger", {"off": "ask", **dict.fromkeys(("conservative", "balanced", "aggressive"), "deny")}),
}
_SUBJECTS = {"setting": r"(\S+) = ", "role": r"(.+) are \S+\Z", "lesson": r"(?:approve|deny) (.+)"}
"""By kind, the part of an item's text that says what it decides about."""
_ADVICE = 'rules match words, where claudectl matched any text; try a call: hivemesh rule test Bash "COMMAND"'

Listing = Callable[[str], Any]
"""Returns the rows of an operation; none while no node runs."""


def declare(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this source."""
    parser.add_argument(
        "file",
        metavar="FILE",
        nargs="?",
        help="read only this file: a project's .claudectl.toml, or the JSON of its exported lessons",
    )


def plan(arguments: argparse.Namespace, console: Console) -> Plan:
    """Read claudectl's files.

    Raises:
        Usage: There is none, or a settings file is invalid.
    """
    listed: Listing = cache(partial(_listed, console, not arguments.dry_run))
    folder = Path(os.path.expanduser(FOLDER))
    readers: dict[Path, Callable[[Path], list[Item]]] = {}
    if arguments.file is not None:
        is_toml = arguments.file.lower().endswith(".toml")
        readers[Path(os.path.expanduser(arguments.file))] = (
            partial(_settings, console) if is_toml else partial(_lessons, console, listed, None, "")
        )
    else:
        # The mode that was switched last wins over the settings, so it comes first.
        readers |= {folder / "brain" / name: partial(_mode, console) for name in _MODES}
        readers |= {Path(os.path.expanduser(name)): partial(_settings, console) for name in OWN_FILES}
        readers[folder / "bus/bus.db"] = partial(_roles, console, listed)
        own = (
            (read_plain(folder / "relay/identity", 256, follow=True) or os.uname().nodename.encode())
            .decode(errors="replace")
            .strip()
        )
        readers[folder / "brain/preferences.json"] = partial(_lessons, console, listed, own, "")
        paths = sorted(folder.glob("brain/preferences/*.json"))
        names = (
            project_names(read_plain(folder / "brain/decisions.jsonl", FILE_BYTES_MAX, follow=True) or b"")
            if paths
            else {}
        )
        readers |= {
            path: partial(_lessons, console, listed, own, names.get(path.stem, path.stem))
            for path in paths[:PROJECTS_MAX]
        }
        readers |= dict.fromkeys(paths[PROJECTS_MAX:][:1], _one_too_many)
        readers[folder / "hive/knowledge.jsonl"] = partial(_lessons, console, listed, own, "")
    files = [path for path in readers if os.path.lexists(path) and (arguments.file is None or os.path.isfile(path))]
    if not files:
        missing = (
            f"there is no file {arguments.file}"
            if arguments.file is not None
            else f"neither {OWN_FILES[0]} nor {FOLDER} has anything of claudectl"
        )
        raise Usage(missing, hint="name a file: hivemesh self import claudectl FILE")
    items: list[Item] = []
    for path in files:
        if not os.path.isfile(path):
            items.append(Item("file", path.name, note="it is no ordinary file, or a link to none"))
        elif len(items) >= LESSONS_MAX:
            items.append(
                Item("file", path.name, note=f"{LESSONS_MAX} entries were read before it; to read it alone, name it")
            )
        else:
            items += readers[path](path)
    items = list(map(_without_secrets, _first_of_each(items)))
    return Plan(
        list(map(str, files)), items, _ADVICE if any(item.kind == "rule" and item.write for item in items) else ""
    )


def _listed(console: Console, may_start: bool, operation: str) -> Any:
    """Start a node that has run before, since what it keeps must not be replaced unasked."""
    if not console.has_node() and console.home.identity_dir.exists():
        if may_start:
            ensure_node(console)
        else:
            console.note(
                f"the node is down, so its {'roles' if operation == 'mail.role.list' else 'lessons'} are not compared"
            )
    return console.call(operation, timeout_s=60) if console.has_node() else []


def _one_too_many(path: Path) -> list[Item]:
    return [Item("lesson", f"{path.name} and further files", note=f"only {PROJECTS_MAX} projects are read")]


def _first_of_each(items: list[Item]) -> list[Item]:
    """Skip the items that would overwrite an earlier one, which a second import would then offer again."""
    first: dict[tuple[str, str], Item] = {}
    for at, item in enumerate(items):
        found = item.kind in _SUBJECTS and re.match(_SUBJECTS[item.kind], item.text)
        if (
            found
            and (winner := first.setdefault((item.kind, found[1]), item)) is not item
            and (item.kind == "setting" or winner.text != item.text)
        ):
            items[at] = Item(
                item.kind,
                item.origin,
                note=f"{winner.origin} sets the same" if item.kind == "setting" else f"{winner.origin} says otherwise",
            )
    return items


def _without_secrets(item: Item) -> Item:
    """Hide secrets in what is listed. The question before a yes keeps the whole line, because nothing that runs may be
    hidden there.
    """
    item = item._replace(origin=redact_secrets(item.origin), note=redact_secrets(item.note))
    if item.kind != "rule" or (text := redact_secrets(item.text)) == item.text:
        return item
    return item._replace(
        text=text,
        command=item.command.partition(" rule add ")[0] + " rule add -" if item.command else "",
        question=item.question or item.text,
    )


def _mode(console: Console, path: Path) -> list[Item]:
    key, words = _MODES[path.name]
    word = words.get((read_plain(path, 64, follow=True) or b"").decode(errors="replace").strip())
    return [
        setting_item(console, path.name, key, word, needs_yes=word == "auto")
        if word
        else Item("setting", path.name, note="it names no mode")
    ]


def _settings(console: Console, path: Path) -> list[Item]:
    keys, rules = read_settings(path), set(own_lines(console.home))
    try:
        parts = convert_untrusted({key: value for key, value in keys.items() if not key.startswith("models.")})
        return [
            *(_item(part, rules, console) for part in parts),
            *(_price(console, name, lines) for name, lines in price_lines(keys)),
        ]
    except Usage as error:
        raise Usage(f"{path}: {error.message}; nothing was imported", hint=error.hint) from None


def _item(part: Part, rules: set[str], console: Console) -> Item:
    if part.setting:
        return setting_item(console, part.origin, *part.setting, part.note, needs_yes=part.needs_yes)
    if part.line:
        return rule_item(console, rules, part.origin, part.line, part.note)
    return Item("rule" if part.origin.startswith(("rule ", "hooks.")) else "setting", part.origin, note=part.note)


def _price(console: Console, name: str, lines: list[str]) -> Item:
    """Plan the prices of a model; to replace a known one needs a yes, because limits count with it."""
    path, models = console.home.prices_file, {line.split()[0] for line in lines}

    def read() -> list[str]:
        data = read_plain(path, PRICES_BYTES_MAX + 1, follow=True) if os.path.lexists(path) else b""
        if data is None or len(data) > PRICES_BYTES_MAX:
            raise Usage(f"{path} cannot be read, or is too long", hint="fix that file, or move it away")
        return data.decode("utf-8-sig", "surrogateescape").splitlines()

    def is_replaced(line: str) -> bool:
        return not models.isdisjoint(line.split()[:1])

    def write() -> None:
        with open_change(console):
            text = "".join(f"{line}\n" for line in (*(line for line in read() if not is_replaced(line)), *lines))
            try:
                make_folders(os.path.dirname(real := os.path.realpath(path)))
                replace_file(real, text.encode(errors="surrogateescape"), durable=True, mode=0o666)
            except OSError as error:
                raise OurFault(f"{path} cannot be written: {error.strerror}") from None

    stated = [" ".join(line.partition("#")[0].split()) for line in read() if is_replaced(line)]
    is_known = bool(stated) or any(map(PRICES.of, models))
    text = f"prices of {', '.join(sorted(models))}: {lines[0].partition(' ')[2]}"
    if sorted(stated) == sorted(lines):
        return Item("model", f"models.{name}", text)
    return Item(
        "model",
        f"models.{name}",
        text,
        "replaces the price that is known here" if is_known else "",
        write,
        is_known,
        console.advice("hivemesh self import claudectl"),
    )


def _roles(console: Console, listed: Listing, path: Path) -> list[Item]:
    def select(database: Connection) -> list[Any]:
        has_pid = any(
            re.search(r"\bpid\b", str(sql))
            for (sql,) in database.execute("SELECT sql FROM sqlite_schema WHERE name = 'roles'")
        )
        columns = f"substr(role, 1, 200), substr(cwd_selector, 1, 4096), {'pid IS NOT NULL' if has_pid else 0}"
        return list(database.execute(f"SELECT {columns} FROM roles ORDER BY role LIMIT ?", (ROLES_MAX + 1,)))

    try:
        with closing(WholeFile(path, changing=True)) as file:
            rows = file.read(select, time_ms_max=ROLES_MS)
    except (Damaged, OurFault, Refused, UnicodeError):
        return [Item("role", path.name, note="its table of roles cannot be read")]
    more = [Item("role", "further roles", note=f"only {ROLES_MAX} are read")] if rows[ROLES_MAX:] else []
    of_one = "it is one session's; type /role NAME there"
    return [
        *(
            Item("role", f"role {str(name)[:40]}", note=of_one)
            if pid
            else _role(console, listed, str(name), str(selector))
            for name, selector, pid in rows[:ROLES_MAX]
        ),
        *more,
    ]


def _role(console: Console, listed: Listing, name: str, selector: str) -> Item:
    origin, folder = f"role {name[:40]}", os.path.expanduser(selector.removesuffix("*").replace("\0", "?"))
    try:
        role = parse_role_untrusted(name).role
        check_not_reserved(role)
    except (Refused, Usage) as error:
        return Item("role", origin, note=error.message)
    if not os.path.isabs(folder) or not os.path.isdir(folder):
        return Item("role", origin, note="its folder does not exist")
    folder = os.path.realpath(folder)
    text, bound = (
        f"sessions in {folder} are {role}",
        {row["role"] for row in listed("mail.role.list") if row["cwd"] == folder},
    )
    if role in bound:
        return Item("role", origin, text)

    def write() -> None:
        ensure_node(console)
        console.call("mail.role.bind", {"role": role, "folder": folder}, timeout_s=60)

    command = console.advice("hivemesh mail role bind ") + shlex.join([role, "--cwd", folder])
    return Item(
        "role", origin, text, f"the folder has the role {min(bound)} now" if bound else "", write, bool(bound), command
    )


def _lessons(console: Console, listed: Listing, own: str | None, project: str, path: Path) -> list[Item]:
    """Plan the lessons of a file; ``own`` is this machine's name in claudectl, or None for a file that the
    user named.
    """
    try:
        if (data := read_plain(path, FILE_BYTES_MAX + 1, follow=True)) is None:
            raise Usage("it cannot be read")
        found = lessons_untrusted(data, project)
    except Usage as error:
        if own is None:
            raise Usage(f"{path}: {error.message}", hint="the name of a settings file ends with .toml") from None
        return [Item("lesson", path.name, note=error.message)]
    return list(_planned(console, listed, own, found))


def _planned(console: Console, listed: Listing, own: str | None, found: list[OldLesson]) -> Iterator[Item]:
    rules = set(own_lines(console.home))
    stances = {
        (row["scope"], row["tool"], row["pattern"]): row["stance"] if row["state"] == "accepted" else ""
        for row in listed("hive.lessons")
    }
    for old in found:
        if (statement := old.statement) is None:
            yield Item("lesson", old.origin, note=old.note)
            continue
        try:
            piece = evidence_of(statement, int(1000 * time.time()))
        except Usage as error:
            yield Item("lesson", old.origin, note=error.message)
            continue
        topic = piece.topic
        if old.conditions:
            yield _conditional(console, rules, old, statement, topic)
            continue
        text = (
            f"{statement.verdict} {topic.tool}({topic.pattern}) in {topic.scope}"
            if statement.verdict
            else f"tell agents in {topic.scope}: {piece.text}"
        )
        stance = stances.get((topic.scope, topic.tool, topic.pattern))
        if stance and (stance == statement.verdict or not statement.verdict):
            yield Item("lesson", old.origin, text)
            continue
        is_foreign = own is None or old.peer not in ("", own)
        note = "replaces what you have accepted" if stance else f"from {old.peer}" if is_foreign and old.peer else ""
        if statement.verdict == "deny":
            note = "; ".join(filter(None, ["also a rule, which holds in every mode of the gate", note]))
        needs_yes = statement.verdict != "deny" or is_foreign or bool(stance)
        words = [f"--{statement.verdict}", topic.tool, topic.pattern] if statement.verdict else ["--", piece.text]
        scope = [f"--{name}={value}" for name in ("project", "language") if (value := getattr(statement, name))]
        yield Item(
            "lesson",
            old.origin,
            text,
            note,
            partial(_teach, console, statement),
            needs_yes,
            console.advice("hivemesh lesson add ") + shlex.join([*scope, *words]),
        )


def _conditional(console: Console, rules: set[str], old: OldLesson, statement: Statement, topic: Topic) -> Item:
    """Plan a rule, because a lesson has no conditions. A learned no asks, as the gate's own proposals with a condition
    do.
    """
    if statement.verdict == "deny":
        lines = [denial_line(replace(topic, pattern=topic.pattern.removesuffix(" *")))]
    else:
        lines = lesson_lines(topic)
    if not any(lines):
        return Item("lesson", old.origin, note="it has a condition, and no rule may cover such calls in its scope")
    note = "a rule, which holds in every mode of the gate" + f"; from {old.peer}" * bool(old.peer)
    try:
        return rule_item(
            console, rules, old.origin, " ".join([re.sub("^deny", "ask", lines[0]), *old.conditions]), note
        )
    except InvalidRule as error:
        return Item("lesson", old.origin, note=error.why)


def _teach(console: Console, statement: Statement) -> None:
    ensure_node(console)
    args = {
        name: getattr(statement, name) for name in ("text", "verdict", "tool", "subject", "project", "language")
    } | {"class": statement.class_}
    console.call("lesson.add", {name: value for name, value in args.items() if value})
