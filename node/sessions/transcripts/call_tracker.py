"""Passes the calls of any agent to the hive's tracker."""

from __future__ import annotations

import functools
import posixpath
from collections.abc import Iterable

from hive.observation.command_kinds import checksum
from hive.observation.tracker import Change, Tracker, TrackerState
from hive.shell.pattern import tool_name
from node.base.agents.calls import replaced_text
from node.base.agents.transcript import ToolCall, ToolResult, fit
from node.sessions.transcripts.activity import NO_ACTIVITY, Activity, ActivityRecorder
from node.sessions.transcripts.stored_paths import concealed

PATCH_SINCE = "patch since "
"""Start of the id for a patch whose hooks got an id that is not in the transcript; the time of its call follows
(Codex).
"""


@functools.lru_cache(1024)
def absolute(path: str, cwd: str | None) -> str:
    """Return the path of an edited file as it is stored; a name with a secret gives way to its checksum."""
    whole = fit(posixpath.normpath(path if path.startswith("/") else posixpath.join(cwd or "", path)), 2_048)
    return fit(concealed(whole), 1_024)


def checksums(call: ToolCall) -> tuple[int, int]:
    """Return the checksums of the old and the new text of an edit."""
    old, new = replaced_text(call.tool, call.input) if call.edits else ("", "")
    return checksum(old), checksum(new)


class CallTracker(Tracker):
    """Tracker that takes the types of transcripts.

    Attributes:
        unattributed: Calls about which a person may have been asked, while the transcript does not say who decided.
    """

    def __init__(self, state: TrackerState, activity: Activity = NO_ACTIVITY) -> None:
        super().__init__(state)
        self.activity = ActivityRecorder(activity)
        self.unattributed: set[str] = set()

    def finished(self, tool: str, subject: str, result: ToolResult, at_ms: int, cwd: str | None) -> None:
        """Take the result of a call; one that was refused, stopped or left running has no outcome."""
        if result.blocked:
            self.blocked(tool_name(tool), result.call_id, at_ms, result.output)
        if not result.complete or result.verdict == "deny":
            return
        if tool_name(tool) == "Bash":
            self.ran(result.call_id, at_ms, result.failed, subject, result.output, cwd or "")
        else:
            self.used(tool, result.call_id, at_ms, result.failed, result.output)

    def followed(self, tool: str, subject: str, mark: int, result: ToolResult, at_ms: int, cwd: str | None) -> None:
        """Take the result of a call; ``mark`` is the checksum of its subject before redaction."""
        self.finished(tool, subject, result, at_ms, cwd)
        if result.complete and result.verdict != "deny":
            self.activity.called(tool, subject, mark, result, at_ms, bool(self._errors & 1))

    def patch_ended(self, called_ms: int, result: ToolResult, at_ms: int) -> None:
        """Take the end of a patch about which a person may have been asked."""
        if result.complete:
            self.unattributed.add(name := f"{PATCH_SINCE}{called_ms}")
            self.outcomes[name] = ("" if result.verdict else "failed" if result.failed else "ok", at_ms)

    def changed(self, call_id: str, at_ms: int, paths: Iterable[str], old: int, new: int) -> None:
        """Take the files that a call has edited."""
        for path in paths:
            self.edited(Change(call_id, at_ms, path, old, new))

    def skimmed(self, call: ToolCall, result: ToolResult, at_ms: int, cwd: str | None) -> None:
        """Take a call together with its result."""
        self.finished(call.tool, call.subject, result, at_ms, cwd)
        if call.edits and not result.failed:
            self.changed(call.call_id, at_ms, [absolute(path, cwd) for path in call.edits], *checksums(call))
