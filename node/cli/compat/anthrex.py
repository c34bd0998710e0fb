"""The rows for anthrex's screen, daemon, gates, profiles and lessons."""

from __future__ import annotations

import tomllib
from collections.abc import Mapping
from contextlib import suppress
from typing import Any

from mesh.base.errors import Refused, Usage
from node.base import replies
from node.cli.compat.anthrex_environment import prepare_start
from node.cli.compat.row import HELP_FLAGS, Finish, Row, with_node
from node.cli.console import Console
from node.cli.folder import current_folder

SCREEN = "fleet tui --keys anthrex"
_BY_POLICY = "each machine decides that by its settings tasks.*"


def _daemon(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    return rest + (prepare_start(console) if HELP_FLAGS.isdisjoint(rest) and not console.has_node() else [])


def _in_background(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if not rest and not console.as_json and console.has_node():
        console.note("the node runs already, with the variables of its own start")
        raise SystemExit(0)
    return _daemon(rest, values, console)


def with_daemon(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Start the node if none runs, with the settings of anthrex's variables, unless only the help is wanted."""
    if HELP_FLAGS.isdisjoint(rest) and not console.has_node():
        with_node(rest, values, console, prepare_start(console))
    return rest


def _without_effect(
    new: str, flags: Mapping[str, str], options: Mapping[str, Any] | None = None, finish: Finish | None = None
) -> Row:
    """Make a row with flags that have no effect, each with the reason that is printed."""

    def without(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
        for flag in flags.keys() & rest:
            console.warn(f"warning: {flag} has no effect; {flags[flag]}")
        rest = [word for word in rest if word not in flags]
        return finish(rest, values, console) if finish else rest

    return Row(new, {**{flag: flag for flag in flags}, **(options or {})}, without)


def _values_last(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Put ``--gate`` first, and the note or the file directly behind the job."""
    gate = ["--gate", values.pop("--gate")] if "--gate" in values else []
    return [*gate, *["--"] * any(value.startswith("-") for value in values.values()), *rest, *values.values()]


def _approve(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Bind the yes to the version that the user has read."""
    if "--version" not in values or not rest:
        return rest
    job = console.call(replies.JOB_SHOW, {"job": rest[0]})
    if not job["gate"] or str(job["gate"]["version"]) != values["--version"]:
        raise Refused(
            f"version {values['--version'][:20]} does not wait for you",
            reason="state",
            hint="read the one that does: hivemesh job show JOB",
        )
    return [*rest, "--digest", job["gate"]["digest"]]


def with_stage(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Check ``--stage``: stages are merged in order, so the delivery of all that is merged includes one that has merged
    work.
    """
    if "--stage" in values and rest and HELP_FLAGS.isdisjoint(rest):
        job = console.call(replies.JOB_SHOW, {"job": rest[0]})
        if not any(step["state"] == "done" and str(step["plan_stage"]) == values["--stage"] for step in job["steps"]):
            raise Refused(
                f"no step of stage {values['--stage'][:20]} is merged",
                reason="state",
                hint=f"hivemesh job show {job['job'][:12]}",
            )
    return rest


def _edit(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    words = [word for word in rest if word != "--submit"]
    if "--file" in values or not HELP_FLAGS.isdisjoint(rest):
        return ["revise", "replace", *words, *values.values()]
    if words == rest:
        raise Usage("anthrex run edit needs --file or --submit")
    console.note("a plan comes to its gate by itself, as soon as it is whole")
    return ["show", *words]


def _message(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    from node.jobs.plan.edits import MESSAGES

    if (kind := MESSAGES.get(values.get("--kind", "info").replace("-", "_"))) is None:
        raise Usage(f"--kind is one of {', '.join(MESSAGES)}")
    if not HELP_FLAGS.isdisjoint(rest):
        return [kind[0], "--help"]
    if len(rest) < 3:
        raise Usage("anthrex run message takes RUN TO TEXT", hint='to tell the lead: hivemesh job say JOB "TEXT"')
    return [kind[0], f"{rest[0]}/{rest[1]}", *["--reason"] * (kind[0] == "pause"), kind[1] + " ".join(rest[2:])]


def _iterate(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    if "--design" in values:
        console.warn("warning: --design has no effect; a job keeps the depth of design with which it began")
    return rest


def _profile_edit(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    """Translate ``--unset``, a value that is quoted as in TOML, and one variable of ``env``."""
    with_daemon(rest, values, console)
    flags, words = (
        [word for word in rest if word == "--anyway"],
        ["" if word == "--unset" else word for word in rest if word != "--anyway"],
    )
    if len(words) != 2:
        return rest
    key, value = words[::-1] if not words[0] else words
    with suppress(ValueError, RecursionError):
        value = read if isinstance(read := tomllib.loads(f"value = {value}")["value"], str) else value
    if key.startswith("env."):
        from node.jobs.plan.profile_keys import value_text

        found: Any = console.call("job.profile.show", {"cwd": current_folder()})
        variables = next(row["used"] for row in found["keys"] if row["key"] == "env") | {key[4:]: value}
        key, value = "env", value_text({name: one for name, one in variables.items() if one or name != key[4:]})
    return [key, value, *flags]


def _of_this_repository(rest: list[str], values: dict[str, str], console: Console) -> list[str]:
    from node.sessions.transcripts.workspace import read_place

    place = read_place(current_folder())
    return rest if "--project" in rest or not place.top or not place.project else [*rest, "--project", place.project]


_POLICY = dict.fromkeys(("--trust-project", "--unconfined-checks"), _BY_POLICY)
_NOTE = {"--note": None, "--gate": None}
ANTHREX_ROWS: Mapping[str, Row] = {
    "attach": Row(SCREEN, finish=with_daemon),
    "new": Row("terminal new", {"--runtime": "--agent {}"}, with_daemon),
    "daemon start --foreground": Row("up", finish=_daemon),
    "daemon start": Row("up -d", finish=_in_background),
    "run approve": Row("job approve", {"--version": None}, _approve),
    "run changes": _without_effect(
        "job revise plan",
        dict.fromkeys(("--review", "--no-review"), "a specification is always read again"),
        _NOTE,
        _values_last,
    ),
    **{f"run {word}": Row(f"job revise {word}", _NOTE, _values_last) for word in ("rethink", "back")},
    "run show": Row("job show", {"--doc": "--document {}"}),
    "run edit-doc": Row("job revise edit", {"--file": None, "--gate": None}, _values_last),
    "run edit": Row("job", {"--file": None, "--submit": "--submit"}, _edit),
    "run message": Row("job", {"--kind": None}, _message),
    "run iterate": Row("job revise more", {"--design": None}, _iterate),
    "run resume": _without_effect(
        "job resume", {"--rebaseline": "a branch that moved stops no job, and accept merges with it"}
    ),
    "run promote": Row("job revise promote", {"--orchestrator": "--lead {}"}),
    "run refresh": Row("job refresh"),
    **{f"profile {word}": Row(f"job profile {word}", finish=with_daemon) for word in ("status", "use", "reject")},
    "profile confirm": Row("job profile use", finish=with_daemon),
    "profile show": Row("job profile show", {"--proposed": ""}, with_daemon),
    "profile detect": _without_effect("job profile detect", _POLICY, finish=with_daemon),
    "profile edit": _without_effect("job profile edit", _POLICY, {"--unset": "--unset"}, _profile_edit),
    "lessons list": Row("lesson list", finish=_of_this_repository),
    **dict.fromkeys(("--version", "-V"), Row("", finish=lambda *_: ["--version"])),
}
