"""Proves commands by tasks in a fresh tree, on each machine that takes tasks."""

from __future__ import annotations

import re
import secrets
from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from mesh.base.errors import MeshError
from node.base.messages.auto_setup import Install
from node.base.messages.tasks import SETUP_PATH
from node.jobs.plan.profile import AUTO, NONE, Profile
from node.jobs.profile.record import Checked
from node.jobs.state.actions import Cancel, Placement, RunAgent, RunCommand
from node.jobs.state.events import Ended, Event, Failed
from node.jobs.steps.commands import one_test
from node.jobs.work.ports import Machine
from node.tasks.worker.setup_script import NOT_KEPT

PROOF_S = 1_800
"""Running time of a command that is proved; a slower one has failed."""
MACHINES_MAX = 8
"""Machines on which a command is proved, each platform first; for the others their platform's result counts."""
TAIL_CHARS = 2_000
"""Characters of output that are kept with a proof, the last."""
CANCEL_S = 3.0
"""Time in which the task of an abandoned proof is told to end; else it runs to its own end."""
_NO_TESTS = re.compile(r"(?m)^Ran 0 tests in ")
_NOT_KEPT = re.compile(rf"{re.escape(NOT_KEPT)}((?:\.config/|\.local/(?:share/)?)?[\w.-]{{1,100}})(/[\w./-]{{1,200}})?")

Perform = Callable[[RunAgent | RunCommand | Cancel, str], Awaitable[Event]]
"""Carries out an action with a profile's ``setup``."""


def checked_of(results: Sequence[tuple[Machine, Ended]]) -> Checked:
    """Sum up the results of one command."""
    ran = [(machine, one) for machine, one in results if one.outcome in ("ok", "failed", "timed_out", "stalled")]
    green = [(machine, one) for machine, one in ran if one.outcome == "ok" and not _NO_TESTS.search(one.tail)]
    red = [pair for pair in ran if pair not in green]
    split = {machine.platform for machine, _ in red}
    telling = next((one for _, one in (*red, *green, *results)), Ended(id="", outcome="refused"))
    reason = "" if telling.outcome == "ok" or (telling.outcome == "failed" and telling.tail.strip()) else telling.reason
    return Checked(
        on=tuple(machine.name for machine, _ in green),
        failed_on=tuple(machine.name for machine, _ in red),
        not_run_on=tuple(pair[0].name for pair in results if pair not in ran),
        ok_on=tuple(
            dict.fromkeys(machine.node if machine.platform in split else machine.platform for machine, _ in green)
        ),
        seconds=max((one.took_ms for _, one in green or red), default=0) / 1000,
        tail="\n".join(filter(None, (telling.tail.rstrip(), reason)))[-TAIL_CHARS:],
        lacks=telling.lacks,
        diagnosis=". ".join(filter(None, (telling.diagnosis, _home_warning(telling.tail)))),
    )


def _home_warning(output: str) -> str:
    """Say that a setup wrote a file into its home which a step's agent will not have; empty if it did not."""
    if (found := _NOT_KEPT.search(output)) is None:
        return ""
    mend = (
        f"on each machine: hivemesh config add tasks.keep '~/{found[1]}'"
        if found[2]
        else "write it into the tree, or into a folder of tasks.keep"
    )
    path = found[1] + (found[2] or "")
    return f"The setup writes ~/{path}, which agents and later tasks do not get; if they need it, {mend}"


@dataclass(frozen=True, slots=True)
class Prover:
    """Runs commands and agents on one commit.

    Attributes:
        name: Start of the ids of its actions.
        installs: Those that follow from the commit's manifests.
        has_script: The commit has a setup script, which takes their place.
    """

    name: str
    commit: str
    machines: Sequence[Machine]
    perform: Perform
    installs: Sequence[Install] = ()
    has_script: bool = False

    @property
    def usual_setup(self) -> str:
        """The setup of a new profile: automatic, if a machine can do that."""
        return AUTO * any(machine.has_auto_setup for machine in self.machines)

    def commands_of(self, setup: str) -> tuple[str, ...]:
        """List what a profile's ``setup`` runs on this commit."""
        if setup not in ("", NONE, AUTO):
            return (setup,)
        return (SETUP_PATH,) if self.has_script else tuple(map(str, self.installs)) * (setup == AUTO)

    @property
    def has_sandbox(self) -> bool:
        """True if commands can be proved that nobody has agreed to."""
        return any(machine.has_sandbox for machine in self.machines)

    def new_id(self, step: str) -> str:
        """Return an id for an action."""
        return f"{self.name}/{step}/prove/{secrets.randbits(60)}"

    async def run(self, action: RunAgent | RunCommand, setup: str = "") -> Ended:
        """Carry out an action. If cancelled, its task is cancelled too."""
        event: Event | None = None
        try:
            event = await self.perform(action, setup)
        finally:
            if event is None:
                with trio.move_on_after(CANCEL_S, shield=True), suppress(MeshError):
                    await self.perform(Cancel(id=self.new_id(action.step), action=action.id), "")
        return (
            event
            if isinstance(event, Ended)
            else Ended(id=action.id, outcome="refused", reason=event.reason if isinstance(event, Failed) else "")
        )

    async def prove(self, key: str, profile: Profile, *, is_agreed: bool, sample: str = "") -> Checked:
        """Run the command of a key; where it fails although it passes elsewhere, once more.

        Args:
            key: ``check``, ``test_one``, ``affected``, or ``setup`` to run only that.
            profile: Has the command.
            is_agreed: A person has said yes to its text; else it runs only in a sandbox, without private files.
            sample: The name of a test, or a changed path.
        """
        command = (
            one_test(profile, sample) if key == "test_one" else "true" if key == "setup" else getattr(profile, key)
        )
        first_of = {machine.platform: machine for machine in reversed(self.machines)}
        machines = sorted(self.machines, key=lambda machine: first_of[machine.platform] is not machine)[:MACHINES_MAX]
        results = {
            machine.node: Ended(id="", outcome="refused", reason=f"{machine.name} has no sandbox")
            for machine in machines
        }

        async def run_on(machine: Machine) -> None:
            results[machine.node] = await self.run(
                RunCommand(
                    id=self.new_id(key),
                    step=key,
                    commit=self.commit,
                    command=command,
                    placement=Placement(on=machine.node),
                    env=profile.env,
                    stdin=f"{sample}\n" * (key == "affected"),
                    timeout_s=PROOF_S,
                    is_check=True,
                    is_unproved=not is_agreed,
                ),
                profile.setup,
            )

        async def run_all(chosen: Sequence[Machine]) -> Checked:
            async with trio.open_nursery() as nursery:
                for machine in chosen:
                    nursery.start_soon(run_on, machine)
            return checked_of([(machine, results[machine.node]) for machine in machines])

        checked = await run_all([machine for machine in machines if is_agreed or machine.has_sandbox])
        return (
            await run_all([machine for machine in machines if machine.name in checked.failed_on])
            if checked.on and checked.failed_on
            else checked
        )


def failures_text(tried: Mapping[str, Checked]) -> str:
    """List failed commands with the ends of their outputs, for an agent."""
    return "\n\n".join(
        f"$ {command}\n{checked.tail[-600:]}\n{checked.diagnosis}".rstrip() for command, checked in tried.items()
    )
