"""The active parts of Claude Code's Markdown files: front matter, inline commands and ``@`` references.

Front matter can allow tools and start hooks and servers. Inline commands run, and references in a skill are read,
without any hook seeing it.
"""

from __future__ import annotations

import re
from collections.abc import Callable

from node.base.agents.config import ANSWERING_EVENT

PASSIVE_KEYS = frozenset(
    {
        *("name", "description", "when_to_use", "argument-hint", "arguments", "paths", "model", "effort", "context"),
        *("agent", "user-invocable", "disable-model-invocation", "disallowed-tools", "tools", "disallowedTools"),
        *("skills", "maxTurns", "background", "color", "keep-coding-instructions", "omitClaudeMd"),
    }
)
"""Keys that grant and run nothing. A subagent's ``tools`` only narrows what its session may use."""
AUTO_KEYS = frozenset({"allowed-tools", "hooks", "mcpServers", "memory", "isolation"})
"""Further keys that a task with ``--auto`` keeps."""
IGNORED_KEYS = frozenset({"license", "metadata", "version", "author", "compatibility", "tags", "category", "shell"})
"""Keys whose removal changes nothing."""

_KEY = re.compile(r"""["']?([\w-]+)["']?[ \t]*:""")
_INLINE = re.compile(r"(?<!\S)!`([^`]+)`")
_REFERENCE = re.compile(r"(?<![!-~])@([^\s@]+)")
_IMPORT = re.compile(r"(?<![^\s*_\[>])@((?:\\ |[^\s\\*\]])+)")


def split_front_matter(text: str) -> tuple[dict[str, str] | None, str]:
    """Split a file into the lines of each key of its front matter, and its body; None if it has no front matter.

    It takes more for front matter than Claude Code does. Lines that belong to no plain key have the key ``?``.
    """
    if (start := re.match(r"[\s\ufeff]*---", text)) is None:
        return None, text
    rest = text[start.end() :]
    if (end := re.search(r"(?m)^---[ \t]*\r?$\n?", rest) or re.search("---", rest)) is None:
        return None, text
    lines = [line for line in rest[: end.start()].splitlines() if not line.startswith("#")]
    first = next((line for line in lines if line.strip()), "")
    indent = first[: len(first) - len(first.lstrip())]
    entries: dict[str, list[str]] = {}
    key = "?"
    for line in (line.removeprefix(indent) for line in lines):
        if found := _KEY.match(line):
            key = found[1]
        elif line and not line.startswith((" ", "\t", "- ")) and line.rstrip() not in ("]", "}"):
            key = "?"
        if line.strip() or key in entries:
            entries.setdefault(key, []).append(f"{line}\n")
    return {key: "".join(lines) for key, lines in entries.items()}, rest[end.end() :]


def is_kept(key: str, lines: str, *, is_auto: bool) -> bool:
    """Decide on one entry of front matter."""
    if key in AUTO_KEYS:
        return is_auto and ANSWERING_EVENT not in lines
    # A parser that mends invalid YAML could take an indented line for a key.
    inner = (_KEY.match(line.strip()) for line in lines.splitlines()[1:])
    return key in PASSIVE_KEYS and not any(found and found[1] in (*AUTO_KEYS, "permissionMode") for found in inner)


def has_inline_commands(text: str) -> bool:
    """Check a skill or command for commands that run when it is loaded."""
    return "```!" in text or _INLINE.search(text) is not None


def has_references(text: str, is_file: Callable[[str], bool]) -> bool:
    """Check a skill or command for files that are read when it is loaded."""
    return any(_names_file(word, is_file) for word in _REFERENCE.findall(text))


def _names_file(word: str, is_file: Callable[[str], bool]) -> bool:
    path = re.sub(r"(?<=\w)\W+$", "", word.partition("#")[0], flags=re.ASCII)
    return bool(re.search(r"""^[/~".]|\$|\.\.""", path)) or is_file(path)


def make_passive(text: str, is_file: Callable[[str], bool], *, is_auto: bool) -> str:
    """Rewrite a skill, command or subagent so that loading it does nothing; the agent is told to do those things.

    Args:
        text: The file.
        is_file: Checks whether a relative path exists; other words after ``@``, such as decorators, stay.
        is_auto: The front matter may allow tools, and name hooks and servers.
    """

    def unreference(found: re.Match[str]) -> str:
        return f"(read this file) {found[1]}" if _names_file(found[1], is_file) else found[0]

    entries, body = split_front_matter(text)
    body = _INLINE.sub(r"(run `\1` and use its output)", body)
    body = _REFERENCE.sub(unreference, re.sub("```!+", "```sh (run this and use its output)", body))
    if entries is None:
        return body
    kept = "".join(lines for key, lines in entries.items() if is_kept(key, lines, is_auto=is_auto))
    # An empty block might not count as one, and the body would then be read as front matter.
    kept = kept or "metadata: {}\n"
    return f"---\n{kept}---\n{body}"


def imports_in(text: str) -> list[str]:
    """List the paths that a CLAUDE.md or a rule imports; code and comments import nothing."""
    prose = re.sub(r"(?ms)^ *(```|~~~).*?(?:^ *\1|\Z)|<!--.*?(?:-->|\Z)|`[^`\n]*`", " ", text)
    paths = (path.partition("#")[0].replace("\\ ", " ") for path in _IMPORT.findall(prose))
    return [path for path in dict.fromkeys(paths) if path and "\0" not in path]
