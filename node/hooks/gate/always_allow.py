"""Binds a person's answer to one call: the rule for exactly that call, and the files that it depends on."""

from __future__ import annotations

import os

from hive.shell.invocation import joined
from hive.shell.placeholders import is_unknown
from mesh.base.errors import OurFault, Refused
from node.base.config.gate_rules import InvalidRule, format_rule, parse_rule_untrusted
from node.base.projects.identity import identify
from node.base.projects.owners import FILE_NAME, assign, folder_of, named_tree, subject_of
from node.hooks.gate.call import Call
from node.hooks.gate.danger import ROWS, find_dangers
from node.hooks.gate.guessed import with_guessed
from node.hooks.gate.path_patterns import Places
from node.hooks.mcp.tools import own_tool, starts_work
from node.hooks.protocol import NOT_SAVED

_IMPLIED = {
    "make": ("GNUmakefile", "makefile", "Makefile"),
    "just": ("justfile", "Justfile"),
    **dict.fromkeys(("npm", "pnpm", "yarn", "bun"), ("package.json",)),
}
"""Files whose commands a program runs without their being named."""


def exact_rule(verdict: str, *, agent: str, project: str | None, cwd: str, tool: str, tool_input: object) -> str:
    """Write the ``allow`` or ``deny`` line for exactly one call, in one project and for one agent.

    A yes to a call that starts work covers its whole tool, as the agents' own "always" does.

    Raises:
        Refused: No line covers just this call; or it is to be allowed and is dangerous or not understood.
    """
    call = Call(cwd, tool, tool_input)
    if not project or "*" in project:
        raise _refused("its project is unknown")
    if verdict == "allow" and isinstance(tool_input, dict) and starts_work(own_tool(tool), tool_input):
        return format_rule(verdict, {"tool": tool, "project": project, "agent": agent})
    if verdict == "allow":
        if call.problem or not call.literal:
            raise _refused(call.problem or "a part of it is only known when it runs")
        for row, _, _ in find_dangers(with_guessed(call), Places(call.home, [call.tree.top]), []):
            raise _refused(f"it {ROWS[row]} (danger table)")
    pairs = {**_subject(call), "exact": "yes", "project": project, "agent": agent}
    line = format_rule(verdict, pairs)
    try:
        if parse_rule_untrusted(line).pairs != pairs:
            raise _refused("it contains a tab or an unusual space")
    except InvalidRule as error:
        raise _refused(error.why) from None
    return line


def folder_waiver(folder: str) -> str:
    """Write the line by which deletions in a folder need no copy."""
    return format_rule("waive", {"danger": NOT_SAVED, "path": folder})


def keep_rule(gate_dir: str, line: str, folder: str | None) -> None:
    """Give an ``allow`` or ``waive`` line to the repository in which it is written, if it names that one's project.

    Raises:
        OurFault: That cannot be stored.
    """
    rule = parse_rule_untrusted(line).compiled("rule ")
    try:
        if rule["action"] in ("allow", "waive") and (tree := named_tree(folder, rule.get("project", ""))):
            assign(gate_dir, rule["project"], [subject_of(rule)], folder_of(tree), identify(tree), also=True)
    except OSError as error:
        raise OurFault(f"cannot write {gate_dir}/{FILE_NAME}: {error.strerror or error}") from None


def named_files(cwd: str, tool: str, tool_input: object) -> list[str]:
    """List the absolute paths that a call names, whether they exist or not; any word of a command may be one."""
    call = Call(cwd, tool, tool_input)
    paths = [access.path for access in call.accesses]
    for command in call.commands:
        given = command.arguments
        words = [
            *command.words[:1],
            *given.operands,
            *given.values(*given.options),
            *(text.partition("=")[2] for text in command.assignments),
        ]
        paths += [joined(command.folder, word) for word in words if word]
        folder = joined(command.folder, "".join(given.values("-C", "--prefix")[-1:]))
        paths += [joined(folder, name) for name in _IMPLIED.get(command.program, ())]
    named = (
        path if ".." in path else os.path.normpath(path) for path in paths if len(path) <= 4096 and not is_unknown(path)
    )
    return list(dict.fromkeys(named))


def _subject(call: Call) -> dict[str, str]:
    if call.tool == "Bash":
        if call.folder != call.cwd:
            raise _refused("it runs in another folder than its session")
        return {"command": call.subject.strip(" \n")}
    if call.tool == "WebFetch" and call.urls:
        return {"tool": call.tool, "url": call.urls[0]}
    paths = {access.real for access in call.accesses}
    if call.tool in ("Read", "Grep", "Edit", "Write", "NotebookEdit") and len(paths) == 1:
        return {"tool": call.tool, "path": paths.pop().removeprefix(call.tree.top + "/")}
    raise _refused("it is not about one command, file or URL")


def _refused(why: str) -> Refused:
    return Refused(f"this call cannot become a rule: {why}", reason="always", hint="answer without --always")
