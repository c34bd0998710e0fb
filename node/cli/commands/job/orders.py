"""A person's orders to a job: approve, change, retry, cancel and the like."""

from __future__ import annotations

import argparse
import json
import os
import time
from shlex import quote
from typing import Any

from mesh.base.errors import MeshError, OurFault, Refused, Usage
from node.base import replies
from node.cli.commands.job.text import ENDED, accept_warnings, check_lead, read_document, read_text, short, standing
from node.cli.console import Console, shown

ORDER_S = 180.0
ANSWER_LOOK_S = 0.5
_INTERRUPTED = 130
_DONE = {
    "approve": "approved",
    "reject": "rejected",
    "changes": "the planner has your note",
    "edit": "your version is taken",
    "back": "back by one gate",
    "rethink": "the approach is thought through again",
    "say": "sent",
    "change": "the plan is changed",
    "retry": "another attempt",
    "override": "overridden",
    "resume": "resumed",
    "more": "a new round",
    "pause": "paused",
    "finish": "steps that had not begun are dropped",
    "refresh": "the newest work is merged into it before it goes on",
    "promote": "a lead plans the rest",
}


def at_gate(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job approve``, ``reject``, ``changes``, ``back`` or ``rethink``."""
    if arguments.verb == "changes" and not arguments.text:
        raise Usage(
            "job revise plan needs your note for the planner", hint=f'hivemesh job revise plan {arguments.id} "TEXT"'
        )
    job, _, name = arguments.id.partition("/")
    name, digest = arguments.hold or name, arguments.digest
    if arguments.gate is not None:
        gate = _gate(_job(console, job), name) or {}
        _check_kind(job, gate, arguments.gate)
        digest = digest or gate["digest"]
    text = read_text(arguments.text, arguments, console) if arguments.text else ""
    args = {"job": job, "verb": arguments.verb, "step": name, "text": text, "digest": digest}
    if arguments.verb == "approve" and console.asks_person():
        args |= _ask_about_red_start(console, _job(console, job), name, digest)
    return _order(console, args)


def _ask_about_red_start(console: Console, job: replies.Job, name: str, digest: str) -> dict[str, str]:
    """Ask what to do about the tests that failed before a job; return the further arguments of its approval."""
    from node.jobs.steps.turn import listed

    gate = _gate(job, name) or {}
    if not (choices := gate.get("red_start")):
        return {}
    console.warn(f"The check already fails before this job: {shown(listed(job['failed_before'], 3))}".rstrip(": "))
    question = "Add a step that fixes it? [Y/n]"
    if "tolerate" in choices:
        question = "Ignore these failures in this job? (n: ask later, f: fix them first) [y/N/f]"
    answers = {"yes": choices[0], "fix": "fix", "no": ""}
    word = console.ask_word(question, "fix", default="tolerate" not in choices)
    return {"red_start": answers[word], "digest": digest or gate["digest"]}


def _check_kind(job: str, gate: replies.Approval | None, kind: str | None) -> None:
    if kind is not None and (not gate or gate["kind"] != kind):
        raise Refused(
            f"the job waits at {'no gate' if not gate else 'the gate ' + gate['kind']}, not at {kind[:40]}",
            reason="state",
            hint=f"hivemesh job show {job}",
        )


def _receivers(console: Console, job: replies.Job, named: str) -> list[str]:
    """Resolve ``a,b``, ``stage:N`` or ``running`` to the steps that can still be told."""
    states = {step["step"]: step["state"] for step in job["steps"]}
    if named in states or "," in named:
        found = list(dict.fromkeys(named.split(",")))
        if unknown := [name for name in found if name not in states]:
            raise Usage(f"job {short(job)} has no step {unknown[0][:64]!r}", hint=f"hivemesh job show {short(job)}")
        return found
    if named == "running":
        found = [name for name, state in states.items() if state == "running"]
    else:
        stages = {step["name"]: step.get("stage", 1) for step in _plan_of(console, job).get("task", ())}
        found = [
            name
            for name, state in states.items()
            if f"stage:{stages.get(name)}" == named and state not in ("done", "failed", "skipped", "cancelled")
        ]
    if not found:
        raise Refused(
            f"no step of the job is meant by {named[:40]!r} now", reason="state", hint=f"hivemesh job show {short(job)}"
        )
    return found


def _plan_of(console: Console, job: replies.Job) -> dict[str, Any]:
    import tomllib

    return tomllib.loads(read_document(console, job, "plan")["text"])


def with_text(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job say`` or ``job revise more``."""
    job, _, step = arguments.id.partition("/")
    args = {"job": job, "verb": arguments.verb, "text": read_text(arguments.text, arguments, console)}
    if arguments.verb == "say" and not step:
        return _ask_lead(console, args, waits=not arguments.detach)
    return _to_steps(console, args, step)


def _ask_lead(console: Console, args: dict[str, Any], *, waits: bool) -> int:
    """Send the lead a person's words, and print its answer."""
    job = _job(console, args["job"])
    if job["state"] in ENDED and "answering" in job:
        args["verb"] = "ask"
    job = console.call(replies.JOB_ORDER, args, timeout_s=ORDER_S)
    if not (waits and job.get("answering")):
        return _report(console, job, "sent")
    console.note(f"waiting for the lead; after Ctrl-C, its answer is in: hivemesh show {short(job)}")
    while job["answering"]:
        if job["state"] == "held" or job["needs_person"]:
            return _report(console, job, "the lead answers when the job continues")
        time.sleep(ANSWER_LOOK_S)
        job = _job(console, job["job"])
        if args["verb"] == "say" and job["state"] in ("cancelled", "discarded"):
            return _report(console, job, "the lead did not answer")
    if console.as_json:
        return _report(console, job, "")
    for line in (job.get("reply") or "The lead did not answer.").expandtabs(4).splitlines():
        console.text(shown(line))
    return 0


def _note_waiting_words(console: Console, job: replies.Job, name: str) -> None:
    """Say when the agent of a running step gets the words that were just sent."""
    if job.get("at_next_call"):
        console.note(f"{shown(name)}: its agent gets this before its next tool call runs")
    elif any(step["step"] == name and step.get("stage") in ("write", "test") for step in job["steps"]):
        console.warn(f"{shown(name)}: its agent cannot take this now, so it waits, at most until the turn ends")
        console.warn(f"  to stop the step: hivemesh job cancel {short(job)}/{shown(name)}")


def promote(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job revise promote``."""
    check_lead(arguments.lead)
    text = read_text(arguments.text, arguments, console) if arguments.text else ""
    return _order(console, {"job": arguments.id, "verb": "promote", "text": text, "lead": arguments.lead})


def _are_several(verb: str, step: str) -> bool:
    return verb in ("say", "pause", "refresh") and (step == "running" or step.startswith("stage:") or "," in step)


def _to_steps(console: Console, args: dict[str, Any], step: str) -> int:
    if not _are_several(args["verb"], step):
        return _order(console, args | {"step": step})
    found = _job(console, args["job"])
    names = _receivers(console, found, step)
    for at, name in enumerate(names):
        try:
            found = console.call(replies.JOB_ORDER, args | {"step": name}, timeout_s=ORDER_S)
            if args["verb"] == "say":
                _note_waiting_words(console, found, name)
        except MeshError as error:
            error.hint = f"it was sent only to {', '.join(names[:at])}" if at else error.hint
            raise
    return _report(console, found, f"{'sent to' if args['verb'] != 'pause' else 'paused'} {shown(', '.join(names))}")


def on_step(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job retry``, ``override``, ``pause``, ``resume``, ``refresh``, ``finish`` or ``cancel``."""
    job, slash, step = arguments.id.partition("/")
    if slash and (arguments.step or not step):
        raise Usage(
            f"job {arguments.verb} takes one step", hint=f'hivemesh job {arguments.verb} JOB/STEP --reason "TEXT"'
        )
    args = {"job": job, "step": step or arguments.step, "text": arguments.reason}
    if arguments.verb != "cancel":
        return _to_steps(console, args | {"verb": arguments.verb}, args["step"])
    return _report(console, console.call(replies.JOB_CANCEL, _stated(args), timeout_s=ORDER_S), "", args["step"])


def discard(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job discard``."""
    console.confirm_deletion(f"Discard the work of job {shown(arguments.id)}?")
    job: Any = console.call(
        replies.JOB_DISCARD, _stated({"job": arguments.id, "text": arguments.reason}), timeout_s=ORDER_S
    )
    _report(console, job, "")
    for line in () if console.as_json else accept_warnings(job):
        console.warn(shown(line))
    if (copy := job.get("set_aside")) and not console.as_json:
        there = f" on {shown(copy['name'])}, there" if "name" in copy else ""
        console.note(f"its commits are saved; to bring them back{there}: hivemesh undo {shown(copy['id'])}")
    return 0


def change(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job revise replace``."""
    from node.cli.commands.job.file import read_file
    from node.jobs.plan.edits import apply_edits_untrusted

    data, job = read_file(arguments.file), _job(console, arguments.id)
    gate = job["gate"] if job["gate"] and job["gate"]["kind"] == "plan" else None
    edited = (
        apply_edits_untrusted(data, arguments.file, _plan_of(console, job), is_approved=gate is None)
        if b"edit" in data
        else None
    )
    if edited is None:
        return _send_plan(console, job, {"verb": "change"}, data, arguments.file)
    if edited.plan is not None:
        args = {"job": job["job"], "plan": "data"} | (
            {"verb": "edit", "digest": gate["digest"]} if gate else {"verb": "change"}
        )
        job = console.call(
            replies.JOB_ORDER,
            args,
            timeout_s=ORDER_S,
            data=_checked(job, json.dumps(edited.plan, default=str).encode(), "the edited plan"),
        )
    for at, (verb, named, text) in enumerate(edited.orders):
        try:
            for step in _receivers(console, job, named) if _are_several(verb, named) else [named]:
                order = _stated({"job": job["job"], "step": step, "text": text})
                job = console.call(
                    *(("job.cancel", order) if verb == "cancel" else ("job.order", order | {"verb": verb})),
                    timeout_s=ORDER_S,
                )
        except MeshError as error:
            applied = ["the change of the plan"] * (edited.plan is not None) + [
                " ".join(one[:2]).strip() for one in edited.orders[:at]
            ]
            error.hint = f"only this was applied: {', '.join(applied)}" if applied else error.hint
            raise
    return _report(console, job, "the edits are applied")


def edit(arguments: argparse.Namespace, console: Console) -> int:
    """Run ``job revise edit``."""
    edit_document(console, arguments.id, arguments.file, arguments.gate)
    return 0


def edit_document(console: Console, id_: str, file: str | None = None, kind: str | None = None) -> None:
    """Replace the document at a job's gate, from a file or the user's editor. An edit that is refused is kept."""
    from node.cli.commands.job.file import read_file

    named, _, name = id_.partition("/")
    job = _job(console, named)
    if not (gate := _gate(job, name)):
        raise Refused(
            "no plan of this job waits for you",
            reason="state",
            hint=f"to change a job that runs: hivemesh job revise replace {short(job)} FILE",
        )
    _check_kind(named, gate, kind)
    document = gate["kind"] if gate["kind"] in ("brainstorm", "spec") else "plan"
    path = file or _edit_copy(console, job, document)
    if path is None:
        console.note("nothing was changed")
        return
    args, data = {"verb": "edit", "step": name, "digest": gate["digest"]}, read_file(path)
    try:
        if document == "plan":
            _send_plan(console, job, args, data, path)
        else:
            _order(console, {"job": job["job"], "text": data.decode(errors="replace"), **args})
    except MeshError as error:
        if file is None:
            error.hint = f"your version is kept; correct it, then: hivemesh job revise edit {id_} {quote(path)}"
        raise
    if file is None:
        os.unlink(path)


def _edit_copy(console: Console, job: replies.Job, document: str) -> str | None:
    """Open a document in the user's editor; returns the file, or None if it was not changed."""
    import tempfile
    from pathlib import Path

    from node.cli.foreground import run_in_foreground

    editor = console.environ.get("VISUAL") or console.environ.get("EDITOR") or ("vi" if console.may_ask() else "")
    if not editor:
        raise Usage(
            "there is no terminal for an editor",
            hint=(
                f"hivemesh job show {short(job)} --document {document} > FILE, "
                f"then hivemesh job revise edit {short(job)} FILE"
            ),
        )
    found = read_document(console, job, document)
    try:
        handle, path = tempfile.mkstemp(".toml" if document == "plan" else ".md", f"{document}-")
        with open(handle, "wb") as file:
            file.write(found["text"].encode())
        try:
            # Without the trap, dash dies of a Ctrl-C that the editor has handled.
            code = run_in_foreground(["/bin/sh", "-c", f'trap exit INT; {editor} "$1"', "sh", path], console.environ)
        except KeyboardInterrupt:
            code = _INTERRUPTED
        is_same = Path(path).read_bytes() == found["text"].encode()
    except OSError as error:
        raise OurFault(f"the {document} cannot be edited: {error.strerror}") from None
    if is_same:
        os.unlink(path)
    kept = "" if is_same else f"your version is in {path}"
    if code == _INTERRUPTED:
        if kept:
            console.note(kept)
        raise KeyboardInterrupt(kept)
    if code:
        raise OurFault(f"the editor ended with exit code {code}; nothing was changed", hint=kept)
    return None if is_same else path


def _send_plan(console: Console, job: replies.Job, args: dict[str, Any], data: bytes, path: str) -> int:
    return _order(console, {"job": job["job"], "plan": "data", **args}, _checked(job, data, path))


def _checked(job: replies.Job, data: bytes, path: str) -> bytes:
    """Parse a new plan of a job, and encode it for the node."""
    from msgspec import to_builtins

    from node.cli.commands.job.file import load_change

    plan = load_change(data, path, [step["step"] for step in job["steps"]])
    return json.dumps(to_builtins(plan), ensure_ascii=False).encode()


def _job(console: Console, named: str) -> replies.Job:
    return console.call(replies.JOB_SHOW, {"job": named})


def _gate(job: replies.Job, name: str) -> replies.Approval | None:
    """Return the open gate of this name, or the first; None if there is none."""
    return next((gate for gate in job.get("gates", ()) if name in ("", gate["name"])), None)


def _stated(args: dict[str, Any]) -> dict[str, Any]:
    return {key: value for key, value in args.items() if value or key == "job"}


def _order(console: Console, args: dict[str, Any], data: bytes | None = None) -> int:
    job = console.call(replies.JOB_ORDER, _stated(args), timeout_s=ORDER_S, data=data)
    if args["verb"] == "say":
        _note_waiting_words(console, job, args.get("step", ""))
    return _report(console, job, _DONE[args["verb"]], args.get("step") or "")


def _report(console: Console, job: replies.Job, done: str, name: str = "") -> int:
    for note in job.get("notes", ()):
        console.warn(shown(note))
    if console.as_json:
        console.json(job)
        return 0
    step = next((step for step in job["steps"] if step["step"] == name), None)
    subject = f"step {shown(name)} is {shown(step['state'])}" if step else f"job {short(job)} {standing(job)}"
    console.text(f"{done}; {subject}" if done else subject)
    console.flush()
    if job["gate"]:
        console.note(f"it waits for you: hivemesh job show {short(job)}")
    elif job["state"] not in ENDED:
        console.note(f"follow it: hivemesh wait {short(job)}")
    return 0
