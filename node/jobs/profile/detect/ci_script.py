"""Splits a script of a CI file into commands that mean in ``sh -c`` what they mean at their place in CI's shell."""

from __future__ import annotations

import posixpath
import re
import shlex
from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from itertools import pairwise
from typing import NamedTuple

from hive.shell.shell_syntax import Node, Word, parse_untrusted

VARIABLES_MAX = 32
"""Variables that are followed in a script; with more, its commands are no candidates."""
_OF_THE_MACHINE = re.compile(
    r"(^|_)(URL|URI|DSN|HOST|PORT|USER(NAME)?|PASS(WORD)?|TOKEN|SECRET|KEY|DB|DATABASE|PG\w+|POSTGRES|MYSQL|REDIS|"
    r"COLORS?|VERSION|CACHE|HOME|PATH|PROXY|REGISTRY|IMAGE|DOCKER|GIT)(_|$)",
    re.IGNORECASE,
)
"""Variables that describe CI's machine and its services, and would be wrong on another."""
_WORKSPACE = re.compile(r"\$\{\{ *github\.workspace *\}\}")
_TOPS = ("GITHUB_WORKSPACE", "CI_PROJECT_DIR")
_PASS_THROUGH = ("tee", "cat", "tail", "sed", "awk", "ts", "xcpretty", "xcbeautify")
"""Ends of a pipe that pass whatever they read."""
_PLAIN_REDIRECTS = ("<", ">", ">>")


@dataclass(slots=True)
class Shell:
    """The state of CI's shell.

    Attributes:
        folder: Relative to the top of the work tree; None where it is unknown.
        earlier: The folder of ``cd -``, and ``stack`` those of ``popd``.
        glob_options: Those that ``shopt`` has set.
    """

    folder: str | None = "."
    pipefail: bool = False
    variables: dict[str, str] = field(default_factory=dict)
    glob_options: frozenset[str] = frozenset()
    earlier: str | None = None
    stack: tuple[str | None, ...] = ()
    has_ended: bool = False

    def export(self, name: str, value: str | None) -> None:
        """Set a variable; one that is unknown or belongs to CI's machine keeps the value that a task gives it."""
        self.variables.pop(name, None)
        if value is None or re.search(r"\$|://|^[/~]", value) or not value.isprintable():
            return
        if name.isascii() and name.isidentifier() and not _OF_THE_MACHINE.search(name):
            self.variables[name] = value
            self.has_ended |= len(self.variables) > VARIABLES_MAX

    def enter(self, path: str | None) -> None:
        """Change the folder; None stands for an unknown one."""
        self.earlier = self.folder
        if path is None or self.folder is None or re.search(r"\$|\*|^[/~]", path):
            self.folder = None
        else:
            self.folder = posixpath.normpath(posixpath.join(self.folder, path))


class Command(NamedTuple):
    """One pipeline of a script.

    Attributes:
        written: Its text on one line, without a comment.
        standalone: The same with the variables and the shell that it needs.
        is_fallback: It stands behind ``||``.
    """

    folder: str
    written: str
    standalone: str
    is_fallback: bool = False


def read_script(script: str, shell: Shell) -> list[list[Command]]:
    """List the commands that ``&&`` and ``||`` join, for each such line of a script, and change the shell as it would.

    Commands in the background, in an unknown folder, and in conditions or loops are left out.
    """
    script = _without_expressions(script)
    return list(_lines(parse_untrusted(script)[0], script, shell))


def simple_commands(script: str) -> list[str]:
    """List all simple commands of a script, also those that :func:`read_script` leaves out."""
    script = _without_expressions(script)
    return [_on_one_line([one], script) for one in nodes_of(parse_untrusted(script)[0]) if one.kind == "simple"]


def syntax_error(script: str) -> str:
    """Say why the end of a script cannot be read; empty if all of it can."""
    return parse_untrusted(_without_expressions(script))[1]


def _without_expressions(script: str) -> str:
    return re.sub(r"\$\{\{[^\n]{0,300}?\}\}", "$UNKNOWN", _WORKSPACE.sub("$GITHUB_WORKSPACE", script))


def without_comment(line: str) -> str:
    """Cut the comment off the end of a line."""
    node, problem = parse_untrusted(line)
    end = node.children[-1].span[1] if node.children and not problem else len(line)
    return line[:end] if line[end:].lstrip("; \t").startswith("#") else line


def nodes_of(node: Node) -> Iterator[Node]:
    """Yield a command and all that it consists of."""
    yield node
    for child in node.children:
        yield from nodes_of(child)


def _lines(node: Node, script: str, shell: Shell) -> Iterator[list[Command]]:
    pipelines: list[tuple[str, list[Node]]] = []
    before = ";"
    for child, operator in zip(node.children, node.operators, strict=True):
        if shell.has_ended:
            return
        if before != "|":
            pipelines.append((before, []))
        pipelines[-1][1].append(child)
        before = operator
        if operator == ";":
            yield from _line(pipelines, script, shell)
        if operator in (";", "&"):
            pipelines = []


def _line(pipelines: list[tuple[str, list[Node]]], script: str, shell: Shell) -> Iterator[list[Command]]:
    # `a || exit 1` passes exactly if `a` does.
    pipelines = [(before, nodes) for before, nodes in pipelines if before != "||" or not _always_fails(nodes[-1])]
    has_fallback = any(before == "||" for before, _ in pipelines)
    commands: list[Command] = []
    for before, nodes in pipelines:
        first = nodes[0]
        if len(nodes) == 1 and first.kind in ("subshell", "list") and not has_fallback and not first.prefix:
            yield commands
            commands = []
            if first.kind == "list":
                yield from _lines(first, script, shell)
            else:
                yield from _lines(first.children[0], script, replace(shell, variables=dict(shell.variables)))
        elif len(nodes) == 1 and before != "||" and _changes_shell(first, shell):
            shell.has_ended |= len(pipelines) == 1 and _words(first)[:1] == ["exit"]
        elif shell.folder is not None:
            written = _on_one_line(nodes, script)
            commands.append(Command(shell.folder, written, _standalone(written, nodes, shell), before == "||"))
    yield commands


def _on_one_line(pipeline: list[Node], script: str) -> str:
    text = script[slice(*pipeline[0].span)]
    for earlier, node in pairwise(pipeline):
        with_errors = script[earlier.span[1] : node.span[0]].lstrip(" \t\\\n").startswith("|&")
        text += (" 2>&1 | " if with_errors else " | ") + script[slice(*node.span)]
    return re.sub(r" \\\n *|\\\n +", " ", text).replace("\\\n", "")


def _literal(word: Word) -> str | None:
    return "".join(part.text for part in word) if all(part.kind == "text" for part in word) else None


def _words(node: Node) -> list[str | None]:
    return [_literal(word) for word in node.words] if node.kind == "simple" else []


def _always_fails(node: Node) -> bool:
    if node.kind in ("subshell", "list") and node.children:
        return node.operators[-2:-1] != ["||"] and _always_fails(node.children[-1])
    words = _words(node)
    return words == ["false"] or (words[:1] == ["exit"] and words[1:] != ["0"])


def _changes_shell(node: Node, shell: Shell) -> bool:
    """Apply a command that only changes the shell, or skip a condition or loop; False for any other command."""
    if node.kind in ("if", "for", "while", "case", "function"):
        if any(_words(one)[:1] == ["cd"] for one in nodes_of(node)):
            shell.enter(None)
        return True
    name, *rest = _words(node) or [""]
    if name in ("cd", "pushd", "popd"):
        _change_folder(node, shell)
    elif name == "export":
        for word, text in zip(node.words[1:], rest, strict=True):
            if "=" in word[0].text:
                shell.export(word[0].text.partition("=")[0], text and text.partition("=")[2])
    elif name == "unset":
        for text in filter(None, rest):
            shell.export(text, None)
    elif name == "set" and "pipefail" in rest[1:]:
        shell.pipefail = str(rest[rest.index("pipefail") - 1]).startswith("-")
    elif name == "shopt":
        named = {one for one in ("globstar", "extglob", "nullglob", "dotglob", "failglob") if one in rest}
        shell.glob_options = shell.glob_options | named if "-s" in rest else shell.glob_options - named
    return name in ("cd", "pushd", "popd", "export", "unset", "set", "shopt", "trap", "ulimit", "exit")


def _change_folder(node: Node, shell: Shell) -> None:
    name, target = _literal(node.words[0]), node.words[-1]
    if name == "pushd":
        shell.stack += (shell.folder,)
    if name == "popd":
        shell.earlier, shell.folder = shell.folder, shell.stack[-1] if shell.stack else None
        shell.stack = shell.stack[:-1]
    elif _literal(target) == "-":
        shell.earlier, shell.folder = shell.folder, shell.earlier
    elif target[0].kind == "variable" and target[0].text in _TOPS and (rest := _literal(target[1:])) is not None:
        shell.earlier, shell.folder = shell.folder, posixpath.normpath(f"./{rest}")
    else:
        shell.enter(_literal(target) if len(node.words) > 1 else None)


def _standalone(written: str, nodes: list[Node], shell: Shell) -> str:
    options = []
    is_compound = any(node.kind != "simple" for node in nodes)
    # `pytest | tee log` cannot fail without pipefail. That is a slip of the CI file, and no check should copy it.
    hides_failure = len(nodes) > 1 and any(word in _PASS_THROUGH for word in _words(nodes[-1])[:1])
    if hides_failure or (shell.pipefail and (len(nodes) > 1 or is_compound)):
        options += ["-o", "pipefail"]
    if re.search(r"[*?(]", written):
        options += [word for name in sorted(shell.glob_options) for word in ("-O", name)]
    if is_compound:
        options.append("-e")
    if options or any(map(_needs_bash, nodes)) or (len(nodes) > 1 and shell.variables):
        written = shlex.join(["bash", *options, "-c", written])
    return " ".join([*(f"{name}={shlex.quote(value)}" for name, value in shell.variables.items()), written])


def _needs_bash(node: Node) -> bool:
    """Check for what another shell reads differently, or what must begin a line: dash takes ``&>`` for ``&``."""
    for _, operator, target in node.redirects:
        if operator not in _PLAIN_REDIRECTS and not (operator == ">&" and str(_literal(target)).isdigit()):
            return True
    parts = [part for word in (*node.words, *(target for _, _, target in node.redirects)) for part in word]
    if any(part.kind != "text" or (not part.quoted and re.search(r"\{|\[\^|^==$", part.text)) for part in parts):
        return True
    return bool(node.prefix) or _words(node)[:1] in (["time"], ["exec"])
