"""Patterns of tool calls: derives one from a command line, path or URL, and matches later calls against it.

A pattern is a line of words with one kind of wildcard, ``*``. A literal star, space, quote or backslash inside a word
is escaped with a backslash. In an approval ``*`` matches only plain relative words inside the folder, and only after
programs listed in ``hive.shell.programs``; any other command must match as a whole line. A text that contained a
secret has no pattern. A denial may cover more, see :func:`hive.shell.command_pattern.denial_pattern`.

Two tool calls match the same pattern if :func:`pattern_of` gives the same result for both. Hand-written patterns obey
the same rules.

A line of several commands teaches a pattern for each (:func:`taught_patterns`). Wide patterns generalise the commands
of ``hive.shell.plain_programs``. Stored lessons fix the meaning of ``pytest *``, so such a pattern is written
``pytest -... *``, where ``-...`` stands for the options of that table.
"""

from __future__ import annotations

import posixpath
import re
import unicodedata

from hive.redaction.redact import PLACEHOLDERS, redact, strip_hidden
from hive.shell import command_pattern as commands
from hive.shell.command_pattern import escape, is_open, segments
from hive.shell.parts import OTHER, Part, is_listed, parts_of, pattern_text
from hive.shell.placeholders import covers

PATTERN_BYTES_MAX = 512
"""Bytes of a pattern. A longer one is replaced by the exact text, and if that is too long as well, nothing is learned;
a peer's lesson with a longer one is ignored."""
SUBJECT_CHARS_MAX = 8192
"""Characters of a command line, path or URL that a pattern is made from; nothing is learned from a longer one."""
WILDCARDS_MAX = 8
"""Wildcards in one pattern; with more, a command is learned as its exact text and a hand-written pattern is refused."""
WIDE_END = " -... *"
"""End of a pattern that covers a command's harmless options and plain operands."""

_TOOLS = {
    "exec_command": "Bash",
    "shell": "Bash",
    "local_shell": "Bash",
    "local_shell_call": "Bash",
    "run_shell_command": "Bash",
    "bash": "Bash",
    "write_file": "Write",
    "write": "Write",
    "read_file": "Read",
    "read": "Read",
    "replace": "Edit",
    "edit": "Edit",
    "MultiEdit": "Edit",
    "apply_patch": "Edit",
    "web_fetch": "WebFetch",
    "webfetch": "WebFetch",
}
_KINDS = {
    "Bash": "command",
    "Read": "path",
    "Write": "path",
    "Edit": "path",
    "NotebookEdit": "path",
    "NotebookRead": "path",
    "LS": "path",
    "Glob": "path",
    "Grep": "path",
    "WebFetch": "url",
}
_TOOL_NAME = re.compile(r"[A-Za-z][A-Za-z0-9_.:-]{0,63}\Z")
_URL = re.compile(
    r"(https?)://([A-Za-z0-9.-]{1,253}(?::[0-9]{1,5})?|\[[0-9A-Fa-f:]{2,39}\](?::[0-9]{1,5})?)(?:[/?#]|\Z)"
)
_EXTENSION = re.compile(r".+(\.[A-Za-z0-9]{1,10})\Z")
_FOLDER_DEPTH_MIN = 1
"""Slashes that a session's folder must contain before paths are made relative to it; excludes ``/`` and ``~``."""
_TRAILER = re.compile(r"(?im)^(?:co-authored|signed-off)-by: [\w .()-]++<<email>>$")
"""A commit message's last line, whose redacted address hides nothing of the command."""
_BLANKS = re.compile(r"[ \t]+")
_QUOTING = re.compile(r"['\"\\\\#]")
"""Characters that make blanks part of a word; a line with one of them keeps its blanks as they are."""


def tool_name(tool: str) -> str:
    """Normalise an agent's name of a tool: Codex's ``exec_command`` becomes ``Bash``."""
    return _TOOLS.get(tool, tool)


def is_tool_name(tool: str) -> bool:
    """Return whether a text is a valid, normalised tool name."""
    return _TOOL_NAME.match(tool) is not None and tool_name(tool) == tool


def kind_of(tool: str) -> str:
    """Return the kind of a tool's argument: ``command``, ``path``, ``url`` or ``other``."""
    return _KINDS.get(tool_name(tool), "other")


def pattern_of(tool: str, subject: str, *, folder: str = "", denied: bool = False) -> str | None:
    """Derive the pattern of a tool call.

    Args:
        tool: The agent's name of the tool.
        subject: The command line, file path or URL, original or redacted: both give the same pattern.
        folder: The session's absolute working folder; if it is empty, absolute paths stay absolute.
        denied: The call was denied, or is compared with denied ones.

    Returns:
        A pattern of at most PATTERN_BYTES_MAX bytes. None if the subject is empty, too long or not in NFC, contains a
        secret or hidden characters, or has several lines that cannot be parsed.
    """
    tool, clean = tool_name(tool), _clean(subject)
    if clean is None:
        return None
    kind = kind_of(tool)
    if kind == "command":
        pattern = _command_pattern(clean.strip(" \t\n"), denied)
    elif kind == "path":
        pattern = _path_pattern(clean, folder)
    elif kind == "url":
        pattern = _url_pattern(clean)
    else:
        pattern = escape(clean, space=False)
    return None if pattern is None or pattern_problem(tool, pattern) or redact(pattern) != pattern else pattern


def taught_patterns(tool: str, subject: str, *, folder: str = "", denied: bool = False) -> list[str]:
    """List the patterns that an answer counts for; the arguments are those of :func:`pattern_of`.

    A yes counts for each command of a line, the main one first. A no counts for the one command that outranks the
    others, and otherwise for the line as a whole.
    """
    parts = sorted(_separate_parts(tool, subject, folder), key=lambda part: -part.rank)
    if denied:
        parts = parts[:1] if len({part.pattern for part in parts if part.rank == parts[0].rank}) == 1 else []
    found = [lesson_pattern(part, denied=denied) for part in parts]
    if not found or (len(found) == 1 and WIDE_END not in (found[0] or "") and _is_whole(parts[0], subject)):
        found = [pattern_of(tool, subject, folder=folder, denied=denied)]
    return list(dict.fromkeys(filter(None, found)))


def covering_patterns(tool: str, subject: str, *, folder: str = "") -> list[list[str]]:
    """List, for each command of a line, the learned patterns that cover it, the narrowest first; empty if it cannot be
    split.
    """
    found = ((pattern_of(tool, _text(part)), _wide_pattern(part)) for part in _separate_parts(tool, subject, folder))
    return [list(dict.fromkeys(filter(None, patterns))) for patterns in found]


def split_commands(line: str, folder: str = "") -> list[str]:
    """Split a line into the texts of its commands; empty unless each means the same without the others."""
    return [_text(part) for part in _separate_parts("Bash", line, folder)]


def lesson_pattern(part: Part, *, denied: bool = False) -> str | None:
    """Choose the pattern of the lesson in which an answer to one command counts: the one that all versions read, if
    there is one.
    """
    return pattern_of("Bash", _text(part), denied=denied) or _wide_pattern(part)


def _separate_parts(tool: str, line: str, folder: str) -> list[Part]:
    clean = _clean(line) if kind_of(tool) == "command" else None
    if clean is None and kind_of(tool) == "command" and len(line) <= SUBJECT_CHARS_MAX and strip_hidden(line) == line:
        clean = _clean(_TRAILER.sub("", redact(line)))
    parts = parts_of(clean, redact(folder)) if clean else []
    return parts if all(part.alone for part in parts) else []


def _is_whole(part: Part, line: str) -> bool:
    """Check that a part is all of its line but for quotes, so that its lesson keeps the line's spelling."""
    return re.sub(r"""[\s'"\\]""", "", redact(line)) == re.sub(r"""[\s'"\\]""", "", _text(part))


def _text(part: Part) -> str:
    return pattern_text(part.words)


def _wide_pattern(part: Part) -> str | None:
    if part.rank == OTHER or part.pattern[-1] != "*":
        return None
    pattern = " ".join(part.pattern[:-1]) + WIDE_END
    return None if pattern_problem("Bash", pattern) else pattern


def _clean(subject: str) -> str | None:
    """Redact a subject; None if nothing may be learned from it."""
    if not subject or len(subject) > SUBJECT_CHARS_MAX or not unicodedata.is_normalized("NFC", subject):
        return None
    clean = redact(subject)
    return None if strip_hidden(subject) != subject or any(word in clean for word in PLACEHOLDERS) else clean


def _command_pattern(line: str, denied: bool) -> str | None:
    found = commands.denial_pattern(line) if denied else commands.approval_pattern(line)
    if found is not None and len(segments(found)) <= WILDCARDS_MAX + 1 and len(found.encode()) <= PATTERN_BYTES_MAX:
        return found
    exact = line if _QUOTING.search(line) else _BLANKS.sub(" ", line)
    return exact.replace("\\", "\\\\").replace("*", "\\*")


def _path_pattern(path: str, folder: str) -> str:
    inside = _inside(path, folder)
    parent, name = posixpath.split(inside)
    extension = _EXTENSION.match(name)
    if not parent or not extension or not is_open(inside) or inside.startswith("./"):
        return escape(path if inside.startswith("/") else inside, space=False)
    return f"{escape(parent, space=False)}/*{extension[1]}"


def _inside(path: str, folder: str) -> str:
    """Make a path relative to the session's folder; returned unchanged if it is outside or not plain."""
    root = redact(folder).rstrip("/")
    if root.count("/") < _FOLDER_DEPTH_MIN or not root.startswith(("/", "~/")) or not path.startswith(f"{root}/"):
        return path
    rest = path[len(root) + 1 :]
    return rest if is_open(rest) else path


def _url_pattern(url: str) -> str | None:
    found = _URL.match(url)
    return f"{found[1]}://{found[2].lower()}/*" if found else None


def pattern_problem(tool: str, pattern: str) -> str | None:
    """Validate a pattern from any source.

    It must name a tool and a first argument, have few wildcards and no hidden characters, and no wildcard where a
    program would accept another program, because that would match nearly everything.

    Args:
        tool: The tool the pattern is for.
        pattern: Any text.

    Returns:
        The reason why it is invalid, as a phrase, or None.
    """
    if not is_tool_name(tool):
        return "the name of the tool is not valid"
    if not 1 <= len(pattern.encode(errors="replace")) <= PATTERN_BYTES_MAX:
        return "it is empty or too long"
    if not is_plain(pattern) or pattern != " ".join(pattern.split(" ")).strip() or "  " in pattern:
        return "it contains control, hidden or surplus characters"
    if not well_escaped(pattern) or wildcards(pattern) > WILDCARDS_MAX or "**" in pattern:
        return "it has too many wildcards or a broken escape"
    kind = kind_of(tool)
    if kind == "command":
        is_wide = pattern.endswith(WIDE_END) and is_listed(pattern.removesuffix(WIDE_END) + " *")
        return None if is_wide else commands.command_problem(pattern)
    if kind == "url":
        return None if _URL.match(pattern.split("*", 1)[0]) else "it names no host"
    if kind == "path":
        first = pattern.lstrip("/").removeprefix("~/").split("/", 1)[0]
        return "it names no folder or file" if not first or wildcards(first) else None
    return "it names no first argument" if pattern.startswith("*") else None


def is_plain(text: str) -> bool:
    """Return whether a text is free of control, bidirectional, zero-width, private, unassigned and line-break
    characters.
    """
    return text.isprintable() or not any(
        unicodedata.category(c)[0] == "C" or unicodedata.category(c) in ("Zl", "Zp") for c in text
    )


def wildcards(pattern: str) -> int:
    """Count the unescaped stars in a pattern."""
    return len(segments(pattern)) - 1


def well_escaped(pattern: str) -> bool:
    """Return whether a pattern does not end in the middle of an escape."""
    return (len(pattern) - len(pattern.rstrip("\\"))) % 2 == 0


def matches(pattern: str, tool: str, subject: str, *, folder: str = "", denied: bool = False) -> bool:
    """Match a tool call against a pattern.

    Args:
        pattern: Any text; an invalid pattern matches nothing.
        tool: The agent's name of the tool.
        subject: The command line, path or URL.
        folder: The session's absolute working folder.
        denied: The lesson is a denial, which may match more.

    Returns:
        True if the call has this pattern, or if a hand-written pattern covers it: same program and options, plain words
        in place of the wildcards. Takes time linear in the subject.
    """
    tool = tool_name(tool)
    if pattern_problem(tool, pattern):
        return False
    seen = pattern_of(tool, subject, folder=folder)
    if seen is None or seen == pattern or not wildcards(pattern):
        return seen == pattern
    kind = kind_of(tool)
    if kind == "command":
        if pattern.endswith(WIDE_END):
            return [_wide_pattern(part) for part in _separate_parts(tool, subject, folder)] == [pattern]
        if denied and pattern_of(tool, subject, denied=True) == pattern:
            return True
        return commands.command_covered(pattern, redact(subject))
    if kind == "path":
        return _path_covered(pattern, _inside(redact(subject), folder))
    return kind == "url" and _url_covered(pattern, subject)


def _path_covered(pattern: str, path: str) -> bool:
    """Match a path part by part; a part matched by a wildcard must be plain, and no part may be sensitive."""
    asked, given = path.split("/"), pattern.split("/")
    if len(asked) != len(given) or commands.is_sensitive(path):
        return False
    pieces = [segments(part) for part in given]
    return all(covers(p, a) and (len(p) == 1 or is_open(a)) for p, a in zip(pieces, asked, strict=True))


def _url_covered(pattern: str, url: str) -> bool:
    found = _URL.match(url)
    if not found:
        return False
    origin = f"{found[1]}://{found[2].lower()}"
    return covers(segments(pattern), origin + (url[len(origin) :] or "/"))
