"""Writes lessons into Claude Code's files and takes them out again, with a receipt for each file. All of it blocks."""

from __future__ import annotations

import os
import re
from collections.abc import Callable, Collection, Sequence
from contextlib import suppress
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Annotated

from hive.advice.curriculum_text import exported_note
from hive.knowledge.lessons import Lesson
from hive.redaction.redact import contains_secret
from hive.shell.command_pattern import segments
from hive.shell.pattern import WIDE_END, matches
from hive.unit import APPROVE, GLOBAL, PERMISSION, PERSONAL, Topic, scope_of, short_id_of
from mesh.base.codec import Count, Id16, Size, added_later
from mesh.base.errors import MeshError, Refused
from node.base.agents.extras import LIBRARY
from node.base.projects.languages import languages_of
from node.hooks.gate.learned import lesson_lines
from node.learning.sync import files, section, settings
from node.learning.sync.hidden_instructions import (
    IMPORTS_MAX,
    RULES_FILE,
    SHARED,
    can_import,
    has_only_imports,
    not_imported,
    with_imports,
)
from node.learning.sync.store import Store, key_of
from node.sessions.transcripts.workspace import read_place

_COMMAND = re.compile(r"[\w./][\w./+-]*(?: [\w./:=,+@%-]+)*", re.ASCII)
_DESTROYS = re.compile(r"(?:^|[ /])(?:rm|git(?: .+)? (?:push|reset|clean))(?: |$)")
"""Commands whose danger depends on the folder and its state, which a rule of Claude Code does not see."""
_HOST = re.compile(r"https?://([a-z0-9.-]+)/\*")
_PATH_TOOLS = {"Read": "Read", "Edit": "Edit", "Write": "Edit", "NotebookEdit": "Edit"}
"""Claude Code consults path rules under these two names only."""


COPIES_MAX = 500
"""Exported lessons in one file; an export of more is refused."""
NOTE = "note"


@dataclass(frozen=True, slots=True)
class Copy:
    """An exported lesson.

    Attributes:
        form: ``allow``, ``deny`` or NOTE.
        accepted: Id of the content whose acceptance it rests on; empty for an own denial that needed none.
        author: The machine that the content came from.
    """

    key: Id16
    form: Annotated[str, Size(1, 8)]
    text: Annotated[str, Size(1, 32768)]
    accepted: Annotated[bytes, Size(0, 32)]
    author: Annotated[bytes, Size(0, 32)]

    @property
    def lesson(self) -> str:
        """The lesson's short id."""
        return short_id_of(self.key)


@dataclass(frozen=True, slots=True)
class Receipt:
    """All that was added to one file.

    Attributes:
        created: Names the file, its folder and its parts that did not exist.
        imports: The files whose import was added. The person's own imports look the same.
    """

    file: Annotated[bytes, Size(1, 8192)]
    in_project: bool
    copies: Annotated[tuple[Copy, ...], Count(2 * COPIES_MAX)] = ()
    created: Annotated[tuple[Annotated[str, Size(1, 16)], ...], Count(8)] = ()
    imports: Annotated[tuple[Annotated[str, Size(1, 8192)], ...], Count(IMPORTS_MAX)] = added_later(())

    @property
    def path(self) -> Path:
        """The path at which Claude Code reads the file."""
        return Path(os.fsdecode(self.file))


@dataclass(frozen=True, slots=True)
class Edit:
    """A change of one file, with its receipt before and after."""

    change: files.Change
    old: Receipt
    new: Receipt


@dataclass(frozen=True, slots=True)
class Plan:
    """Edits, the reasons by lesson id why others are left out, remarks, and other files that could take the notes."""

    edits: list[Edit] = field(default_factory=list)
    skipped: dict[str, str] = field(default_factory=dict)
    notes: list[str] = field(default_factory=list)
    alternatives: list[str] = field(default_factory=list)


class Exports:
    """The exported lessons of this machine; ``receipts`` is replaced as a whole, so any thread may read it."""

    def __init__(self, folder: Path) -> None:
        self._store = Store(folder, ".export", Receipt)
        self.receipts = {receipt.path: receipt for _, receipt in self._store.items() if b"\0" not in receipt.file}

    def copies(self) -> list[tuple[Path, Copy]]:
        """List the exported lessons with their files."""
        return [(path, copy) for path, receipt in self.receipts.items() for copy in receipt.copies]

    def plan(
        self,
        lessons: Sequence[Lesson],
        form: str | None,
        agent_dir: Path,
        cwd: str,
        is_of_repository: Callable[[Lesson], bool] = lambda _: True,
        hidden: Sequence[str] = (),
        *,
        into_shared: bool = False,
    ) -> Plan:
        """Plan an export as ``rules`` or ``md``, or by category: global lessons for the user, others for the project at
        ``cwd``. A CLAUDE.md at its top would hide the files ``hidden``; ``into_shared`` takes AGENTS.md instead.
        """
        plan, place = Plan(), read_place(cwd)
        top = Path(os.path.realpath(place.top or cwd))
        is_project = not Path(os.path.realpath(agent_dir)).is_relative_to(top) or bool(
            place.top and top != agent_dir.parent
        )
        scopes = (
            {scope_of(place.project or ""), *(scope_of(language=name) for name in languages_of(str(top)))}
            if is_project
            else set()
        )
        own_file = top / LIBRARY.instructions
        if os.path.lexists(own_file) and not self.has_created(own_file):
            hidden = ()
        notes_file = LIBRARY.instructions
        if into_shared:
            notes_file = SHARED
        elif not can_import(hidden) and not os.path.lexists(own_file):
            notes_file = RULES_FILE
        wanted: dict[tuple[Path, bool], list[Copy]] = {}
        for lesson in lessons:
            in_project, as_rule = lesson.scope != GLOBAL, form == "rules" if form else lesson.category == PERMISSION
            try:
                if in_project and lesson.scope not in scopes:
                    raise left_out(f"it is for {lesson.scope.replace(':', ' ')}; export it in the project's folder")
                if not is_of_repository(lesson):
                    raise left_out("it is for another repository of this name; export it in that one's folder")
                if in_project and not as_rule and lesson.unit.class_ == PERSONAL:
                    raise left_out("it is personal, and others may read a project's CLAUDE.md")
                kind, text = rule_of(lesson) if as_rule else (NOTE, note_of(lesson))
            except Refused as error:
                plan.skipped[lesson.lesson] = error.message
                continue
            if kind == "allow" and lesson.pattern.endswith("*"):
                plan.notes.append(f"{text} has no *, because Claude Code's would allow more than the lesson does")
            rules = LIBRARY.project_rules if in_project else LIBRARY.rules
            name = rules if as_rule else LIBRARY.instructions
            if in_project and not as_rule:
                name = notes_file
            copy = Copy(lesson.key, kind, text, lesson.unit.content_id if lesson.accepted else b"", lesson.author)
            wanted.setdefault(((top if in_project else agent_dir) / name, in_project), []).append(copy)
        for (path, in_project), copies in wanted.items():
            receipt = self.receipts.get(path) or Receipt(os.fsencode(path), in_project)
            imports: Sequence[str] = ()
            if path == own_file and hidden and can_import(hidden):
                imports = hidden
                plan.notes.append(f"{path.name} imports {', '.join(hidden)}, which Claude Code would otherwise ignore")
            elif path == top / RULES_FILE:
                plan.notes.append(f"no {own_file.name} is created, since Claude Code would then ignore {hidden[0]}")
            plan.edits.append(_edit(receipt, copies, (), imports))
        if SHARED in hidden and not os.path.lexists(own_file) and not os.path.islink(top / SHARED):
            plan.alternatives.extend(SHARED for path, _ in wanted if path == top / notes_file)
        return plan

    def has_created(self, path: Path) -> bool:
        """Tell whether a project's CLAUDE.md exists because of an export."""
        receipt = self.receipts.get(path)
        if receipt is None or path.name != LIBRARY.instructions or os.path.islink(path):
            return False
        return receipt.in_project and "file" in receipt.created

    def plan_removal(self, copies: Collection[Copy]) -> Plan:
        """Plan to take copies out of all files; one that cannot be edited is skipped."""
        plan = Plan()
        for receipt in self.receipts.values():
            if gone := [copy for copy in receipt.copies if copy in copies]:
                try:
                    plan.edits.append(edit := _edit(receipt, (), gone))
                    plan.skipped.update(
                        {copy.lesson: _edited(receipt.path, copy).message for copy in gone if copy in edit.new.copies}
                    )
                except Refused as error:
                    plan.skipped.update(dict.fromkeys((copy.lesson for copy in gone), error.message))
        return plan

    def remove(self, copies: Collection[Copy]) -> None:
        """Take copies out wherever that is possible; the others keep their receipts."""
        for edit in self.plan_removal(copies).edits:
            with suppress(MeshError):
                self.apply([edit])

    def apply(self, edits: Sequence[Edit]) -> None:
        """Carry out edits. Meanwhile the receipts name old and new copies, so that a crash leaves none unknown."""
        try:
            for edit in edits:
                self._keep(replace(edit.new, copies=tuple(dict.fromkeys(edit.old.copies + edit.new.copies))))
            files.apply([edit.change for edit in edits])
        except MeshError:
            for edit in edits:
                if files.read(edit.change.path) != edit.change.after:
                    self._keep(edit.old)
            raise
        for edit in edits:
            self._keep(edit.new)
            if edit.change.after is None and "folder" in edit.new.created:
                with suppress(OSError):
                    edit.change.path.parent.rmdir()

    def _keep(self, receipt: Receipt) -> None:
        if receipt != self.receipts.get(receipt.path):
            self._store.put(key_of(str(receipt.path)), receipt if receipt.copies else None)
            self.receipts = {path: one for path, one in (self.receipts | {receipt.path: receipt}).items() if one.copies}


def _edited(path: Path, copy: Copy) -> Refused:
    return files.unusable(path, f"has lesson {copy.lesson} in a line that was edited; delete that line by hand")


def _edit(receipt: Receipt, added: Sequence[Copy], gone: Collection[Copy], imports: Sequence[str] = ()) -> Edit:
    path = files.project_path(receipt.path) if receipt.in_project else files.own_path(receipt.path)
    before = files.read(path)
    text, created, keys = files.text_of(before, path), set(receipt.created), {copy.key for copy in added}
    imported = receipt.imports
    if before is None:
        created |= {"file"} if os.path.isdir(path.parent) or not added else {"file", "folder"}
    if receipt.path.suffix == ".md":
        notes = section.notes_of(text)
        old = [copy for copy in receipt.copies if f"(lesson {copy.lesson})" in text]
        known = {(copy.lesson, copy.text) for copy in old}
        edited = {name for name, note in notes.items() if (name, note) not in known}
        for copy in added:
            if copy.lesson in edited and (copy.lesson, copy.text) not in known and copy.text not in notes[copy.lesson]:
                raise _edited(path, copy)
        imported = (*not_imported(text, imports), *imported)[:IMPORTS_MAX]
        text = with_imports(text, imports)
        text, made = section.add_notes(text, {copy.lesson: copy.text for copy in added if copy.lesson not in edited})
        created |= made
        needed = {(copy.lesson, copy.text) for copy in old if copy not in gone}
        text = section.remove_notes(text, {(copy.lesson, copy.text) for copy in gone} - needed, created)
        if "file" in created and has_only_imports(text, imported):
            text = ""
        settled = {name for name, _ in needed}
        stuck = [copy for copy in gone if copy.lesson not in settled and f"(lesson {copy.lesson})" in text]
        new = [*(copy for copy in old if copy not in gone and copy.key not in keys), *stuck, *added]
    else:
        rules = settings.parse_rules_untrusted(text, path)
        old = [copy for copy in receipt.copies if copy.text in rules.get(copy.form, ())]
        new = [copy for copy in old if copy not in gone and copy.key not in keys]
        for action in settings.ACTIONS:
            ours = {copy.text for copy in old if copy.form == action}
            new += [
                copy for copy in added if copy.form == action and (copy.text in ours or copy.text not in rules[action])
            ]
            wanted = {copy.text for copy in new if copy.form == action}
            text, made = settings.add_rules(text, action, sorted(wanted - ours))
            created |= made
            text = settings.remove_rules(text, action, ours - wanted, created) if ours - wanted else text
    if added and len(new) > COPIES_MAX:
        raise Refused(
            f"{path} would hold more than {COPIES_MAX} lessons", reason="limit", hint="name the lessons to export"
        )
    after = (
        None
        if not text and "file" in created and path.name == receipt.path.name and not os.path.islink(receipt.path)
        else files.bytes_of(text)
    )
    change = files.Change(path, before, after if text or before is not None else None)
    return Edit(
        change,
        replace(receipt, copies=tuple(old)),
        replace(receipt, copies=tuple(new), created=tuple(sorted(created)), imports=imported),
    )


def left_out(cause: str) -> Refused:
    """Build the error for a lesson that is not exported."""
    return Refused(cause, reason="not_exportable")


def note_of(lesson: Lesson) -> str:
    """Quote an accepted lesson on one line."""
    _check_accepted(lesson)
    claim = exported_note(lesson.unit)
    if not claim or contains_secret(lesson.unit.text):
        raise left_out("its text contains a secret" if claim else "it has no text")
    return claim


def rule_of(lesson: Lesson) -> tuple[str, str]:
    """Return ``allow`` or ``deny`` and the rule; ``Refused`` says why there is none."""
    if lesson.category != PERMISSION:
        raise left_out("it is no permission")
    is_own = lesson.owner == lesson.viewpoint.owner
    if lesson.unit.stance == APPROVE and not is_own:
        raise left_out("another person's approval never becomes an allow rule")
    if lesson.unit.stance == APPROVE or not (is_own and lesson.state == "mine" and lesson.stance == lesson.unit.stance):
        _check_accepted(lesson)
    return ("allow", _allow(lesson.unit.topic)) if lesson.unit.stance == APPROVE else ("deny", _deny(lesson.unit.topic))


def _check_accepted(lesson: Lesson) -> None:
    if lesson.state in ("contested", "muted", "stale"):
        raise left_out(f"it is {lesson.state}")
    if not lesson.accepted:
        raise left_out(f"it is not accepted on this machine: hivemesh lesson accept {lesson.lesson}")


def _allow(topic: Topic) -> str:
    """Allow one exact command: Claude Code's ``*`` takes any option, its Edit also creates files, and its domain has
    any port.
    """
    command = topic.pattern.removesuffix(WIDE_END).removesuffix(" *")
    is_covered = topic.pattern in (command, command + WIDE_END) or matches(topic.pattern, topic.tool, command)
    if topic.tool != "Bash" or not _COMMAND.fullmatch(command) or not is_covered:
        raise left_out("a rule of Claude Code would allow more than the lesson does")
    if _DESTROYS.search(command) or not lesson_lines(replace(topic, scope=GLOBAL, pattern=command)):
        raise left_out("the command may be dangerous")
    return f"Bash({command})"


def _deny(topic: Topic) -> str:
    pieces = segments(topic.pattern.replace(WIDE_END, " *"))
    pattern = "*".join(pieces)
    if topic.tool == "Bash" and not re.search(r"[\\<>()]", topic.pattern):
        return f"Bash({pattern})"
    if topic.tool in _PATH_TOOLS and not re.search(r"[\\<>()\[\]*?!#]|\.\./", "".join(pieces)):
        anchor = "/" if pattern.startswith("/") else "" if pattern.startswith(("~/", "./")) else "./"
        return f"{_PATH_TOOLS[topic.tool]}({anchor}{pattern})"
    if topic.tool == "WebFetch" and (host := _HOST.fullmatch(pattern)):
        return f"WebFetch(domain:{host[1]})"
    raise left_out("no rule of Claude Code means the same; try --as md")
