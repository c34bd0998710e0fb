"""``job start``: starts a job, and follows it."""

from __future__ import annotations

import argparse
import json
import math
import re
import sys
import tempfile
from collections.abc import Callable, Sequence
from functools import partial
from pathlib import Path
from typing import Any

from msgspec import to_builtins

from mesh.base.errors import Usage
from node.base import replies
from node.base.agents.registry import DEFAULT
from node.cli.client import NodeError
from node.cli.commands.job.file import PlanFile, load_plan, read_file, show_dry_run
from node.cli.commands.job.follow import follow, report_end
from node.cli.commands.job.profile import call_profile, confirm_unproved, print_tail, proof_text
from node.cli.commands.job.text import (
    check_lead,
    lacks_profile,
    next_steps,
    print_document,
    read_document,
    read_text,
    short,
)
from node.cli.console import Console, shown
from node.cli.folder import current_folder
from node.cli.names.resolve import run_instead
from node.cli.parser import GlobalOptions
from node.cli.questions import add_answer
from node.jobs.plan.errors import PlanError
from node.jobs.plan.grammar import PARALLEL_MAX

EXIT_OF_ANTHREX_WITHOUT_PROFILE = 3

TAIL_LINES = 5
"""Lines of a failed command's output that are printed, the last."""


def run(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job start --file``."""
    return _start_plan(load_plan(read_file(arguments.file), arguments.file, console), {}, arguments, console)


def add(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job start --single``, which is like a file of one step."""
    if bool(arguments.text) == (arguments.prompt is not None):
        raise Usage(
            "job start --single takes one prompt", hint='hivemesh job start --single "PROMPT" --verify "COMMAND"'
        )
    prompt = read_text(arguments.text or [arguments.prompt], arguments, console)
    keys = ("name", "cwd", "agent", "model", "role", "budget_usd", "max_retries", "timeout_min", "verify")
    step = {"name": "task", "prompt": prompt} | {
        key: getattr(arguments, key) for key in keys if getattr(arguments, key) is not None
    }
    whole = {"name": arguments.name or prompt.strip().split("\n")[0][:80], "task": [step]}
    try:
        found = load_plan(json.dumps(whole, ensure_ascii=False).encode(errors="surrogateescape"), "job add", console)
    except PlanError as error:
        raise PlanError(re.sub(r"^job add:\d+: ", "", problem) for problem in error.problems) from None
    return _start_plan(found, {}, arguments, console)


def start(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job start``."""
    if bool(arguments.text) == (arguments.plan is not None):
        raise Usage("job start takes either a goal or --plan", hint='hivemesh job start "TEXT"')
    if arguments.plan_only and (arguments.plan is not None or arguments.design == "off"):
        raise Usage("--plan-only has an agent write a plan, so it goes with neither --plan nor --design off")
    check_lead(arguments.lead)
    args: dict[str, object] = {"design": arguments.design, "lead": arguments.lead, "plan_only": arguments.plan_only}
    if arguments.plan is not None:
        return _start_plan(load_plan(read_file(arguments.plan), arguments.plan, console), args, arguments, console)
    if arguments.dry_run:
        raise Usage(
            "a goal has no steps yet that --dry-run could show", hint="to see its plan and run nothing, use --plan-only"
        )
    return _start(
        args | {"cwd": current_folder(), "text": read_text(arguments.text, arguments, console)},
        None,
        arguments,
        console,
    )


def _start_plan(found: PlanFile, args: dict[str, object], arguments: argparse.Namespace, console: Console) -> int:
    if arguments.dry_run:
        _options(arguments)
        return show_dry_run(found, console)
    if arguments.on is None:
        _warn_without_model(found, console)
    data = json.dumps(to_builtins(found.plan), ensure_ascii=False).encode()
    return _start(args | {"cwd": found.folder, "plan": "data", "file": found.name}, data, arguments, console)


def _warn_without_model(found: PlanFile, console: Console) -> None:
    """Tell now that a verifier has no model, so that it can be set up while the agent works."""
    name = next((step.name for step in found.plan.steps if any(one.kind == "model" for one in step.verify)), None)
    if name is None:
        return

    if not console.read_settings().brain_url:
        console.warn(
            f"warning: a verifier of {shown(name)} asks a model, and none is set up, so the step will wait for you: "
            "hivemesh config set brain.url URL"
        )


def _options(arguments: argparse.Namespace) -> dict[str, object]:
    if arguments.parallel is not None and not 1 <= arguments.parallel <= PARALLEL_MAX:
        raise Usage(f"--parallel is a number from 1 to {PARALLEL_MAX}")
    if arguments.budget_usd is not None and not 0 < arguments.budget_usd < math.inf:
        raise Usage("--budget-usd is an amount above 0, such as 5")
    deliver = {f"deliver_{arguments.deliver}": True} if arguments.deliver else {}
    return {
        key: getattr(arguments, key) for key in ("on", "where", "after", "parallel", "budget_usd", "auto")
    } | deliver


def _start(args: dict[str, object], data: bytes | None, arguments: argparse.Namespace, console: Console) -> int:
    has_goal = data is None or bool(json.loads(data).get("goal"))
    args = {
        key: value
        for key, value in (args | _options(arguments) | {"yes": console.yes}).items()
        if value not in (None, False)
    }
    folder = str(args["cwd"])
    # The profile is that of the machine that manages the job, and --yes is no consent to a repository's commands.
    is_guided = arguments.on is None and console.asks_person()
    if is_guided and has_goal:
        offer_last_passed(console, folder)
    ask_profile = partial(offer_proposal, console, folder) if is_guided else None
    job = _call_with_questions(args | {"asks_remote": console.asks_person()}, data, console)
    for note in job.pop("notes", ()):
        console.note(shown(note))
    if lacks_profile(job) and _is_anthrex(arguments.command_line):
        console.warn(f"job {short(job)} waits until this repository has a profile: hivemesh job profile show")
        return EXIT_OF_ANTHREX_WITHOUT_PROFILE
    if args.get("plan_only") and not arguments.detach:
        return _print_plan(job, console, ask_profile)
    if not console.as_json:
        console.line(f"job {short(job)}" if is_guided and console.on_terminal else shown(job["job"]))
        console.flush()
    if not arguments.detach:
        return report_end(follow(console, job["job"], past_profile=False, ask_profile=ask_profile), console)
    if console.as_json:
        console.json(job)
    elif sys.stderr.isatty():
        console.note(f"follow it: hivemesh wait {short(job)}")
    return 0


def _is_anthrex(words: Sequence[str]) -> bool:
    return GlobalOptions(words).head[:1] == ["anthrex"]


def _call_with_questions(args: dict[str, object], data: bytes | None, console: Console) -> replies.Job:
    while True:
        try:
            return console.call(replies.JOB_START, args, timeout_s=None, on_event=console.show_event, data=data)
        except NodeError as refusal:
            if refusal.reason == "remote" and args["asks_remote"]:
                if not console.ask(f"{shown(refusal.message)}. Start the job anyway?"):
                    raise
                args["asks_remote"] = False
                continue
            add_answer(refusal, args, console)


def offer_plan(arguments: argparse.Namespace, console: Console, job: replies.Job) -> int:
    """Offer to run the plan of a job that only planned, if this is its repository."""
    console.text("accepted: the job only wrote a plan, so no file has changed")
    is_here = job["repository"] and Path(current_folder()).is_relative_to(job["repository"])
    if not (is_here and console.offer("Run the plan?", default=True)):
        console.note(next_steps(job, console)[0], quotes=True)
        return 0
    found = read_document(console, job, "plan")
    with tempfile.NamedTemporaryFile(suffix=".toml", buffering=0) as file:
        file.write(found["text"].encode())
        lead = job.get("lead")
        agent = (lead and lead["agent"]) or DEFAULT
        return run_instead(arguments, console, ("job", "start", "--plan", file.name, "--lead", agent))


def _print_plan(job: replies.Job, console: Console, ask_profile: Callable[[], bool] | None) -> int:
    """Wait for the planner, and print only its plan on stdout, so that it can be put into a file."""
    console.note(f"job {short(job)}: an agent writes a plan; none of its steps will run")
    job = follow(console, job["job"], ask_profile=ask_profile)
    if job["state"] not in ("ready", "discarded"):
        return report_end(job, console)
    found = read_document(console, job, "plan")
    if console.as_json:
        console.json(found)
        return 0
    print_document(found["text"], console)
    console.flush()
    console.note(
        f"to run it: hivemesh job show {short(job)} --document plan > plan.toml, "
        f"then hivemesh job start --file plan.toml"
    )
    return 0


def offer_last_passed(console: Console, folder: str) -> None:
    """Before a first job, propose the test command that last passed in this clone, and store it if it can run.

    If it fails, the job asks about that as about any check that fails at its start.
    """
    profile = call_profile(console, "show", cwd=folder)
    command = profile.get("last_passed")
    if profile["state"] != "none" or not command:
        return
    if not console.ask(f"Test with {shown(command)}?", default=True):
        return
    profile = call_profile(console, "edit", cwd=folder, key="check", value=command, complete=True)
    if profile["stored"]:
        console.note(shown(proof_text(profile["checked"])))
        return
    print_tail(console, profile["checked"], 0, TAIL_LINES)
    console.flush()
    console.note("it cannot run in a fresh copy, so the job looks for another test command")


def offer_proposal(console: Console, folder: str) -> bool:
    """Ask about the profile that was detected; return True if the job can go on."""
    profile = call_profile(console, "show", cwd=folder)
    if profile["state"] != "proposed":
        return False
    is_agreed = confirm_unproved(console, profile) if profile["unproved"] else _confirm_proved(console, profile)
    if is_agreed:
        call_profile(console, "use", cwd=folder, digest=profile["digest"], detach=True)
    return is_agreed


def _confirm_proved(console: Console, profile: Any) -> bool:
    """Show each command that the yes covers, since they come from the repository."""
    rows = {row["key"]: row for row in profile["keys"]}
    setup = rows["setup"]["value"]
    installs = profile["installs"] or ([] if setup in ("", "none", "auto") else [setup])
    if installs:
        console.warn(f"Install with: {shown(' && '.join(installs))}", quotes=True)
    for key, label in (("test_one", "One test with"), ("affected", "Affected tests with")):
        if rows[key]["value"]:
            console.warn(f"{label}: {shown(rows[key]['value'])}", quotes=True)
    if profile["left_out"]:
        console.warn("This leaves out a part of the project's checks: hivemesh job profile show")
    check = rows["check"]
    return console.ask(shown(f"Test with {check['value']}, which {proof_text(check['checked'])}?"), default=True)
