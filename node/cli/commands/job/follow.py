"""A job in the foreground: a line for each transition, a status line on terminals, and the exit code of its end."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable
from typing import Any

from mesh.base.errors import NotRunning
from node.base import replies
from node.cli.client import NodeGone, stream
from node.cli.commands.job.text import (
    ENDED,
    caution_lines,
    fold,
    is_detecting,
    lacks_profile,
    next_steps,
    notable,
    short,
    standing,
    summary,
    waiting_lines,
)
from node.cli.console import Console, shown
from node.cli.shared.tasks.status_line import LiveLine

RESTART_S = 60.0
"""Longest wait for this machine's node to restart; then the command ends, and the job continues at the next start."""
RESTART_LOOK_S = 0.2
PROFILE_LOOK_S = 0.5
EXIT_NEEDS_PERSON = 5
REPEATED_MAX = 5
"""Entries of the log from before the command that are printed, the last."""
_OF_STATE = ("planning: ", "waiting: ", "held: ")
"""Entries of the log that name an earlier state of the job. Without their time, they would read as the present one."""


def wait_job(console: Console, named: str) -> int:
    """Follow a job until it ends or needs a person, report it, and return the exit code."""
    job = follow(console, named)
    return report_end(job | {"needs_person": job["needs_person"] or lacks_profile(job)}, console)


def follow(
    console: Console, named: str, *, past_profile: bool = True, ask_profile: Callable[[], bool] | None = None
) -> replies.Job:
    """Print the progress of a job, also across a restart of the node, and return it when it ends or needs a person.

    Args:
        console: The console.
        named: The job's id, or its start.
        past_profile: Also wait while the repository's profile is being detected, as always on a terminal.
        ask_profile: Asks the person about a detected profile, and returns True if the job can go on.

    Raises:
        KeyboardInterrupt: After a note on how to go on; the job continues.
        NodeGone: The node stopped and did not start again.
    """
    progress = _Progress(console, tells_profile=ask_profile is None)
    give_up_s = None
    try:
        while True:
            try:
                with stream(console.home, replies.JOB_FOLLOW, {"job": named}) as conversation:
                    for event, _ in conversation.events():
                        give_up_s = None
                        progress.take(event)
                    progress.take({"kind": "job", "job": conversation.result})
                job = conversation.result
                stays = is_detecting(job) and (past_profile or sys.stderr.isatty())
                if ask_profile and lacks_profile(job) and not stays and not job["needs_person"]:
                    progress.line.clear()
                    stays = ask_profile()
                    if not stays:
                        progress.say(console.advice(shown(job["reason"])))
                if job["state"] in ENDED or job["needs_person"] or (not stays and lacks_profile(job)):
                    return job
                time.sleep(PROFILE_LOOK_S)
            except (NodeGone, NotRunning):
                if give_up_s is None:
                    give_up_s = time.monotonic() + RESTART_S
                    progress.say("this machine's node stopped; waiting for its restart")
                elif time.monotonic() > give_up_s:
                    raise NodeGone(
                        "this machine's node stopped; the job continues when it runs again",
                        hint=f"hivemesh up -d, then hivemesh wait {named[:12]}",
                    ) from None
            time.sleep(RESTART_LOOK_S)
    except KeyboardInterrupt:
        progress.line.interrupt()
        console.warn(f"job {shown(named[:12])} keeps running")
        console.warn(f"  follow it: hivemesh wait {shown(named[:12])}")
        console.warn(f"  end it:    hivemesh job cancel {shown(named[:12])}")
        raise
    finally:
        progress.line.clear()


def report_end(job: replies.Job, console: Console) -> int:
    """Print how a job stands and what to do next, and return the exit code."""
    needs_person = job["needs_person"]
    if console.as_json:
        console.json(job)
    else:
        console.warn(f"job {short(job)} {'needs you' if needs_person else standing(job)}: {summary(job)}")
        if job["reason"] and not job["inbox"] and (needs_person or job["state"] in ENDED):
            console.warn(f"  {shown(job['reason'])}")
        ways = next_steps(job, console)
        items = [] if console.quiet else waiting_lines(job, console, before_next_steps=True)
        cautions = caution_lines(job) if job["state"] in ("ready", "failed") else []
        for line in (*cautions, *items, *[""] * bool(items and ways), *ways):
            console.note(fold(line, sys.stderr), quotes=True)
    return 1 if job["state"] in ("failed", "cancelled", "discarded") else EXIT_NEEDS_PERSON if needs_person else 0


class _Progress:
    """Prints the new entries of a job's log; without ``tells_profile``, a detection only in the status line."""

    def __init__(self, console: Console, *, tells_profile: bool = True) -> None:
        self.line = LiveLine(console)
        self._tells_profile = tells_profile
        self._console = console
        self._seen: set[tuple[object, ...]] | None = None
        self._told: set[str] = set()

    def take(self, event: Any) -> None:
        if event.get("kind") != "job":
            self.line.clear()
            self._console.show_event(event)
            return
        job: replies.Job = event["job"]
        entries = [
            (entry["at"], entry["step"], entry["text"])
            for entry in notable(job)
            if entry["step"] or not entry["text"].startswith(_OF_STATE)
        ]
        if self._seen is None:
            self._seen = set(entries[:-REPEATED_MAX])
        width = min(24, max((len(step["step"]) for step in job["steps"]), default=0))
        for entry in entries:
            if entry not in self._seen and not self._console.as_json:
                self.say(
                    f"{shown(entry[1]):<{width}}  {shown(entry[2])}" if entry[1] else shown(entry[2]),
                    width + 4 if entry[1] else 2,
                )
        self._seen = set(entries)
        if lacks_profile(job) and not self._tells_profile:
            self.line.show(shown(job["reason"]) if is_detecting(job) else "")
            return
        # Reasons for which a task does not start, such as an approval on its machine, are not in the log.
        waits = [step["reason"] for step in job["steps"] if step["state"] in ("running", "checking")] + [
            job["reason"]
        ] * (job["state"] not in ENDED)
        for reason in dict.fromkeys(waits):
            if (
                reason
                and reason not in self._told
                and not job["needs_person"]
                and not self._console.as_json
                and not any(reason in entry[2] for entry in entries)
            ):
                self._told.add(reason)
                self.say(self._console.advice(shown(reason)))
        self.line.show(f"{shown(job['state'])}  {summary(job)}")

    def say(self, text: str, indent: int = 2) -> None:
        self.line.clear()
        self._console.note(fold(text, sys.stderr, indent), quotes=True)
