"""``rule test``: explains the gate's decision about a tool call, which is neither run nor recorded."""

from __future__ import annotations

import argparse
import os
import re
from typing import Any

from hive.redaction.redact import redact
from mesh.base.clock import rfc3339
from mesh.base.errors import MeshError, Usage
from node.base.agents.registry import DEFAULT, names_with
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.hooks.gate.call import input_for
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled
from node.hooks.gate.decide import WAIVER_HINT, without_own_rules_mark
from node.hooks.rules_file import compile_settings

_VERDICTS = {
    "deny": "the call does not run",
    "ask": "you are asked first",
    "allow": "the call runs without a question",
    "none": "no rule decides; the agent's own permissions do",
}
_SOURCES = {
    "rule": "your rules",
    "repository": "the repository's rules",
    "danger": "the danger table",
    "evidence": "what you accepted",
}


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments that describe a tool call."""
    parser.add_argument("tool", metavar="TOOL", help="a tool of an agent, such as Bash, Edit, Read or WebFetch")
    parser.add_argument("subject", metavar='"SUBJECT"', help="its command, path or URL, in quotes")
    parser.add_argument(
        "--agent",
        choices=names_with("hook"),
        metavar="NAME",
        default=DEFAULT,
        help=f"the agent that calls; default: {DEFAULT}",
    )
    parser.add_argument(
        "--session", metavar="ID", help="whole id of a session, whose cost, errors and repositories then count"
    )
    parser.set_defaults(act=_ask)


def compiled_rules(console: Console) -> dict[str, Any] | None:
    """Compile the settings, and warn if the hook has others; None if the hook's file is damaged, so that it asks about
    every call.

    Raises:
        Usage, Damaged: The settings are invalid.
    """
    home = console.home
    compiled = compile_settings(home, console.read_settings())
    in_force = read_compiled(home.gate_dir)
    if in_force == compiled or not os.path.isdir(home.gate_dir):
        return compiled
    fault = (
        "the hook's file is damaged or missing"
        if in_force is None
        else "the hook does not have your last edit of config.toml"
    )
    console.warn(f"warning: {fault}; to write it again: hivemesh {'config reload' if console.has_node() else 'up -d'}")
    return None if in_force is None else compiled


def _ask(arguments: argparse.Namespace, console: Console) -> int:
    if not re.fullmatch(r"[\w.:-]+", arguments.tool):
        raise Usage("TOOL must be the name of a tool", hint='for example: hivemesh rule test Bash "git push"')
    decision = check_call(
        console.home.gate_dir,
        compiled_rules(console),
        agent=arguments.agent,
        session=arguments.session or "",
        cwd=current_folder(),
        tool=arguments.tool,
        tool_input=input_for(arguments.tool, arguments.subject),
        remember=False,
    )
    found = without_own_rules_mark(decision)
    found |= _evidence(arguments, console, found)
    if console.as_json:
        console.json(
            found | {"at": rfc3339(found["at"]), "session": arguments.session, "subject": redact(found["subject"])}
        )
        return 0
    by = f", by {_SOURCES[found['source']]}" if found["source"] in _SOURCES and found["verdict"] != "none" else ""
    console.text(f"{found['verdict']}{by}: {_VERDICTS[found['verdict']]}")
    for cause in found["because"] if found["verdict"] != "none" else ():
        console.text(shown(f"  {cause['id']}: {cause['text']}"))
    if found["source"] == "danger" and (command := found["reason"].partition(WAIVER_HINT)[2]):
        console.line(shown(f"to waive that here: {console.advice(command)}"))
    if (advice := found["advice"]) and (found["verdict"] == "none" or found["source"] != "evidence"):
        console.text(f"advice at the prompt: {advice['advice']} (gate {found['mode']})")
        for reason in advice["because"]:
            console.text(shown(f"  {reason['lesson'] or 'line'}: {reason['text']}"))
    for example in found["examples"]:
        console.text(shown(f"  {example['at'][:10]} {example['answer']}: {example['subject']}"))
    return 0


def _evidence(arguments: argparse.Namespace, console: Console, found: dict[str, Any]) -> dict[str, Any]:
    """Ask the node for the fields of the learned part; without a node there is none, as at a real prompt."""
    nothing: dict[str, Any] = {"mode": None, "advice": None, "examples": []}
    if not console.has_node():
        return nothing
    args = {name: getattr(arguments, name) for name in ("agent", "session", "tool", "subject")}
    try:
        learned: Any = console.call("rule.test", args | {"cwd": current_folder(), "verdict": found["verdict"]})
    except MeshError as error:
        console.warn(f"warning: lessons are left out: {shown(error.message)}")
        return nothing
    return {**nothing, **learned}
