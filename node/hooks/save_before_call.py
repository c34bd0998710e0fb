"""Saves a project before an agent's call, and notes afterwards what the call changed. Reads do not load this module.

Every other call gets a snapshot. One that names a deletion also gets a copy of that, which has larger bounds, has refs
and files outside the project, and holds the call for a person if it is not complete.
"""

from __future__ import annotations

import _thread
import os
import sys

from node.base.projects.work_tree import is_within, resolved
from node.base.storage.checksummed import read_object, write_object
from node.hooks.undo.markers import call_name, drop_marker, find_marker, new_marker
from node.hooks.unsaved import UNSAVED, write_note
from node.undo.budget_check import check_budget, is_check_due
from node.undo.folders import is_work_tree
from node.undo.loss import IGNORED, NO_SPACE, OUTPUT, REASONS, TOO_MANY, TOO_SLOW, Deadline, Limits, NotSaved, new_id
from node.undo.snapshots.changes import PLACE, SAVED
from node.undo.snapshots.recorder import Recorder, note_protection

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Mapping
    from typing import Any

    from node.base.home.paths import Home
    from node.hooks.gate.call import Call

SAVE_BYTES_MAX = 200_000_000
SAVE_S = 2.0
"""Size of the copy of a named deletion, and the time for a snapshot. The copy gets three times as long, because past
its bounds a person is asked.
"""
HUNG_S = 10.0
"""Seconds after which a saving that hangs in the file system counts as failed; agents end a hook after 30."""
TREES_MAX = 64
"""Work trees of one call that get a snapshot; further ones are left out."""
NAMES_SHOWN = 5
"""Files that a message names; the others are counted."""


def _guarded(work: Callable[[], None]) -> NotSaved | str | None:
    """Work in a thread, so that neither a fault nor a hanging file system keeps the hook from replying.

    Returns:
        The reason why the store refused, the name of an unforeseen exception, or None.
    """
    errors: list[NotSaved | str | None] = []

    def end(error: NotSaved | str | None) -> None:
        errors.append(error)
        running.release()

    def run() -> None:
        try:
            work()
        except NotSaved as error:
            return end(error)
        return end(None)

    running, before = _thread.allocate_lock(), sys.unraisablehook
    running.acquire()
    sys.unraisablehook = lambda fault: end(fault.exc_type.__name__)
    _thread.start_new_thread(run, ())
    running.acquire(timeout=HUNG_S)
    sys.unraisablehook = before
    return errors[0] if errors else Deadline(HUNG_S).missed()


class BeforeCall:
    """The saving before one call.

    Args:
        settings: Those for the hook, from the file of the rules.
        waived: The folders in which a deletion needs no copy.
        is_allowed: The call was saved before, and its prompt is now answered with a yes.
    """

    def __init__(
        self,
        home: Home,
        call: Call,
        report: Mapping[str, Any],
        settings: Mapping[str, Any],
        *,
        waived: Iterable[str] = (),
        is_allowed: bool = False,
    ) -> None:
        self._home, self._call, self._report, self._settings = home, call, report, settings
        self._by = _plain(f"{report['agent']} {report['session'][:8]}")
        self._waived = [resolved(os.path.expanduser(folder)) for folder in waived]
        self._named: list[str] = []
        self._unsaved: list[str] = []
        self._marker = find_marker(home.undo_dir, report) if is_allowed else ""
        self._marker = self._marker or new_marker(home.undo_dir, report, f"{report['at_ms']}-{new_id()}")
        self._fields: dict[str, Any] = {"tops": [], "copy": "", "judged": [], "has_started": is_allowed}
        self._left_out: dict[str, str] = {}
        self._stored: dict[tuple[str, int], str] = {}
        self._discards = call.may_discard()

    def save(self) -> tuple[str, dict[str, str]]:
        """Save.

        Returns:
            A text for the model, and the question for a person if a named deletion has no complete copy. That has a
            ``text``, and the ``folder`` to which an "always" would apply.
        """
        told, cwd = [], self._call.cwd
        if failure := _guarded(self._take_snapshots):
            told.append(f"HiveMesh has no snapshot for undo before this call: {_why(failure)}.")
        error = _guarded(self._copy_named) if self._discards else None
        if not failure and not error:  # After a timeout there is no time for more.
            self._keep_budget()
        if self._fields["copy"]:
            part = "only a part of " if error else ""
            told.append(f"HiveMesh saved {part}what this call discards. {_hint(self._marker)}")
        elif error:
            told.append("HiveMesh could not save what this call discards.")
        if self._left_out:
            told.append(f"Left out of HiveMesh's copies, so undo cannot restore: {_with_reasons(self._left_out, cwd)}.")
        lost = [path for path in self._unsaved if self._needs_copy(path)]
        if error is None or (self._unsaved and not lost):
            return " ".join(told), {}
        folders = [self._folder_of(path) for path in lost]
        names = _listed(_relative(path, cwd) for path in (lost if len(lost) <= NAMES_SHOWN else folders))
        reason = f"it discards {names}, and no copy can be kept: {_why(error)}."
        return " ".join(told), {"text": reason, "folder": next(filter(self._may_waive, folders), "")}

    def withdraw(self) -> None:
        """Forget a call that does not run, so that an agent which keeps trying cannot fill the store."""
        import shutil  # slow to import

        drop_marker(self._marker)
        if self._fields["copy"]:
            shutil.rmtree(self._fields["copy"], ignore_errors=True)

    def _needs_copy(self, path: str) -> bool:
        """Check that a path or ref is neither waived, nor scratch outside the session's repository."""
        from node.hooks.gate.danger import is_scratch  # The hook after a call does without the gate.

        if any(is_within(path, folder) for folder in self._waived):
            return False
        if not is_scratch(path, self._call):
            return True
        tree = self._call.repository_of(path)
        return tree is not None and tree.common_dir == self._call.finder.nearest(self._call.own_top).common_dir

    def _folder_of(self, path: str) -> str:
        """Return the named folder around a lost file, or else its own folder, or else the file."""
        places = [*sorted(place for place in self._named if is_within(path, place)), os.path.dirname(path)]
        return next((place for place in places if os.path.isdir(place) and self._may_waive(place)), path)

    def _may_waive(self, path: str) -> bool:
        """Check that one answer for a path would not cover a whole work tree or the home."""
        is_wide = is_within(self._call.home, path) or is_within(self._call.own_top, path) or is_work_tree(path)
        return os.path.isabs(path) and not is_wide

    def _keep_budget(self) -> None:
        store, now_ms = self._home.undo_dir, self._report["at_ms"]
        if is_check_due(store, now_ms):
            _guarded(lambda: check_budget(store, self._settings.get("budget_bytes", 0), now_ms))

    def _write_marker(self) -> None:
        try:
            write_object(self._marker, self._fields, durable=False)
        except OSError as error:
            raise NotSaved(f"the copy cannot be made: {error.strerror}") from error

    def _take_snapshots(self) -> None:
        from node.hooks.undo.projects import described, moved_by, projects_of  # Only needed before a call.

        scopes, store, deadline = (
            projects_of(self._call, self._report["agent"]),
            self._home.undo_dir,
            Deadline(2 * SAVE_S),
        )
        tops, what = list(scopes), _plain(described(self._call))
        if not tops:
            return
        self._fields.update(tops=tops, judged=moved_by(self._call), what=what.removeprefix("before "))
        self._write_marker()
        call = [self._report[name] for name in ("agent", "session", "call_id")] if self._report["call_id"] else None
        for number, top in enumerate(tops):
            if number >= TREES_MAX:
                self._left_out[top] = TOO_MANY
                continue
            try:
                seconds = min(SAVE_S, deadline.left_s() / 2)
                with Recorder(store, top, seconds, self._settings.get("snapshots_bytes_max")) as recorder:
                    recorder.begin(
                        call_name(self._marker), self._marker, scopes.get(top), what=what, by=self._by, call=call
                    )
                    self._left_out |= {
                        f"{top}/{name}": why for name, why in recorder.untold(self._report["session"]).items()
                    }
                    if self._discards:
                        self._stored |= recorder.stored()
                    if scopes.get(top) is None:
                        tops += [inner for inner in recorder.nested if inner not in tops]
            except (NotSaved, OSError) as error:
                self._left_out[top] = TOO_SLOW if isinstance(error, NotSaved) else NO_SPACE
                note_protection(store, top, self._left_out[top])
        if len(tops) > len(scopes):
            self._fields["tops"] = tops[:TREES_MAX]
            self._write_marker()

    def _copy_named(self) -> None:
        from node.hooks.undo.calls import discards_of

        discards = discards_of(self._call)
        if not discards.losses:
            return
        self._fields["certain"] = discards.certain_paths()
        # These are slow to import.
        from contextlib import suppress

        from node.hooks.undo.revisions import completed
        from node.undo.save import save_only_copies

        losses = completed(discards, SAVE_S)
        self._named = [path for loss in losses for path in loss.paths]
        in_git = [name for loss in losses for name in loss.refs] + [loss.work_tree for loss in losses if loss.staged]
        self._unsaved = self._named + in_git
        limits = Limits(SAVE_BYTES_MAX, 3 * SAVE_S, self._settings.get("copies_bytes_max"))
        saved = save_only_copies(
            self._home.undo_dir,
            losses,
            what=discards.what,
            by=self._by,
            limits=limits,
            copy_id=_copy_id(self._marker),
            stored=self._stored,
        )
        if saved.copy:
            self._fields["copy"] = saved.copy.folder
            for name in saved.copy.files:
                self._left_out.pop(os.path.join(saved.copy.path, name), None)
        self._unsaved = sorted(saved.left_out)
        self._left_out |= saved.left_out
        # All kinds of files at these paths were judged here, so the hook after the call says nothing about them.
        self._fields["judged"] += [path for loss in losses if IGNORED in loss.kinds for path in loss.paths]
        self._fields["judged"] += saved.left_out
        with suppress(NotSaved):  # On a full disk, deleting a tool's folder must stay possible.
            self._write_marker()
        saved.check(limits)


def after_call(home: Home, report: Mapping[str, Any], marker: str, duration_ms: object = None) -> str:
    """Record what the call of a marker has changed; returns a text for the model if it destroyed work."""
    fields = read_object(marker) or {}
    started_ms = report["at_ms"] - duration_ms if isinstance(duration_ms, int) else None
    places: dict[str, str] = {}
    shared: list[str] = []

    def record() -> None:
        copied: Iterable[str] = ()
        if fields["copy"]:
            from node.undo.outcome import note_outcome

            copied = note_outcome(fields["copy"], fields.get("certain", []))
        for top in fields["tops"]:
            try:
                with Recorder(home.undo_dir, top, SAVE_S) as recorder:
                    destroyed = recorder.finish(call_name(marker), started_ms)
                    shared.extend(recorder.shared)
            except (NotSaved, OSError):
                continue  # The call stays listed as one whose changes are not known.
            places.update(
                {path: old[PLACE] for name, old in destroyed.items() if (path := f"{top}/{name}") not in copied}
            )

    if fields and report["tool_input"].get("run_in_background") is not True:
        _guarded(record)
    drop_marker(marker)
    told, cwd = [], os.path.realpath(report["cwd"] or "/")
    saved = [_relative(path, cwd) for path, place in sorted(places.items()) if place == SAVED]
    if saved and not fields["copy"]:
        who = "this call or a parallel one" if shared else "this call"
        told.append(f"HiveMesh has a copy of uncommitted work that {who} removed: {_listed(saved)}. {_hint(marker)}")
    lost = {
        path: place
        for path, place in places.items()
        if place not in (SAVED, OUTPUT) and not any(is_within(path, one) for one in fields.get("judged", ()))
    }
    if lost:
        names, by = _with_reasons(lost, cwd), _plain(f"{report['agent']} {report['session'][:8]}")
        told.append(f"This call removed files of which HiveMesh has no copy: {names}.")
        write_note(
            home.gate_dir, UNSAVED, report, f"{by} ran `{fields['what']}` in {_plain(cwd)}\n  not saved: {names}"
        )
    return " ".join(told)


def _copy_id(marker: str) -> str:
    return call_name(marker).partition("-")[2]


def _hint(marker: str) -> str:
    return f"If that was a mistake, your user can run `hivemesh undo {_copy_id(marker)} --destroyed`."


def _why(error: NotSaved | str) -> str:
    return _plain(error.why) if isinstance(error, NotSaved) else f"saving failed with {error}"


def _relative(path: str, cwd: str) -> str:
    path = path.removesuffix("/./")
    return "the work here" if path == cwd else _plain(path.removeprefix(cwd + "/"))


def _with_reasons(reasons: Mapping[str, str], cwd: str) -> str:
    paths = sorted(reasons, key=lambda path: (reasons[path] == OUTPUT, path))
    return _listed(f"{_relative(path, cwd)} ({REASONS[reasons[path]]})" for path in paths)


def _listed(names: Iterable[str]) -> str:
    shown = list(dict.fromkeys(names))
    more = f" and {len(shown) - NAMES_SHOWN} more" if len(shown) > NAMES_SHOWN else ""
    return ", ".join(shown[:NAMES_SHOWN]) + more or "uncommitted work"


def _plain(text: str) -> str:
    return "".join(one if one.isprintable() else "?" for one in text[:120])
