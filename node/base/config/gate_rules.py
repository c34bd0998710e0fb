"""Grammar of rule lines: an action, then ``name=value`` pairs (docs/reference/rule-language.md).

A line has the same text in the setting ``rules``, in a repository's file and in an explanation::

    deny command="git push --force*" say="ask Ana"
    when status=needs_you for=30s then=notify
    limit usd=5 per=session then=stop
"""

from __future__ import annotations

import re
import shlex
from collections.abc import Callable, Mapping
from typing import Any

from mesh.base.errors import Usage
from mesh.base.printable import escaped
from node.base.agents.registry import NAMES, one_of

LINE_CHARS_MAX = 2000
"""Characters of a rule; a longer line is invalid."""
LINES_MAX = 2000
"""Rules of the setting, or of one repository; more are an invalid setting, or make the repository's file count as
broken.
"""
ACTIONS = ("deny", "ask", "allow", "when", "limit", "waive")
WAIVABLE = (
    "recursive-delete",
    "force-push",
    "rewrite-history",
    "no-verify",
    "disks",
    "rights-for-all",
    "drop-data",
    "cloud-delete",
    "production",
    "kill-all",
    "network-to-shell",
    "publish",
    "read-keys",
    "open-shell",
)
"""Rows of the danger table that a ``waive`` line can name; the others protect the gate itself."""
EVERYWHERE_MARK = " # everywhere"
"""End of the lines in force that bind all machines, and that another machine may have written."""
ACCEPTED_MARK = " # accepted "
"""Stands before the id of the lesson or proposal from which a rule was made."""
MEASURES = ("usd", "tokens", "quota")
SESSION_ACTS = ("pause", "stop", "end", "compact", "restart")
"""Values of ``then`` with which a ``when`` line acts on a session."""
STATUSES = ("needs_you", "your_turn", "working", "limited", "stuck", "ended", "unknown")
HEALTH = (
    "context",
    "loop",
    "errors",
    "spike",
    "no_edits",
    "rereads",
    "cache",
    "stuck",
    "conflict",
    "retrying",
    "died",
    "unguarded",
    "api_error",
)

_FACTS = ("status", "health", "cost_usd", "context_pct", "errors", "conflict")
_SCOPE = ("project", "branch", "agent", "role")
_CIRCUMSTANCES = ("not_branch", "cost_usd_below", "recent_errors", "recent_errors_below", "hours")
_CONDITIONS = ("tool", "command", "path", "url", *_SCOPE, *_FACTS, *_CIRCUMSTANCES)
_NAMES = {
    "deny": (*_CONDITIONS, "language", "exact", "except", "sandbox", "say"),
    "ask": (*_CONDITIONS, "language", "exact", "say"),
    "allow": (*_CONDITIONS, "exact", "say", "danger", "plain"),
    "when": (*_FACTS, "inbox", *_SCOPE, "for", "times", "content", "then"),
    "waive": ("danger", "project", "path"),
    "limit": (*MEASURES, "per", "then", "project", "agent"),
}
_YES_OR_NO = ("yes|no", "yes or no")
_FORMS = {
    "status": ("|".join(STATUSES), f"one of {', '.join(STATUSES)}"),
    "health": ("|".join(HEALTH), f"one of {', '.join(HEALTH)}"),
    **dict.fromkeys(("cost_usd", "cost_usd_below"), (r"[0-9]{1,7}(\.[0-9]{1,6})?", "an amount such as 5 or 2.50")),
    **dict.fromkeys(("recent_errors", "recent_errors_below"), ("10|[0-9]", "a whole number from 0 to 10")),
    "usd": (r"(?=.*[1-9])[0-9]{1,7}(\.[0-9]{1,6})?", "dollars above 0, such as 2.50 or 1000 (no thousands separator)"),
    "tokens": (r"[1-9][0-9]{0,11}[km]?", "a whole number above 0 such as 500000, 500k or 20m"),
    "quota": (r"100|[1-9][0-9]?", "a percentage from 1 to 100, without %"),
    "per": ("session|task|project|day|week", "session, task, project, day or week"),
    "hours": (r"0?(1?[0-9]|2[0-3])-(?!0?\1\Z)0?(1?[0-9]|2[0-4])", "two different hours such as 9-18 or 22-6"),
    "context_pct": (r"100|[0-9]{1,2}", "a whole number from 0 to 100"),
    "errors": (r"[0-9]{1,6}", "a whole number"),
    "times": (r"[1-9][0-9]{0,5}", "a whole number above 0"),
    "for": (r"[0-9]{1,6}[smhd]?", "a duration such as 30s, 5m or 2h"),
    "project": (
        r"[a-z0-9._*-]{1,66}",
        "a project's name as `hivemesh fleet` shows it, or the whole name of its folder",
    ),
    "language": (r"[a-z][a-z0-9+#-]{0,31}", "one word, such as python or rust"),
    "role": (r"[a-z][a-z0-9_-]{0,31}", "a role's name without its project, such as reviewer"),
    # Any name, so that a repository's line for an agent of a later version does not make every call ask.
    "agent": ("[a-z]{1,16}", f"an agent's name, such as {one_of(NAMES[:3])}"),
    "inbox": (
        "any|permission|question|task|proposal|problem|gate",
        "any, permission, question, task, proposal, problem or gate",
    ),
    "content": _YES_OR_NO,
    "conflict": _YES_OR_NO,
    "exact": _YES_OR_NO,
    "plain": _YES_OR_NO,
    "sandbox": ("yes", "yes"),
    "danger": _YES_OR_NO,
}
"""Pairs whose case means nothing: the valid values as a regular expression, and in words."""
_SUBCOMMAND = (
    r"(push|commit|checkout|rebase|stash|filter-branch|publish|unpublish|destroy|prune|system prune|delete(?! "
    r"from\b)|(reset|clean|branch)(?= -))( |\Z)"
)
_QUOTED = r""""(?>[^"\\]|\\.)*+"|'[^']*+'"""
_WORD = re.compile(rf"""\s*+((?>[^\s"']|{_QUOTED})++)""")
_URL = r"""(?:\bhttps?:/|(?<![\w./~-])[\w-]++(?>\.[\w-]++)++(?::\d++)?)/[^\s"']*+"""
_SECRET = re.compile(rf"""(?i)(["']?)((?:webhook|ntfy)[:=]|(?<=then=)(?:webhook|ntfy) )\s*+(?>{_QUOTED}|\S)*+|{_URL}""")


class Rule:
    """A parsed rule; ``str`` gives the line as it was written, without a comment.

    Attributes:
        action: One of ``ACTIONS``.
        pairs: Checked values by name, without quotes.
    """

    __slots__ = ("action", "pairs", "text")

    def __init__(self, action: str, pairs: dict[str, str], text: str) -> None:
        self.action = action
        self.pairs = pairs
        self.text = text

    def __str__(self) -> str:
        return self.text

    def compiled(self, origin: str) -> dict[str, Any]:
        """Convert it to the JSON object that the gate matches: its pairs, ``action``, ``text``, ``id``, and a pattern's
        ``words``.
        """
        fields: dict[str, Any] = {"id": origin, "action": self.action, "text": self.text, **self.pairs}
        if "command" in fields and fields.get("exact") != "yes":
            fields["words"] = pattern_commands(fields.pop("command"))
        return fields

    def __eq__(self, other: object) -> bool:
        return isinstance(other, Rule) and (self.action, self.pairs) == (other.action, other.pairs)

    def __hash__(self) -> int:
        return hash((self.action, frozenset(self.pairs.items())))


class InvalidRule(Usage):
    """A line is not a rule; ``why`` is the cause without the line."""

    def __init__(self, line: str, why: str) -> None:
        shown = escaped(masked(line[:LINE_CHARS_MAX].strip()))[:120]
        example = {"limit": "limit usd=5 per=session then=stop", "waive": "waive danger=publish project=shop"}.get(
            shown[:5].lower(), 'deny command="git push --force*"'
        )
        super().__init__(f"the rule `{shown}` is not valid: {why}", hint=f"for example: {example}")
        self.why = why


def parse_rule_untrusted(line: str) -> Rule:
    """Parse one rule.

    Raises:
        InvalidRule: The message names the line, with its secrets masked, and the cause.
    """
    try:
        words, text = _split(line)
        action = words[0].lower() if words else ""
        if action not in ACTIONS:
            raise ValueError("it must begin with deny, ask, allow, waive, when or limit")
        pairs = _pairs(action, words[1:])
        _check_together(action, pairs)
    except ValueError as error:
        raise InvalidRule(line, str(error)) from None
    return Rule(action, pairs, text)


def format_rule(action: str, pairs: Mapping[str, str]) -> str:
    """Write a line that :func:`parse_rule_untrusted` reads as these pairs."""
    return " ".join([action, *(f"{name}={quoted(value)}" for name, value in pairs.items())])


def accepted_id(line: str) -> str:
    """Return the id of the lesson or proposal from which a line was made; empty for a typed one."""
    _, mark, name = line.rpartition(ACCEPTED_MARK)
    return name if mark and name.isalnum() else ""


def quoted(value: str) -> str:
    """Quote a value where it needs it."""
    if re.fullmatch(r"[\w@%+=:,./~-]+", value):
        return value
    return '"' + value.replace("\\", "\\\\").replace('"', '\\"') + '"'


def masked(line: str) -> str:
    """Hide the URLs and topics of notices in a line, also in one that does not parse."""
    if re.match(r"(?i)\s*(deny|ask|allow)\s", line) and not re.search(r"(?i)\bthen\s*=", line):
        return line
    return _SECRET.sub(lambda found: f"{found[1]}{found[2]}***{found[1]}" if found[2] else "***", line)


def pattern_commands(pattern: str) -> list[list[str]]:
    """Split the value of ``command=`` into commands, and those into words.

    Raises:
        ValueError: It is not a list of simple commands; the message is the cause.
    """
    lexer = shlex.shlex(pattern, posix=True, punctuation_chars=";&|<>")
    lexer.whitespace_split, lexer.commenters = True, ""
    try:
        words = list(lexer)
    except ValueError:
        raise ValueError("a quotation mark inside command is not closed") from None
    commands: list[list[str]] = [[]]
    for word in words:
        if not word or word.strip(";&|<>"):
            commands[-1].append(word)
        elif word.strip(";&|"):
            raise ValueError("command cannot hold a redirection; name the file with path=, or add exact=yes")
        else:
            commands.append([])
    if not any(word.strip() for command in commands for word in command):
        raise ValueError("command names no program")
    return [command for command in commands if command]


def lacks_program(pattern: str) -> bool:
    """Tell whether a pattern begins with a well-known subcommand, as ``push --force`` does, where a program
    must stand.
    """
    return re.match(_SUBCOMMAND, pattern) is not None


def pattern_from_substring(text: str) -> str:
    """Convert a text that claudectl looks for anywhere in a line to a pattern for ``deny``: a last long option may go
    on.
    """
    text = "* " * lacks_program(text.strip()) + text.strip()
    return text + "*" if re.search(r"(^| )--[\w-]+\Z", text[-200:]) else text


def _split(line: str) -> tuple[list[str], str]:
    """Split a line into unquoted words; also returns its text without the comment."""
    if len(line) > LINE_CHARS_MAX:
        raise ValueError(f"it has more than {LINE_CHARS_MAX} characters")
    line = line.replace("\t", " ").replace("\xa0", " ").strip()
    if not line.isprintable():
        raise ValueError("it contains a line break or an invisible character")
    words, at = [], 0
    while at < len(line) and not line[at:].lstrip().startswith("#"):
        found = _WORD.match(line, at)
        if found is None:
            raise ValueError("a quotation mark is not closed")
        if re.match(r"\w+=[“”„‘’«]", found[1]):
            raise ValueError('it has typographic quotation marks; use "')
        words.append(re.sub(_QUOTED, _unquoted, found[1]))
        at = found.end()
    return words, line[:at]


def _unquoted(found: re.Match[str]) -> str:
    inner = found[0][1:-1]
    return re.sub(r'\\([\\"])', r"\1", inner) if found[0][0] == '"' else inner


def _pairs(action: str, words: list[str]) -> dict[str, str]:
    pairs: dict[str, str] = {}
    for word in words:
        name, _, value = word.partition("=")
        name = name.lower()
        if not value.strip() or not name.isidentifier():
            raise ValueError(
                "the first word must be followed by name=value pairs, with no space around = and quotes around "
                "several words"
            )
        if name not in _NAMES[action]:
            raise ValueError(f"{action} has no {name[:20]}=; use {', '.join(_NAMES[action])}")
        if name in pairs:
            raise ValueError(f"{name}= is given twice; write two lines")
        if name == "project" and not value.isascii() and not {"*", "/"} & set(value):
            from mesh.base.names import project_from  # slow to import

            value = project_from(value)
        if (action, name) == ("waive", "danger"):
            value = value.lower()
        elif name in _FORMS:
            value = value.lower() if re.fullmatch(_FORMS[name][0], value.lower()) else _plain_form(name, value)
            if not re.fullmatch(_FORMS[name][0], value):
                raise ValueError(f"{name} must be {_FORMS[name][1]}")
        pairs[name] = value.lower() if action == "limit" else _READERS.get(name, str)(value)
    return pairs


def _plain_form(name: str, value: str) -> str:
    """Write an amount, count or duration in the one form that a rule's pairs have."""
    from mesh.base.quantities import parse_duration_s, plain_usd, read_count

    if "usd" in name:
        return plain_usd(value)
    try:
        return str(read_count(value) if name == "tokens" else parse_duration_s(value) if name == "for" else value)
    except Usage:
        return value


def _tool(value: str) -> str:
    if not re.fullmatch(r"[A-Za-z0-9_.:*-]{1,128}", value):
        raise ValueError("tool must be one name such as Bash, Edit or mcp__github__*")
    return value


def _then(value: str) -> str:
    kind, colon, rest = value.partition(":")
    kind = kind.lower()
    if kind in ("webhook", "ntfy"):
        if not re.fullmatch(r"(?i)https?://[^\s/?#]\S*", rest):
            raise ValueError(f"{kind} needs a URL that begins with https:// or http://")
    elif not ((kind in ("notify", *SESSION_ACTS) and not colon) or (kind in ("run", "say") and rest.strip())):
        raise ValueError(
            'then must be notify, webhook:URL, ntfy:URL, run:"COMMAND", say:"TEXT", pause, stop, end, '
            "compact or restart"
        )
    return kind + colon + rest


_READERS: dict[str, Callable[[str], str]] = {"tool": _tool, "then": _then}


def _check_limit(pairs: dict[str, str]) -> None:
    if len(pairs.keys() & MEASURES) != 1:
        raise ValueError("limit needs exactly one of usd=, tokens= and quota=")
    if "per" not in pairs and "quota" not in pairs:
        raise ValueError("limit needs per=session, task, project, day or week")
    if pairs.get("then") not in ("ask", "pause", "stop", "end"):
        raise ValueError("limit needs then=ask, pause, stop or end")
    if "*" in pairs.get("project", ""):
        raise ValueError("the project of a limit is one name, without *")
    if "agent" in pairs and "quota" not in pairs and pairs["per"] not in ("session", "task"):
        raise ValueError("agent= goes only with quota=, per=session or per=task")


def _check_when(pairs: dict[str, str]) -> None:
    if "then" not in pairs or not pairs.keys() & {*_FACTS, "inbox"}:
        raise ValueError(f"when needs then= and one of {', '.join(_FACTS)}, inbox")
    kind = pairs["then"].partition(":")[0]
    if "inbox" in pairs and (
        pairs.keys() & {*_FACTS, "branch", "role", "times"} or kind not in ("notify", "webhook", "ntfy")
    ):
        raise ValueError("inbox= goes only with project=, agent=, for=, content=, and then=notify, webhook or ntfy")
    if "content" in pairs and "inbox" not in pairs:
        raise ValueError("content= needs inbox=")


def _check_waiver(pairs: dict[str, str]) -> None:
    if pairs.get("danger") == "not-saved":
        if "project" in pairs or not pairs.get("path", "").startswith(("/", "~/")):
            raise ValueError("not-saved needs only path= with a folder that begins with / or ~/")
    elif pairs.get("danger") not in WAIVABLE:
        raise ValueError(f"danger must be one that can be waived: {', '.join(WAIVABLE)}, not-saved")
    elif "path" in pairs or "*" in pairs.get("project", "*"):
        raise ValueError("waive needs project= with one name, without *, and no path=")


def _check_together(action: str, pairs: dict[str, str]) -> None:
    if action == "waive":
        _check_waiver(pairs)
        return
    if action == "limit":
        _check_limit(pairs)
        return
    if action == "when":
        _check_when(pairs)
        return
    if not pairs.keys() & _CONDITIONS:
        raise ValueError("it needs a condition such as command=, path= or tool=")
    if pairs.get("exact") != "yes" and re.search(r"^(!|\$\{?HOME)|[?\\]|\{[^{},]*+,", pairs.get("path", "")):
        raise ValueError("path knows only /, *, ** and ~; write a line for each alternative")
    subjects = pairs.keys() & {"path", "url", "command", "exact"}
    if "except" in pairs and subjects != {"path"}:
        raise ValueError("except needs path=, and cannot be combined with command=, url= or exact=")
    if "sandbox" in pairs and subjects not in ({"path"}, {"url"}):
        raise ValueError("sandbox needs either path= or url=, and cannot be combined with command= or exact=")
    if "sandbox" in pairs and "url" in pairs and not re.fullmatch(r"[\w.-]+|\[[\da-fA-F:.]+\]", pairs["url"]):
        raise ValueError("with sandbox, url is a plain host")
    if "except" in pairs and not all(pairs["except"].split("|")):
        raise ValueError("except has an empty pattern")
    if "exact" in pairs and not pairs.keys() & {"command", "path", "url"}:
        raise ValueError("exact needs command=, path= or url=")
    if action == "allow" and len(pairs.keys() & {"command", "path", "url"}) > 1:
        raise ValueError("allow takes only one of command=, path= and url=")
    if (
        "command" in pairs
        and pairs.get("exact") != "yes"
        and len(pattern_commands(pairs["command"])) > 1
        and action == "allow"
    ):
        raise ValueError("allow names one command; write a line for each, or add exact=yes")
    if pairs.get("plain") == "yes":
        _check_plain(pairs)


def _check_plain(pairs: dict[str, str]) -> None:
    if not pairs.keys() & {"command", "path"} or "yes" in (pairs.get("exact"), pairs.get("danger")):
        raise ValueError("plain needs command= or path=, and goes with neither exact nor danger")
    if "*" in pairs.get("command", ""):
        from hive.shell.parts import is_listed  # slow to import

        if not is_listed(" ".join(pattern_commands(pairs["command"])[0])):
            raise ValueError(
                "with plain=yes, * may only follow a command whose harmless options are known, as in `pytest *`"
            )
