"""Gives a step's agent new words from its job, in place of the result of its next tool call."""

from __future__ import annotations

import os

from node.base.agents.registry import hook_of
from node.base.storage.checksummed import read_object
from node.hooks.count_before_limit import wait_written
from node.hooks.report import parse_object_untrusted

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

DIRECTIONS_FILE = "directions.json"
"""The words, in the gate's folder."""
HEARD = "-told/directions"
"""Behind the path of that folder, the file with the length of the words that the agent has had."""
WRITTEN_S = 3.0
"""Longest wait for the transcript to show a call."""
_HELD = "HiveMesh did not run this call, so that you first read these directions from the job's owner. Then continue."


def held_back(folder: str, report: dict[str, Any]) -> str:
    """Return the text with which a call is denied; empty if it may run.

    The other calls of the same reply are denied too, because the model has made them without the words. A sub-agent
    gets the words apart from its parent.
    """
    if not (words := read_object(f"{folder}/{DIRECTIONS_FILE}")):
        return ""
    mark = f"{folder}{HEARD}{report['subagent']}"
    length = str(len(words["text"]))
    try:
        os.makedirs(os.path.dirname(mark), exist_ok=True)
        with open(mark, "a+") as file:
            file.seek(0)
            heard, _, held_reply = file.read().partition(" ")
            if heard == length and not held_reply:
                return ""
            reply = _reply_of(report)
            file.truncate(0)
            if heard == length and reply != held_reply:
                file.write(length)
                return ""
            file.write(f"{length} {reply}")
    except OSError:
        return ""  # The job gives the words after the turn.
    return f"{_HELD}\n\n{words['text']}"


def _reply_of(report: dict[str, Any]) -> str:
    """Return the id of the model's reply that makes a call; empty if the transcript does not show it."""
    if hook_of(report["agent"]).writes_call_late and report["call_id"]:
        for line in wait_written(report, WRITTEN_S).splitlines():
            if report["call_id"].encode() in line:
                return str((parse_object_untrusted(line) or {}).get("message", {}).get("id", ""))
    return ""
