"""The plan of ``self import anthrex``: its settings and models, and each repository's profile, models and lessons."""

from __future__ import annotations

import argparse
import json
import os
import shlex
import sys
from collections.abc import Iterator, Mapping
from functools import partial
from pathlib import Path
from typing import Any

from hive.knowledge.by_hand import Statement, evidence_of
from hive.redaction.redact import redact
from hive.unit import FILES_MAX, NOT_TYPED, TEXT_BYTES_MAX, path_problem
from mesh.base.errors import Usage
from node.cli.client import NodeError
from node.cli.commands.self.imports.anthrex_files import (
    LESSONS_MAX,
    PROTECTED,
    Entry,
    OldLesson,
    folder_name,
    keys_in,
    models_of,
    profile_of,
    read_file,
    read_lessons_untrusted,
    settings_of,
)
from node.cli.commands.self.imports.plan import Item, Plan, setting_item
from node.cli.console import Console, counted
from node.cli.folder import current_folder
from node.jobs.plan.profile_keys import KEYS, model_rows, value_text

REPOSITORIES_MAX = 200
"""Repositories that are read, in the order of their names."""
_OF_REPOSITORY = ("profile.toml", "models.toml", "lessons.jsonl")
_REPLACES = "replaces the value that you have set"


def declare(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this source."""
    parser.add_argument(
        "--config", metavar="FILE", help="its config.toml; default: $ANTHREX_CONFIG, or the usual place"
    )
    parser.add_argument("--data", metavar="DIR", help="its data folder; default: $ANTHREX_DATA_DIR, or the usual place")
    parser.add_argument(
        "--unapproved", action="store_true", help="also ask about each lesson that you have not approved"
    )


def _places(environ: Mapping[str, str]) -> tuple[str, str]:
    home = environ.get("HOME") or os.path.expanduser("~")
    if sys.platform == "darwin":
        config = data = f"{home}/Library/Application Support"
    else:
        config, data = (
            environ.get("XDG_CONFIG_HOME") or f"{home}/.config",
            environ.get("XDG_DATA_HOME") or f"{home}/.local/share",
        )
    return environ.get("ANTHREX_CONFIG") or f"{config}/anthrex/config.toml", environ.get(
        "ANTHREX_DATA_DIR"
    ) or f"{data}/anthrex"


def plan(arguments: argparse.Namespace, console: Console) -> Plan:
    """Read anthrex's files.

    Raises:
        Usage: There is none, or its ``config.toml`` cannot be read.
    """
    config, data = (
        Path(named or usual)
        for named, usual in zip((arguments.config, arguments.data), _places(console.environ), strict=True)
    )
    if missing := next(
        (named for named in (arguments.config, arguments.data) if named and not os.path.exists(named)), None
    ):
        raise Usage(f"{missing} does not exist")
    folders = sorted({path.parent for name in _OF_REPOSITORY for path in data.glob(f"repos/*/{name}")})
    if not folders and not os.path.exists(config):
        raise Usage(
            f"anthrex has left neither {config} nor anything in {data / 'repos'}",
            hint="name its places with --config FILE and --data DIR",
        )
    keys = keys_in(config)
    items = [_setting(console, one) if one.key else _skipped("setting", one) for one in settings_of(keys)]
    items += [item for entry in models_of(keys) for item in _general_models(console, entry)]
    is_running = console.has_node()
    for at, folder in enumerate(folders):
        if not is_running or at >= REPOSITORIES_MAX:
            items.append(
                Item(
                    "repository",
                    folder.name,
                    note="there are too many repositories" if is_running else "profiles and lessons need the node",
                )
            )
            continue
        try:
            items += _Repository(console, folder).items(keys.get(PROTECTED), unapproved=arguments.unapproved)
        except (Usage, NodeError) as error:
            items.append(Item("repository", folder.name, note=error.message))
    if PROTECTED in keys and not folders:
        items.append(
            Item("setting", PROTECTED, note="in each repository: hivemesh job profile edit protected PATTERNS")
        )
    advice = (
        "for profiles and lessons: hivemesh up -d, then import again"
        if folders and not is_running
        else "to keep your words: alias anthrex='hivemesh anthrex'"
    )
    if console.environ.get("ANTHREX_DATA_DIR") or console.environ.get("ANTHREX_SOCKET"):
        advice += "; unset ANTHREX_DATA_DIR and ANTHREX_SOCKET, or its lines go to a separate node"
    return Plan([*map(str, [config] * os.path.exists(config) + folders)], items, advice)


def _setting(console: Console, entry: Entry) -> Item:
    is_program = entry.key.startswith("agents.")
    return setting_item(
        console,
        entry.origin,
        entry.key,
        entry.value,
        "this machine will start that program" * is_program,
        needs_yes=is_program,
    )


def _skipped(kind: str, entry: Entry, prefix: str = "") -> Item:
    return Item(kind, prefix + entry.origin, note=entry.why_not)


def _general_models(console: Console, entry: Entry) -> Iterator[Item]:
    """Plan the settings of a row; any change to a row that the user has set needs a yes."""
    if not entry.key:
        yield _skipped("setting", entry)
        return
    is_set = entry.key in model_rows(console.read_settings().models)
    for field, value in entry.value.items():
        yield setting_item(console, f"{entry.origin}.{field}", f"models.{entry.key}.{field}", value, needs_yes=is_set)


class _Repository:
    """The items of one folder below ``repos``, compared with what the node has.

    Raises:
        Usage: Its checkout is not known.
        NodeError: The checkout is no repository any more.
    """

    def __init__(self, console: Console, folder: Path) -> None:
        self._console, self._folder = console, folder
        here = Path(current_folder())
        named = next(
            (path for path in (here, *here.parents) if folder_name(str(path)) == folder.name), None
        ) or keys_in(folder / "profile.meta.json").get("project")
        if not isinstance(named, (str, Path)) or not os.path.isabs(named) or not os.path.isdir(named):
            raise Usage("its checkout was not found; import again from inside it")
        self._top = str(named)
        found: Any = console.call("job.profile.show", {"cwd": self._top})
        self._now: dict[str, Any] = found
        self._name: str = self._now["project"]

    def items(self, protected: object, *, unapproved: bool) -> Iterator[Item]:
        """Plan the profile with the patterns that are protected everywhere, the models and the lessons; a file that
        cannot be read is skipped alone.
        """
        parts = (self._of_profile(protected), self._of_models(), self._of_lessons(unapproved=unapproved))
        for name, items in zip(_OF_REPOSITORY, parts, strict=True):
            try:
                yield from list(items)
            except Usage as error:
                yield Item("repository", f"{self._name} {name}", note=error.message)

    def _of_profile(self, protected: object) -> Iterator[Item]:
        keys = keys_in(self._folder / "profile.toml")
        if isinstance(protected, list) and isinstance(own := keys.get("protected", []), list):
            keys["protected"] = [*own, *protected]
        yield from (
            self._profile(one) if one.key else _skipped("profile", one, f"{self._name} ") for one in profile_of(keys)
        )

    def _of_models(self) -> Iterator[Item]:
        rows: Any = (
            self._console.call("job.models", {"cwd": self._top})
            if (models := list(models_of(keys_in(self._folder / "models.toml"))))
            else ()
        )
        yield from (self._models(one, rows) if one.key else _skipped("model", one, f"{self._name} ") for one in models)

    def _of_lessons(self, *, unapproved: bool) -> Iterator[Item]:
        lessons, damaged = read_lessons_untrusted(read_file(self._folder / "lessons.jsonl"))
        if damaged:
            yield Item("lesson", f"{counted(damaged, 'line')} of {self._name}'s lessons.jsonl", note="damaged")
        known: Any = (
            self._console.call("hive.lessons", {"category": "lesson", "project": self._name, "all": True})
            if lessons
            else ()
        )
        texts = {row["text"] for row in known}
        wanted = sorted((one for one in lessons if one.is_approved or unapproved), key=lambda one: not one.is_approved)
        yield from (self._lesson(one, texts) for one in wanted[:LESSONS_MAX])
        if wanted[LESSONS_MAX:]:
            yield Item(
                "lesson",
                f"{counted(len(wanted) - LESSONS_MAX, 'further lesson')} of {self._name}",
                note=f"at most {LESSONS_MAX} are taken",
            )
        if not unapproved and (count := sum(not one.is_approved for one in lessons)):
            yield Item(
                "lesson",
                f"{counted(count, 'lesson')} of {self._name}",
                note="not approved; --unapproved asks about each",
            )

    def _item(
        self, kind: str, origin: str, text: str, operation: str, args: Mapping[str, object], words: list[str]
    ) -> Item:
        command = f"cd {shlex.quote(self._top)} && {self._console.advice('hivemesh ')}{shlex.join(words)}"
        write = partial(self._console.call, operation, args)
        return Item(
            kind,
            f"{self._name} {origin}",
            text,
            write=write,
            command=command if redact(command) == command else "",
            question=f"{text}, in {self._top}",
        )

    def _profile(self, entry: Entry) -> Item:
        row = next(row for row in self._now["keys"] if row["key"] == entry.key)
        used = tuple(row["used"]) if isinstance(row["used"], list) else row["used"]
        value = tuple(dict.fromkeys((*used, *entry.value))) if entry.key == "protected" else entry.value
        typed = json.dumps(value, ensure_ascii=False) if isinstance(value, tuple) else value_text(value)
        args = {"cwd": self._top, "key": entry.key, "value": typed, "anyway": True}
        text = f"{entry.key} = {value_text(value)}"
        # The values of variables may be secrets. A command is shown whole, since the yes is to its text.
        text = redact(text) if entry.key == "env" else text
        item = self._item(
            "profile",
            entry.origin,
            text,
            "job.profile.edit",
            args,
            ["job", "profile", "edit", entry.key, typed, "--anyway"],
        )
        if used == value:
            return item._replace(write=None)
        replaces = entry.key != "protected" and row["used"] != row["default"]
        return item._replace(
            note=_REPLACES * replaces, needs_yes=replaces or KEYS[entry.key].kind not in ("patterns", "text")
        )

    def _models(self, entry: Entry, rows: Any) -> Item:
        row = next(row for row in rows if row["role"] == entry.key)
        fields = {name: entry.value.get(name, "") for name in ("model", "effort", "fallback")}
        text = f"{entry.key} = " + ", ".join(
            value if name == "model" else f"{name} {value}" for name, value in fields.items() if value
        )
        words = [
            "job",
            "models",
            "set",
            entry.key,
            fields["model"],
            "--effort",
            fields["effort"],
            "--fallback",
            fields["fallback"],
            "--repo",
        ]
        item = self._item(
            "model",
            entry.origin,
            text,
            "job.models.set",
            {"cwd": self._top, "role": entry.key, "repo": True, **fields},
            words,
        )
        if row["from"] != "profile":
            return item
        return (
            item._replace(write=None)
            if all((row[name] or "") == value for name, value in fields.items())
            else item._replace(note=_REPLACES, needs_yes=True)
        )

    def _lesson(self, lesson: OldLesson, known: set[str]) -> Item:
        text = redact(lesson.text).encode()[:TEXT_BYTES_MAX].decode(errors="ignore")
        files = tuple(path for path in lesson.files if not path_problem(path))[:FILES_MAX]
        try:
            taken = evidence_of(Statement(text, project=self._name, files=files), 1)
        except Usage as error:
            return Item("lesson", f"{self._name} {lesson.id}", note=error.message)
        args = {"text": taken.text, "project": self._name, "files": list(taken.files), "subject": NOT_TYPED}
        words = ["lesson", "add", taken.text, "--project", self._name, *["--files"] * bool(files), *taken.files]
        item = self._item("lesson", lesson.id, taken.text, "lesson.add", args, words)
        note = "; ".join(
            filter(None, ("shortened" * (text != redact(lesson.text)), "about " * bool(files) + ", ".join(taken.files)))
        )
        return item._replace(
            write=None if taken.text in known else item.write, note=note, needs_yes=not lesson.is_approved
        )
