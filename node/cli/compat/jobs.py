"""The rows for claudectl's supervisor and task files, and for the start and end of anthrex's runs."""

from __future__ import annotations

from collections.abc import Mapping

from mesh.base.errors import Usage
from node.base.config.file import read_keys
from node.cli.compat.anthrex import with_daemon, with_stage
from node.cli.compat.anthrex_environment import config_settings
from node.cli.compat.row import Option, Row, with_node
from node.cli.console import Console

_STATES = {
    **dict.fromkeys(("pending", "ready", "assigned", "running", "verifying", "retrying", "resuming"), "running"),
    "needs_human": "waiting",
    "done": "ready",
}
"""States of claudectl's tasks, with that of a job whose one step is in it."""
_POLICY = {"--trust-project": "--trust-project", "--unconfined-checks": "--unconfined-checks"}
_START: Mapping[str, Option] = {
    "--goal": None,
    # There `off` still has a planner and a gate.
    "--design": lambda value: ["--design", "auto" if value == "off" else value],
    "--delivery": "--deliver {}",
    "--orchestrator": "--lead {}",
    "--continue": "--after {}",
    **_POLICY,
}


def _state(value: str) -> list[str]:
    return ["--state", _STATES.get(value.lower(), value.lower())]


def _file_first(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    return sorted(rest, key="--dry-run".__eq__)


def _one_by_one(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Run one step at a time, as claudectl does without ``--parallel``."""
    if "--parallel" not in rest:
        return _with_node_unless_dry([*rest, "--parallel", "1"], values, console)
    at = rest.index("--parallel")
    has_number = "".join(rest[at + 1 : at + 2]).isdecimal()
    return _with_node_unless_dry(rest if has_number else [*rest[:at], *rest[at + 1 :]], values, console)


def _with_node_unless_dry(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    return rest if "--dry-run" in rest else with_node(rest, values, console)


def _start(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    for option in _POLICY:
        if option in rest:
            console.warn(f"warning: {option} has no effect; each machine decides that by its settings tasks.*")
    words = [word for word in rest if word not in _POLICY]
    goal = values.get("--goal")
    is_open = goal is not None and "--design" not in words and "jobs.design" not in read_keys(console.home.config_file)
    if is_open and "jobs.design" not in config_settings(console, is_silent=True):
        words += ["--design", "large"]
    return (words if "--dry-run" in words else with_daemon(words, values, console)) + (
        [] if goal is None else ["--", goal] if goal.startswith("-") else [goal]
    )


def _status(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    return ["show" if rest and not rest[0].startswith("-") else "list", *rest]


def _confirmed(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--confirm" in values and not (rest and values["--confirm"].startswith(rest[0])):
        raise Usage("--confirm names another run")
    return [*rest, "--yes"] if "--confirm" in values else rest


CLAUDECTL_JOBS: Mapping[str, Row] = {
    "supervisor submit": Row("job start --single --detach"),
    "supervisor run": Row("job start --detach --file", finish=_file_first),
    "supervisor status": Row("job list", {"--state": _state}),
    "supervisor logs": Row("job show --log"),
    "supervisor cancel": Row("job cancel"),
    "supervisor init": Row("job file init"),
    "supervisor validate": Row("job file check"),
    "supervisor pr": Row("job pr comment"),
    "--run": Row("job start --file", finish=_one_by_one),
    "--decompose": Row("job start --plan-only", finish=with_node),
}
ANTHREX_JOBS: Mapping[str, Row] = {
    "run start": Row("job start --detach", _START, _start),
    "run status": Row("job", {own: own for own in ("--log", "--all", "--here", "--state")}, _status),
    **{f"run {word}": Row(f"job {word}") for word in ("retry", "override", "cancel", "accept", "stats")},
    **{f"run {word}": Row(f"job {word}", {"--confirm": None}, _confirmed) for word in ("reject", "discard")},
    "run prs": Row("job pr list"),
    "run deliver": Row("job pr open", {"--stage": None}, with_stage),
    "run watch": Row("job pr watch", {"--on": ""}),
}
