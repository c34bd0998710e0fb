"""The agents of tasks and terminals, where they are installed, and HiveMesh's folders in their homes."""

from __future__ import annotations

import os
import re

from node.base.agents.parts.task import JobPart, TaskPart
from node.base.agents.parts.terminal import TerminalPart
from node.base.agents.registry import all_agents, get_agent, names_with
from node.base.system.process_table import ProcessTable

TASK_AGENTS = names_with("task")
TERMINAL_AGENTS = names_with("terminal")
JOB_AGENTS = tuple(agent.name for agent in all_agents() if agent.works_in_jobs)

GATE = ".hivemesh-gate"
"""Folder in the task's home with the gate's hook and rules."""
QUESTIONS = "asks"
"""Folder in the task's home for the agent's questions and the answers to them."""
ASKED, ANSWERED = ".asked", ".answered"
HOOK = f"""\
# Writes the agent's permission request to a file that the node reads, and waits for the answer beside it. It prints a decision in every case, as nothing else does.
no() {{
  printf '%s' '{{"hookSpecificOutput":{{"hookEventName":"PermissionRequest","decision":{{"behavior":"deny","message":"nobody could be asked"}}}}}}'
  exit 0
}}
mkdir -p "$HOME/{QUESTIONS}" && cd "$HOME/{QUESTIONS}" || no
name=$$-$(date +%s) left=$(($1 * 5))
cat >"$name" && mv "$name" "$name{ASKED}" || no
while [ ! -e "$name{ANSWERED}" ]; do
  [ "$left" -gt 0 ] || no
  left=$((left - 1))
  sleep 0.2
done
cat "$name{ANSWERED}" || no
rm -f "$name{ASKED}" "$name{ANSWERED}"
"""  # noqa: E501

PLACES = (
    ".local/bin",
    ".claude/local/node_modules/.bin",
    ".npm-global/bin",
    ".bun/bin",
    "node_modules/.bin",
    "/usr/local/bin",
    "/opt/homebrew/bin",
    "/home/linuxbrew/.linuxbrew/bin",
)
"""Folders besides PATH where installers put agents; a node started at login often has a shorter PATH than a shell."""


def task_part(agent: str) -> TaskPart:
    """Return the part ``task`` of one of TASK_AGENTS."""
    part = get_agent(agent).task
    assert part is not None, "the caller has checked the name"
    return part


def job_part(agent: str) -> JobPart:
    """Return the part ``task`` of one of JOB_AGENTS."""
    part = task_part(agent)
    assert isinstance(part, JobPart), "the caller has checked the name"
    return part


def terminal_part(agent: str) -> TerminalPart:
    """Return the part ``terminal`` of one of TERMINAL_AGENTS."""
    part = get_agent(agent).terminal
    assert part is not None, "the caller has checked the name"
    return part


def agent_of_process(table: ProcessTable, pid: int) -> str:
    """Return the one of TERMINAL_AGENTS whose program a process runs, also as a script of Node.js; else nothing."""
    name = table.name(pid)
    if name.startswith(("node", "MainThread")):
        name = next((os.path.basename(word) for word in table.command(pid)[0][1:] if not word.startswith("-")), "")
    return next((one for one in TERMINAL_AGENTS if re.match(rf"\.?{get_agent(one).program}\b", name)), "")


def keeps_budget(agent: str) -> bool:
    """Return whether a budget can be enforced for an agent, which may be unknown."""
    return agent in TASK_AGENTS and task_part(agent).keeps_budget
