"""Matches commands, paths and URLs against the patterns of rules.

A pattern of caution is read widely, and its result can be ``MAYBE``. A pattern that allows is read word for word.
"""

from __future__ import annotations

from hive.shell.arguments import Arguments
from hive.shell.invocation import Invocation, joined, normalised
from hive.shell.placeholders import NAME, WORDS, fits, is_glob, is_unknown, may_fit
from node.base.agents.registry import NAMES

TREE = "$TREE"
"""Stands for the top of the work tree in the command of a line that came with moved work."""
NO, MAYBE, YES = range(3)
"""Results of a match. ``MAYBE`` depends on text that is only known when the line runs."""

WITH_SUBCOMMAND = (
    "git",
    "npm",
    "pnpm",
    "bun",
    "cargo",
    "go",
    "pip",
    "pip3",
    "uv",
    "poetry",
    "gem",
    "docker",
    "podman",
    "kubectl",
    "oc",
    "helm",
    "terraform",
    "tofu",
    "pulumi",
    "aws",
    "gh",
    "brew",
    "apt",
    "apt-get",
    "systemctl",
    *NAMES,
    "hivemesh",
    "deno",
    "dotnet",
    "redis-cli",
    "yarn",
)
"""Programs whose first operand says what they do: ``git log push`` is no push."""


def match_command(pattern: list[str], command: Invocation) -> int:
    """Match a command widely: it has the pattern's program, options and operands, in any spelling and among
    any others.
    """
    while pattern and "=" in pattern[0] and pattern[0].partition("=")[0].isidentifier():
        if not any(
            fits(pattern[0], word)
            for word in command.assignments + (command.words if command.program == "export" else [])
        ):
            return NO
        pattern = pattern[1:]
    if not pattern:
        return YES
    first = pattern[0]
    if first.lstrip("*").startswith("-"):
        return YES if _match_arguments(pattern, command) == YES else NO
    name = first.rpartition("/")[2].lower()
    words, program = command.words + command.reads + command.writes, joined(command.folder, "".join(command.words[:1]))
    if len(pattern) == 1 and first[:1] == "*" and any(fits(first.lower(), word.lower()) for word in words):
        return YES
    if "/" in first and "*" in name and not fits("*/" + normalised(first).lstrip("~/"), normalised(program)):
        return NO
    if first[:1] == "*" and name.strip("*") and len(pattern) > 1:
        name = name.lstrip("*")  # `*rm -rf*` is not meant for terraform
    is_program = any(fits(name.removesuffix(":*"), spelling) for spelling in command.names)
    return _match_arguments(pattern[1:], command) if is_program else NO


def _match_arguments(pattern: list[str], command: Invocation) -> int:
    given = command.arguments
    words = [word.lstrip("*") if word.lstrip("*").startswith("-") else word for word in pattern if word != "*"]
    if words and words[-1].endswith(":*") and (words[-1][0] == "-" or words[-1][:-2] in given.operands):
        words[-1] = words[-1][:-2]  # Claude Code's way to write "and any further words"
    if command.program == "git" and words and (words[0].startswith("-") or fits(words[0], "".join(given.operands[:1]))):
        # options mean what the subcommand makes of them
        words = [*given.operands[:1], *words[not words[0].startswith("-") :]]
    wanted = Arguments(
        command.program, [word.rstrip("*") if word[:1] == "-" and word[1:2].isalnum() else word for word in words]
    )
    results = [_match_option(name, values, command) for name, values in wanted.options.items()]
    for position, operand in enumerate(wanted.operands):
        leads = position == 0 and command.program in WITH_SUBCOMMAND and pattern[0] != "*" and 0 not in wanted.doubtful
        results.append(
            _match_operand(operand, _subcommands(command) if leads else _operands(command, position), command.folder)
        )
    return min(results, default=YES)


def _subcommands(command: Invocation) -> list[str]:
    """List the operands that can be the subcommand: the first, and the next as long as one may be an option's value."""
    given, count = command.arguments, 1
    while count - 1 in given.doubtful:
        count += 1
    found = given.operands[:count]
    # `git -C $X log` can be any subcommand
    first = next((word for word in command.words[1:] if WORDS in word or word in found), "")
    return [*found, *map(str.lower, found), first]


def _operands(command: Invocation, position: int) -> list[str]:
    given = command.arguments
    if command.program in ("aws", "gh") and position == 1 and not given.doubtful.keys() & {0, 1}:
        return given.operands[1:2] or given.operands
    return given.operands + [word for word in given.implied if not is_unknown(word) or command.program == "git"]


def _match_operand(pattern: str, words: list[str], folder: str = "") -> int:
    result = NO
    path = normalised(joined(folder, pattern)) if folder and ("/" in pattern or "*" not in pattern) else ""
    for word in words:
        if fits(pattern, word) or (path and "/" in word + pattern and _names_path(pattern, path, word, folder)):
            return YES
        if (is_unknown(word) or NAME in word or is_glob(word)) and (WORDS in word or may_fit(pattern, word)):
            result = MAYBE if is_unknown(word) or pattern.count("/") == word.count("/") else result
    return result


def _names_path(pattern: str, path: str, word: str, folder: str) -> bool:
    """Compare as paths, so that ``./x/`` is ``x``, and ``/*`` is ``/``."""
    named = normalised(joined(folder, word))
    if "*" in pattern:
        return fits(path, named) and path.count("/") == named.count("/")
    return path in (named, named.removesuffix("/*") or "/")


def _match_option(name: str, values: list[str], command: Invocation) -> int:
    given = command.arguments
    options = given.global_options | given.options
    present = [option for option in options if fits(name, option)]
    if "*" in name:
        present += [option for option in Arguments(command.program, [name.rstrip("*")]).options if option in options]
    theirs = [value for option in present for value in options[option]]
    theirs += [
        word for at, option in given.doubtful.items() if option in present for word in given.operands[at : at + 1]
    ]
    result = min((_match_operand(value, theirs) for value in values), default=YES) if present else NO
    return max(result, MAYBE if given.open else NO)


def allows_command(pattern: list[str], command: Invocation) -> bool:
    """Match a command word for word; a ``*`` at the pattern's end also covers further words."""
    words, is_open = [*command.assignments, *command.words], pattern[-1].endswith("*")
    fixed = pattern[:-1] if pattern[-1] == "*" else pattern
    program = len(command.assignments)
    if "=" in "".join(command.words[:1]):
        return False
    if len(words) < len(fixed) or (len(words) > len(fixed) and not is_open) or (program and len(fixed) <= program):
        return False
    for position, (ours, theirs) in enumerate(zip(fixed, words, strict=False)):
        if ours == theirs:
            continue
        changes_kind = theirs.startswith("-") != ours.startswith("-") or ".." in theirs.split("/")
        is_other_program = position == program and theirs.count("/") != ours.count("/")
        is_other_variable = position < program and theirs.partition("=")[0] != ours.partition("=")[0]
        if not fits(ours, theirs) or changes_kind or is_other_program or is_other_variable:
            return False
    return True


def match_path(pattern: str, path: str) -> bool:
    """Match a relative path, or a folder above it, against a pattern with ``*`` in names and ``**`` for any folders."""
    parts = [part for part in pattern.split("/") if part not in ("", ".")]
    reached = {0}
    for name in (*filter(None, path.split("/")), None):
        for at, part in enumerate(parts):
            if part == "**" and at in reached:
                reached.add(at + 1)
        if len(parts) in reached or name is None or not reached:
            break
        reached = {at + (parts[at] != "**") for at in reached if fits(parts[at], name)}
    return len(parts) in reached


def match_url(pattern: str, url: str, *, strict: bool) -> bool:
    """Match a URL by scheme, host and path, each on its own; a pattern without a path covers the whole host."""
    scheme, host, port, path = _url_parts(pattern)
    their_scheme, their_host, their_port, their_path = _url_parts(url)
    if strict:
        is_odd = any(mark in url for mark in ("\\", "\t", "\n", "\r")) or ".." in their_path
        if is_odd or not fits(scheme or "http*", their_scheme) or not fits(port, their_port):
            return False
    elif (port and not fits(port, their_port)) or (host == "*" and not fits(scheme or "*", their_scheme)):
        return False
    elif pattern.startswith("*") and pattern.endswith("*") and fits(pattern.lower(), url.lower()):
        return True
    if strict and host != "*":
        host = host.rstrip("*")  # `example.com*` is not meant for example.com.evil.org
    spellings = (their_path, normalised(their_path.partition("?")[0]))
    return fits(host, their_host) and any(fits(path, text) or fits(path.rstrip("/") + "/*", text) for text in spellings)


def _url_parts(url: str) -> tuple[str, str, str, str]:
    url = "".join(url[:8192].split()).replace("\\", "/").partition("#")[0]
    scheme, separator, rest = url.partition(":/")
    if not separator or not scheme.replace("*", "a").isalpha():
        scheme, rest = "", url
    rest = rest.lstrip("/")
    authority = rest.partition("/")[0].partition("?")[0]
    host, path = authority.rpartition("@")[2], "/" + rest[len(authority) :].removeprefix("/")
    if "%" in rest:
        from urllib.parse import unquote

        host, path = unquote(host), unquote(path)
    host, _, port = host.rpartition(":") if ":" in host and not host.endswith("]") else (host, "", "")
    return scheme.lower(), host.lower().rstrip("."), "" if port in ("80", "443") else port, path
