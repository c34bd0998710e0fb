"""Stores the offers of other machines, previews and applies them, and puts the old content back. All of it blocks."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from itertools import count
from pathlib import Path
from typing import Annotated

from mesh.base.codec import Count, Range, Size, added_later
from mesh.base.errors import MeshError, Refused, Usage
from node.base.agents.extras import LIBRARY
from node.base.messages.sync import FILES_MAX, RULE_BYTES_MAX, RULES_MAX, Offer, Restrictions
from node.inbox.items.call_text import call_text_untrusted
from node.learning.sync import files, section, settings
from node.learning.sync.offer import MEMORY, OFFERS_MAX, RULES, check_offer
from node.learning.sync.store import Store, key_of

WAITING_MAX = 256
"""Offers of all machines that wait for an answer; a further one is refused."""
BACKUPS_MAX = 10
"""Earlier contents that are kept under one name; the second oldest gives way, because the oldest exists on no other
machine.
"""
_IMPORT = re.compile(r"(?<![^\W_])@[\w~./]")
_RUNS = re.compile(r"""\A#!|!`|```!|\b(?:hooks|allowed-tools)["']?\s*:""")


@dataclass(frozen=True, slots=True)
class OldFile:
    """Content to put into a file, without exported lessons.

    Attributes:
        data: None for no file.
        tail: Number of its characters that follow the section of exported lessons.
        replaced_by: Hash of the content that took its place.
    """

    path: Annotated[str, Size(1, 200)]
    data: Annotated[bytes, Size(0, files.FILE_BYTES_MAX)] | None
    tail: Annotated[int, Range(0, files.FILE_BYTES_MAX)] = 0
    replaced_by: Annotated[str, Size(0, 32)] = ""


@dataclass(frozen=True, slots=True)
class Backup:
    """Undo record of an accepted offer: the old files, or the added rules and the containers made for them."""

    name: Annotated[str, Size(1, 200)]
    old: Annotated[tuple[OldFile, ...], Count(FILES_MAX)] = ()
    rules: Annotated[tuple[Annotated[str, Size(1, RULE_BYTES_MAX)], ...], Count(RULES_MAX)] = ()
    created: Annotated[tuple[Annotated[str, Size(1, 16)], ...], Count(8)] = ()
    restrictions: Restrictions = added_later(())


@dataclass(frozen=True, slots=True)
class Preview:
    """Changes with the text that shows all of them and binds a yes to them, and their undo record."""

    changes: list[files.Change]
    text: str
    backup: Backup


class Received:
    """The waiting offers, whose keys begin with their sender's id, and the backups."""

    def __init__(self, folder: Path, agent_dir: Callable[[], Path]) -> None:
        self.waiting = Store(folder, ".offer", Offer)
        self._backups = Store(folder, ".backup", Backup)
        self._agent_dir = agent_dir

    def take(self, sender: bytes, offer: Offer) -> bool:
        """Store an offer in place of its sender's earlier one of that name; False if it would change nothing."""
        key, differs = f"{sender.hex()}-{key_of(offer.name)}", bool(self.preview(offer).changes)
        others = [one for one in self.waiting.listed() if one != key]
        if differs and (
            len(others) >= WAITING_MAX or sum(one.startswith(sender.hex()) for one in others) >= OFFERS_MAX
        ):
            raise Refused("too many offers wait in the inbox", reason="limit")
        self.waiting.put(key, offer if differs else None)
        return differs

    def preview(self, offer: Offer) -> Preview:
        """Compare an offer with the files as they are now; ``Refused`` if it cannot be applied."""
        check_offer(offer)
        if offer.name != RULES:
            # A new skill appears only when it is whole.
            ordered = sorted(offer.files, key=lambda file: file.path == "SKILL.md")
            return self._replacement(offer.name, [OldFile(file.path, file.data) for file in ordered])
        path, before, text, present = self._settings()
        rules = tuple(rule for rule in dict.fromkeys(offer.rules) if f"allow {rule}" not in present)
        restrictions = tuple(line for line in dict.fromkeys(offer.restrictions or ()) if line not in present)
        added, created = _lines(rules, restrictions), set()
        for action in settings.ACTIONS:
            text, made = settings.add_rules(text, action, _rules_of(action, added))
            created |= made
        lines = [f"--- {path}", *(f"+{line}" for line in added)]
        if rules:
            lines.append("# Claude Code will make the allowed calls without asking.")
        if wide := sum("*" in rule or "(" not in rule for rule in rules):
            lines.insert(0, f"# Caution: {wide} with * or for a whole tool, which may cover dangerous calls.")
        backup = Backup(RULES, (), rules, (*sorted(created), *["file"] * (before is None)), restrictions)
        return Preview([files.Change(path, before, files.bytes_of(text))] if added else [], "\n".join(lines), backup)

    def accept(self, key: str, shown: str) -> None:
        """Apply a waiting offer, if its preview still has the text that was shown."""
        offer = self.waiting.get(key)
        if offer is None or (preview := self.preview(offer)).text != shown:
            raise Refused(
                "the offer or your file changed after it was shown; look again: hivemesh inbox", reason="changed"
            )
        self._apply(preview)
        self.waiting.put(key, None)

    def undo(self, name: str | None, confirmed: str | None) -> dict[str, object]:
        """Show the undo of the last accepted offer, or the last of a name; with the ``plan`` of that reply, carry it
        out.
        """
        keys = self._backup_keys(name)
        if not keys or (backup := self._backups.get(keys[-1])) is None:
            raise Usage("no accepted offer" + f" named {name!r}" * bool(name) + " is left to undo")
        preview = (
            self._rule_removal(backup) if backup.name == RULES else self._replacement(backup.name, list(backup.old))
        )
        written = {one.path: one.replaced_by for one in backup.old}
        copies = [
            files.Change(_free_name(change.path), None, one.data)
            for change, one in zip(preview.changes, preview.backup.old, strict=False)
            if one.data and _hash(one.data) != written[one.path]
        ]
        plan = key_of(keys[-1] + preview.text)
        if confirmed is not None:
            if confirmed != plan:
                raise Refused("a file changed after it was shown", reason="changed", hint="run the command again")
            files.apply([*copies, *preview.changes])
            self._backups.put(keys[-1], None)
            for folder in (
                self._agent_dir() / backup.name / parent
                for one in backup.old
                if one.data is None
                for parent in Path(one.path).parents
            ):
                with suppress(OSError):
                    folder.rmdir()
        kept = [str(copy.path) for copy in copies]
        return {"name": backup.name, "diff": preview.text, "kept": kept, "plan": plan, "written": confirmed is not None}

    def _backup_keys(self, name: str | None) -> list[str]:
        return [
            key for key in self._backups.listed() if re.fullmatch("[0-9]{10}-" + (key_of(name) if name else ".+"), key)
        ]

    def _apply(self, preview: Preview) -> None:
        number = max((int(key[:10]) for key in self._backup_keys(None)), default=0) + 1
        self._backups.put(key := f"{number:010}-{key_of(preview.backup.name)}", preview.backup)
        try:
            files.apply(preview.changes)
        except MeshError:
            if all(files.read(change.path) != change.after for change in preview.changes):
                self._backups.put(key, None)
            raise
        for old in self._backup_keys(preview.backup.name)[1 : 1 - BACKUPS_MAX]:
            self._backups.put(old, None)

    def _settings(self) -> tuple[Path, bytes | None, str, set[str]]:
        path = files.own_path(self._agent_dir() / LIBRARY.rules)
        text = files.text_of(before := files.read(path), path)
        rules = settings.parse_rules_untrusted(text, path)
        return path, before, text, {f"{action} {rule}" for action in rules for rule in rules[action]}

    def _rule_removal(self, backup: Backup) -> Preview:
        path, before, text, present = self._settings()
        added = _lines(backup.rules, backup.restrictions)
        for action in reversed(settings.ACTIONS):
            text = settings.remove_rules(text, action, _rules_of(action, added), backup.created)
        after = None if not text and (before is None or "file" in backup.created) else files.bytes_of(text)
        lines = [f"--- {path}", *(f"-{line}" for line in added if line in present)]
        return Preview([files.Change(path, before, after)], "\n".join(lines), Backup(RULES))

    def _replacement(self, name: str, wanted: list[OldFile]) -> Preview:
        top = files.own_path(self._agent_dir() / name)
        changes, old, diffs, cautions = [], [], [], []
        for file in wanted:
            path = top if name == MEMORY else top / file.path
            current, new = files.text_of(before := files.read(path), path), files.text_of(file.data, path)
            head, exported, tail = section.split(current) if name == MEMORY else (current, "", "")
            text = section.join(new[: len(new) - file.tail], exported, new[len(new) - file.tail :])
            after = None if file.data is None and not text else files.bytes_of(text)
            if before == after or (exported and head + tail == new):
                continue
            changes.append(files.Change(path, before, after))
            old.append(
                OldFile(file.path, None if before is None else files.bytes_of(head + tail), len(tail), _hash(file.data))
            )
            state = " (new)" if before is None else " (deleted)" if after is None else ""
            state += " (line ends become CRLF)" if new.count("\r\n") and "\r\n" not in current else ""
            state += " (line ends become LF)" if new and "\r\n" in current and "\r\n" not in new else ""
            call = {"file_path": f"{path}{state}", "content": new.replace("\r\n", "\n")}
            diffs.append(call_text_untrusted("Write", call, (head + tail).replace("\r\n", "\n")).text)
            cautions += [f"# Caution: {file.path} {caution}." for caution in cautions_of(name, path, new)]
        return Preview(
            changes, "\n".join([*cautions, *diffs, f"# change {files.fingerprint(changes)}"]), Backup(name, tuple(old))
        )


def _lines(allowed: Sequence[str], restrictions: Sequence[str]) -> list[str]:
    return [*(f"allow {rule}" for rule in allowed), *restrictions]


def _rules_of(action: str, lines: Sequence[str]) -> list[str]:
    return [line.removeprefix(f"{action} ") for line in lines if line.startswith(f"{action} ")]


def _free_name(path: Path) -> Path:
    """Name a copy of a file as ``cp --backup=numbered`` does."""
    return next(one for one in (Path(f"{path}.~{number}~") for number in count(1)) if not os.path.lexists(one))


def _hash(data: bytes | None) -> str:
    return "" if data is None else key_of(data.decode(errors="surrogateescape").rstrip("\r\n"))


def cautions_of(name: str, path: Path, text: str) -> list[str]:
    """Name the powers of an offered file that a reader may overlook."""
    is_prose = name == MEMORY or path.suffix in (".md", ".txt")
    found = {
        "imports other files with @": is_prose and _IMPORT.search(text),
        "may run commands or allow tools": name != MEMORY and (not is_prose or _RUNS.search(text)),
        "is executable here, and stays so": os.access(path, os.X_OK),
    }
    return [caution for caution, holds in found.items() if holds and text]
