"""Translates a lesson into a permission rule of Claude Code, or into a line of CLAUDE.md."""

from __future__ import annotations

import re
from dataclasses import replace

from hive.advice.curriculum_text import exported_note
from hive.knowledge.lessons import Lesson
from hive.redaction.redact import contains_secret
from hive.shell.command_pattern import segments
from hive.shell.pattern import WIDE_END, matches
from hive.unit import APPROVE, GLOBAL, PERMISSION, Topic
from mesh.base.errors import Refused
from node.hooks.gate.learned import lesson_lines

_COMMAND = re.compile(r"[\w./][\w./+-]*(?: [\w./:=,+@%-]+)*", re.ASCII)
_DESTROYS = re.compile(r"(?:^|[ /])(?:rm|git(?: .+)? (?:push|reset|clean))(?: |$)")
"""Commands whose danger depends on the folder and its state, which a rule of Claude Code does not see."""
_HOST = re.compile(r"https?://([a-z0-9.-]+)/\*")
_PATH_TOOLS = {"Read": "Read", "Edit": "Edit", "Write": "Edit", "NotebookEdit": "Edit"}
"""Claude Code consults path rules under these two names only."""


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
    if _DESTROYS.search(command) or not lesson_lines(replace(topic, scope=GLOBAL, pattern=command), APPROVE):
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
