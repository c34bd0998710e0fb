"""The commands in the code blocks of the README and of docs/, each with the output that its page shows."""

from __future__ import annotations

import functools
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass
from itertools import groupby
from pathlib import Path

from markdown_it import MarkdownIt

ROOT = Path(__file__).parents[2]
PAGES = {"README.md": ROOT / "README.md"} | {
    str(path.relative_to(ROOT / "docs")): path for path in sorted(ROOT.glob("docs/*/**/*.md"))
}
_SHELLS = ("sh", "bash", "shell", "console")
_PROMPT = re.compile(r"([a-z]*)\$ (.*)")
_COMMAND = re.compile(r"(?m)^([a-z]*\$|hivemesh|curl|git|pipx?|uv|python3?|sudo|systemctl|\.venv/\S+) ")
"""A line that makes a block without a language one of commands."""


@dataclass(frozen=True)
class Command:
    """One command of a page; ``section`` is the ``##`` heading above it, ``prompt`` the name before its ``$``."""

    page: str
    section: str
    line: int
    prompt: str
    text: str
    shown: tuple[str, ...]

    def __str__(self) -> str:
        return f"{self.page}:{self.line}: {self.text}"


def parse(page: str, text: str) -> list[Command]:
    """Find the commands of a page: in blocks of ``sh`` and ``console``, and in those without a language that have a
    command's line.
    """
    found, section = [], ""
    tokens = MarkdownIt().parse(text)
    for at, token in enumerate(tokens):
        if token.type == "heading_open" and token.tag == "h2":
            section = tokens[at + 1].content
        elif token.type in ("fence", "code_block") and (
            token.info in _SHELLS if token.info else _COMMAND.search(token.content)
        ):
            first = token.map[0] + 1 + (token.type == "fence")
            found += [
                Command(page, section, first + offset, *rest) for offset, *rest in _split(token.content.splitlines())
            ]
    return found


def _split(lines: list[str]) -> Iterator[tuple[int, str, str, tuple[str, ...]]]:
    """Split a block; if it has prompts, the lines between them are output."""
    has_prompts = any(map(_PROMPT.match, lines))
    assert not has_prompts or _PROMPT.match(lines[0]), f"output before the first command: {lines[0]}"
    at = 0
    while at < len(lines):
        start, line = at, lines[at]
        at += 1
        if not line.strip() or line.startswith("#"):
            continue
        prompt, text = match.groups() if (match := _PROMPT.match(line)) else ("", line)
        while text.endswith("\\"):
            text, at = f"{text}\n{lines[at]}", at + 1
        output = at
        while has_prompts and at < len(lines) and not _PROMPT.match(lines[at]):
            at += 1
        yield start, prompt, text, tuple(lines[output:at])


@functools.cache
def commands(page: str) -> list[Command]:
    """List the commands of a page, by its name below docs/."""
    return parse(page, PAGES[page].read_text())


def calls(text: str) -> Iterator[list[str]]:
    """Yield the arguments of each ``hivemesh`` in a command line."""
    lexer = shlex.shlex(text.replace("\\\n", " "), posix=True, punctuation_chars=True)
    lexer.whitespace_split = True
    for _, group in groupby(lexer, lambda word: bool(word) and not word.strip("();<>|&")):
        words = list(group)
        while words and re.match(r"\w+=", words[0]):
            words.pop(0)
        if words and Path(words[0]).name == "hivemesh":
            yield words[1:]


def compare(shown: tuple[str, ...], printed: str) -> tuple[str, dict[str, str]]:
    """Look for the lines of a page in real output, in their order.

    Spaces and line breaks count alike, ``...`` stands for any text, and a word with a digit or a ``~`` for any word.

    Returns:
        The first line that is missing, or empty; and the real id for each id on the page.
    """
    ids, at = {}, 0
    for line in shown:
        pattern, varying = "", []
        for word in line.split():
            if "..." in word:
                pattern += ".*?"
            elif re.search(r"[\d~]|^[a-z]{26}$", word):
                pattern += r"(\S+)(?!\S)\s*"
                varying.append(word)
            else:
                pattern += rf"{re.escape(word)}\s*"
        if not (match := re.compile(pattern, re.DOTALL).search(printed, at)):
            return line, {}
        at = match.end()
        pairs = [(word.strip(",;:"), real.strip(",;:")) for word, real in zip(varying, match.groups(), strict=True)]
        ids |= {word: real for word, real in pairs if re.fullmatch(r"[a-z0-9-]{8,}", word)}
    return "", ids
