"""Finds valid rule lines that cannot match what they seem to name, and the lines that would.

Such a line stays valid, because a released version took it. Only spellings that no right line has are reported.
"""

from __future__ import annotations

import re
from collections.abc import Callable, Iterable
from difflib import get_close_matches
from typing import NamedTuple
from unicodedata import category

from hive.shell.file_arguments import is_known_program
from node.base.agents.registry import NAMES, names_with, refusal
from node.base.config.gate_rules import InvalidRule, Rule, format_rule, lacks_program, parse_rule_untrusted
from node.hooks.gate.call import tool_name
from node.hooks.gate.patterns import WITH_SUBCOMMAND
from node.hooks.gate.rules.lookalikes import describe, plain_spelling

LINES_SHOWN_MAX = 8
"""Lines that are offered in place of one; with more, none is."""
_QUOTED = r"""'[^']*+'|"(?>[^"\\]|\\.)*+\""""
_DASHES = "\u2010-\u2015\u2212"
_GROUP = (
    r"(?<![$\w])\((?:\?:)?([^()|]*+(?>\|[^()|]*+)++)\)|(?<=\w)\(([^()|]*+(?>\|[^()|]*+)++)\)|(?<!\$)\{([^{},:]*+(?>,"
    r"[^{},:]*+)++)\}"
)
_WILDCARD = r"\?|\[[\w-]+\]"
_PROSE = ("echo", "printf", "select", "insert", "update", "grant", "revoke", "alter", "drop", "truncate", "create")
"""Programs and SQL statements whose words have commas."""
_TAKE_LISTS = ("kubectl", "oc", "chmod", "setfacl", "ansible")
"""Programs whose operands may be lists with commas."""
_TOOLS = ("Bash", "Read", "Edit", "Write", "Grep", "Glob", "WebFetch", "WebSearch")
_LIST, _REGEX = "is one pattern, not a list", "knows only *, not regular expressions"

Reading = tuple[str, list[str]] | None
"""Why a value matches nothing, and the values that were probably meant."""


class Unmatched(NamedTuple):
    """The cause, and the lines to use instead; there may be none."""

    why: str
    instead: list[str]

    def __str__(self) -> str:
        return self.why + (f"; write {' and '.join(f'`{line}`' for line in self.instead)}" if self.instead else "")


def find_unmatched(line: str) -> Unmatched | None:
    """Check one line; None also for an invalid one, which is reported as that."""
    try:
        rule = parse_rule_untrusted(line)
    except InvalidRule:
        return None
    causes, variants = [], [rule.pairs]
    for name, read in _READERS.items():
        is_literal = rule.pairs.get("exact") == "yes" and name in ("command", "path", "url")
        if name in rule.pairs and not is_literal and (found := _settled(read, rule.pairs[name])):
            causes.append(f"{name}= {found[0]}")
            variants = [pairs | {name: value} for pairs in variants for value in found[1]]
    if not causes:
        return _impossible(rule)
    # No allow line for every program is offered.
    is_wide = rule.action == "allow" and any(pairs.get("command", "").startswith("*") for pairs in variants)
    return Unmatched(", and ".join(causes), [] if is_wide else _valid(rule.action, variants))


def _settled(read: Callable[[str], Reading], value: str) -> Reading:
    """Read a value until nothing is wrong with it, since it can have several mistakes."""
    if (first := read(value)) is None:
        return None
    values = first[1]
    for _ in range(4):
        if len(values) > LINES_SHOWN_MAX:
            break
        again = [one for value in values for one in (read(value) or ("", [value]))[1]]
        if again == values:
            return first[0], list(dict.fromkeys(values))
        values = again
    return first[0], []


def _valid(action: str, variants: list[dict[str, str]]) -> list[str]:
    # The target of a notice is a secret.
    if len(variants) > LINES_SHOWN_MAX or action == "when":
        return []
    try:
        return [str(parse_rule_untrusted(format_rule(action, pairs))) for pairs in variants]
    except InvalidRule:
        return []


def _pieces(separator: str, value: str) -> list[str]:
    return [piece.strip() for piece in re.split(separator, value) if piece.strip()]


def _alternatives(value: str, bare: str) -> list[str]:
    """Write out the first ``(a|b)`` or ``{a,b}``; ``bare`` is the value with its quoted parts blanked."""
    if not (found := re.search(_GROUP, bare)):
        return []
    return [
        value[: found.start()] + one + value[found.end() :]
        for one in value[found.start() + 1 : found.end() - 1].removeprefix("?:").split("," if found[3] else "|")
    ]


def _glob(value: str) -> str:
    """Turn a regular expression into a pattern."""
    value = re.sub(r"\\s[+*]?", " ", value.removeprefix("^").removesuffix("$")).replace("\\b", "")
    return re.sub(r"(?<!\\)\.[*+]|\\[dwS][+*]?", "*", value).replace("\\.", ".")


def _plain_dashes(found: re.Match[str]) -> str:
    """Smart punctuation makes one long dash of ``--``, and word processors a short one of either."""
    is_long = len(found[1]) > 1 or (len(found[2]) > 1 and (found[1] == "\u2014" or len(found[2]) > 3))
    return ("--" if is_long else "-") + re.sub(f"[{_DASHES}]", "-", found[2])


def _lookalikes(value: str, plain: str) -> Reading:
    if plain == value:
        return None
    odd = next(one for one in value if value.count(one) > plain.count(one))
    return f"has the character {describe(odd)}", [plain]


def _plain_words(value: str) -> Reading:
    return _lookalikes(value, re.sub(r"[^\s/]+", lambda word: plain_spelling(word[0], is_name=True), value))


def _enclosed(value: str) -> Reading:
    """Find a second pair of quotes, or spaces, around a whole value."""
    if found := re.fullmatch(r"""(['"`])([^'"`]+)\1|<([^<>]+)>""", value):
        return "has marks around it that count as its text", [found[2] or found[3]]
    return ("begins or ends with a space", [value.strip()]) if value != value.strip() else None


def _command_characters(value: str, bare: str) -> Reading:
    """Check the characters of a command; those between quotes may be any text."""
    plain, words = value, list(re.finditer(r"\S+", bare))
    if not words:
        return None
    for word in reversed(words):
        text = value[word.start() : word.end()]
        if text == word[0]:
            is_name = word is not words[0] and ("/" in text or "." in text or text.isalpha())
            plain = plain[: word.start()] + plain_spelling(text, is_name=is_name) + plain[word.end() :]
    if plain != value:
        return _lookalikes(value, plain)
    # Subcommands and options are ASCII in every language, and have no wildcards of the shell.
    program, *rest = (word[0] for word in words)
    fixed = [word.partition("=")[0] for word in rest if word.startswith("--")]
    if program in WITH_SUBCOMMAND and program not in NAMES:
        fixed += [word for word in rest[:1] if word[0] != "-" and not {".", "/"} & set(word)]
    signs = [one for one in program.rpartition("/")[2] if category(one)[0] in "PS"]
    if odd := next((one for one in "".join(signs + fixed) if not one.isascii()), None):
        return f"has the character {describe(odd)}", []
    if any(re.search(_WILDCARD, word) for word in (program.rpartition("/")[2], *fixed)):
        return "knows only *, not ? or [...]", [re.sub(_WILDCARD, "*", value)]
    if len(words) == 1 and " " in value.strip() and "/" not in value.split()[0]:
        return _enclosed(value)
    return None


def _command(value: str) -> Reading:
    bare = re.sub(_QUOTED, lambda found: "_" * len(found[0]), value)
    words = bare.split() or [""]
    option = rf"(?<!\S)([-{_DASHES}]{{1,2}})([A-Za-z][A-Za-z0-9{_DASHES}-]*+)"
    if any(not found[0].isascii() for found in re.finditer(option, bare)):
        return "has a typographic dash", [
            re.sub(option, lambda found: found[0] if found[0].isascii() else _plain_dashes(found), value)
        ]
    if found := re.fullmatch(r"Bash\((.+)\)|`([^`]+)`|\$ (.+)", value):
        return "must be the command alone", [found[found.lastindex or 0]]
    if found := re.fullmatch(r"(.+?)(?: ?\u2026| \.\.\.)", bare):
        return None if words[0] == "go" else ("covers further words by itself", [value[: found.end(1)]])
    if alternatives := _alternatives(value, bare):
        return "knows no alternatives", alternatives
    if lacks_program(value):
        return "must begin with a program, or with * for any", [f"* {value}"]
    subcommand = words[1:2] if words[0] in WITH_SUBCOMMAND else []
    if re.search(
        r"^\^|[\w*)]\$\Z|\\[sbdwS](?![A-Za-z]{2})|\\s[+*]|\.\+|^\.\*|\.\* ?--\w|^\w+\.\*[-\w]|(?<!\S)--?[\w-]+\.\*",
        bare,
    ) or ".*" in "".join(subcommand):
        pattern = re.sub(r"\*(?=-)", " ", _glob(value)).strip("* ")
        return _REGEX, [" ".join(word for word in pattern.split() if word != "*") + "*" * value.endswith((".*", ".*$"))]
    comma = rf"(?<=[^\s,])(?<!\s-\w),(?:\s+|\Z|(?={re.escape(words[0])}\s))"
    if (
        words[0].lower() not in _PROSE
        and "_" * 2 not in bare
        and (re.search(comma, bare) or ("," in words[0] and "=" not in words[0]))
    ):
        return _LIST, _pieces("," if "," in words[0] else comma, value)
    if "_" * 2 not in bare and len(commands := _joined_commands(words)) > 1:
        return _LIST, commands
    return _command_characters(value, bare)


def _joined_commands(words: list[str]) -> list[str]:
    """Split ``fly deploy,vercel deploy``, but not the lists that programs take, such as ``ps -o pid,user``."""
    if words[0].lower() in (*_PROSE, *_TAKE_LISTS):
        return []
    commands = [[words[0]]]
    for at, word in enumerate(words[1:], 1):
        last, _, program = word.partition(",")
        goes_on = at + 1 < len(words)
        if words[at - 1].startswith("-"):
            is_command = goes_on and program in WITH_SUBCOMMAND
        else:
            is_command = goes_on or program in WITH_SUBCOMMAND or is_known_program(program)
        is_value = "=" in last or re.fullmatch(r"-\w|-W\w|", last)
        if is_command and not is_value and re.fullmatch(r"(\./)?[A-Za-z][\w.-]*", program):
            commands[-1].append(last)
            commands.append([program])
        else:
            commands[-1].append(word)
    return [" ".join(command) for command in commands]


def _are_paths(pieces: Iterable[str], form: str) -> bool:
    return all(re.fullmatch(form, piece) for piece in pieces)


def _path(value: str) -> Reading:
    if reading := _plain_words(value) or _enclosed(value):
        return reading
    if alternatives := _alternatives(value, value):
        return "knows no alternatives", alternatives
    if value.startswith("^") or re.search(r"\.\w+\$\Z", value):
        return _REGEX, [_glob(value)]
    if re.search(r"\[(?:[0-9]-[0-9]|[a-z]-[a-z]|[A-Z]-[A-Z])+\]", value):
        return "knows no ranges of characters", [re.sub(r"\[[\w-]+\]\**", "*", value)]
    if found := re.fullmatch(r"\$\{?[A-Z_]+\}?/(.+)", value):
        return "knows no variables", [f"**/{found[1]}"]
    if found := re.fullmatch(r"(?:Read|Edit|Write)\((.+)\)", value):
        return "must be the path alone", [found[1]]
    listed, spaced = _pieces("[,;|]", value), value.split()
    # "Smith, John.pdf" and "*,v" are names of files.
    if (
        listed != [value.strip()]
        and listed
        and (_are_paths(listed[1:], r"[*.~/].*|\S*/\S*") or _are_paths(listed, r"\S*\.\w+|\S+/"))
    ):
        return _LIST, listed
    return (_LIST, spaced) if len(spaced) > 1 and _are_paths(spaced, r"\**\.\S+|\*\*/\S+|\S+/") else None


def _url(value: str) -> Reading:
    authority = value.split("://", 1)[-1].partition("/")[0]
    dashed = value.replace(authority, re.sub(f"[{_DASHES}]", "-", authority), 1)
    if reading := _lookalikes(value, dashed) or _plain_words(value) or _enclosed(value):
        return reading
    if alternatives := _alternatives(value, value):
        return "knows no alternatives", alternatives
    if value.startswith(("^", ".*")) or value.endswith("$") or "\\." in value or "https?:" in value:
        return _REGEX, [_glob(re.sub(r"https\?://", "", value))]
    if value.lower().startswith("domain:"):
        return "must be the address alone", [value[7:]]
    host = value.split("://", 1)[-1].partition("/")[0]
    is_list = re.search(r"[,|\s]", host) or re.search(r"[,|] ?https?://|, ", value.partition("?")[0])
    return (_LIST, _pieces(r"[,|\s]", value)) if is_list else None


def _branch(value: str) -> Reading:
    dashed = re.sub(f"[{_DASHES}]", "-", value)
    if reading := _lookalikes(value, dashed) or _plain_words(value) or _enclosed(value):
        return reading
    if alternatives := _alternatives(value, value):
        return "knows no alternatives", alternatives
    if value.startswith("^") or value.endswith(("$", "/.*", "-.*")) or "\\" in value:
        return _REGEX, [_glob(value)]
    if re.search(_WILDCARD, value):
        return "knows only *, not ? or [...]", [re.sub(_WILDCARD, "*", value)]
    if value.startswith("!"):
        return "knows no !, for which there is not_branch=", []
    if value.endswith("/"):
        return "is a whole name", [f"{value}*"]
    if found := re.search(r"[~^:\[]|\.\.|\.\Z", value):
        return f"has {found[0]} where git allows none", []
    if value.startswith("refs/heads/"):
        return "is the short name of a branch", [value.removeprefix("refs/heads/")]
    return (_LIST, _pieces(r"[,|\s]", value)) if re.search(r"[,|\s]", value) else None


def _not_branch(value: str) -> Reading:
    """One line for each branch would mean something else here."""
    found = _branch(value)
    return found and (f"{found[0]}, so it leaves out no branch", found[1] if len(found[1]) == 1 else [])


def _tool(value: str) -> Reading:
    if re.fullmatch(r"mcp__(?:(?!__)[\w-])+", value):
        return "names a server, not its tools", [f"{value}__*"]
    names = {name.lower(): name for name in _TOOLS}
    if not value.isalpha() or tool_name(value).lower() in names:
        return None
    close = get_close_matches(value.lower(), names, 1, 0.75)
    return ("names no tool", [names[close[0]]]) if close and abs(len(close[0]) - len(value)) <= 1 else None


_READERS = {
    "command": _command,
    "path": _path,
    "url": _url,
    "branch": _branch,
    "not_branch": _not_branch,
    "tool": _tool,
}


def _impossible(rule: Rule) -> Unmatched | None:
    """Find conditions that no call meets together."""
    pairs, tool = rule.pairs, rule.pairs.get("tool", "")
    if "agent" in pairs and pairs["agent"] not in (NAMES if rule.action == "when" else names_with("hook")):
        return Unmatched(refusal(pairs["agent"], "hook"), [])
    if rule.action in ("when", "limit"):
        return None
    others = {name: value for name, value in pairs.items() if name != "tool"}
    if tool in (*WITH_SUBCOMMAND, "rm", "curl", "wget", "ssh", "sudo", "make"):
        return Unmatched(
            f"{tool} is a program, not a tool of an agent",
            [] if "command" in pairs else _valid(rule.action, [{"command": tool} | others]),
        )
    if "command" in pairs and tool_name(tool).lower() in [name.lower() for name in _TOOLS[1:]]:
        subject = "url" if tool.lower().startswith("web") else "path"
        return Unmatched(
            f"{tool} runs no command",
            _valid(rule.action, [{subject if name == "command" else name: value for name, value in pairs.items()}]),
        )
    for name in ("cost_usd", "recent_errors"):
        if float(pairs.get(f"{name}_below", "inf")) <= float(pairs.get(name, 0)):
            return Unmatched(f"no figure is at least {pairs.get(name, 0)} and below {pairs[f'{name}_below']}", [])
    return None
