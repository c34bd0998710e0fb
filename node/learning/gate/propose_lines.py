"""Keeps the best few of the learner's lines in the inbox, and stores the answers to them.

Proposals follow from the stored decisions, so after a restart the same ones are open again.
"""

from __future__ import annotations

import logging
from collections.abc import Callable, Sequence
from dataclasses import replace
from functools import partial
from itertools import zip_longest

import trio

from hive.knowledge.curator import Curator
from hive.redaction.redact import redact
from hive.sharing.selection import reason_to_stay
from hive.unit import ACCURACY, OwnDecision, Topic, scope_of
from mesh.base.errors import MeshError, Refused
from mesh.base.names import base32
from mesh.base.throttle import throttle
from node.base.config.gate_rules import format_rule
from node.base.wakeup import Wakeup
from node.hooks.gate.learned import ProposedLine, proposed_lines
from node.inbox.sources.questions import NodeQuestions, Proposal, QuestionGroup
from node.learning.gate.accepted_lines import AUTO, OFF, Line
from node.learning.gate.accepted_rules import AcceptedRules
from node.learning.gate.evidence import item_advice
from node.learning.gate.gate import ADVICE, Gate

NOTES = (
    "# plain=yes: only harmless options, and plain paths in the work tree.",
    "# Tests run the project's code, which an agent may have changed.",
    "# For Codex, a yes runs the command outside its sandbox.",
)
_COMMANDS = (
    "ls",
    "cat",
    "head",
    "tail",
    "wc",
    "sed -n",
    "grep",
    "rg",
    "find",
    "git status",
    "git diff",
    "git log",
    "git show",
    "git grep",
    "pytest",
    "python -m pytest",
    "uv run pytest",
    "cargo test",
    "go test",
    "npm test",
    "pnpm test",
    "yarn test",
)


SHOWN_MAX = 3
"""Proposed lines in the inbox; further ones appear as these are answered."""
KEPT_MAX = 100
"""Proposed lines of one project that wait for a place in the inbox; further ones are found at its next decision."""
PAUSE_S = 0.2
"""Pause after a round of learning, besides as long as the round took."""
STARTER = "starter"

_log = logging.getLogger(__name__)


class Proposer:
    """Proposes lines.

    Args:
        gate: Holds the accepted lines.
        curator: Has the decisions.
        box: The inbox's proposals.
        rules: Returns the user's own rules, which are not proposed.
        accepted: Makes rules of the accepted ``deny`` and ``ask`` lines.
    """

    def __init__(
        self,
        gate: Gate,
        curator: Curator,
        box: NodeQuestions,
        rules: Callable[[], Sequence[str]],
        accepted: AcceptedRules,
    ) -> None:
        self._accepted = accepted
        self._gate = gate
        self._curator = curator
        self._box = box
        self._rules = rules
        self._found: dict[str, tuple[int, list[ProposedLine]]] = {}
        self._learned = 0
        self._shown = QuestionGroup(box)
        self._showing = trio.Lock()
        self._woken = Wakeup()

    def wake(self) -> None:
        """Have the proposals checked, after a change of decisions or settings."""
        self._woken.set()

    async def run(self) -> None:
        """Follow the decisions until cancelled."""
        async with trio.open_nursery() as nursery:
            with self._curator.changes() as changes:
                nursery.start_soon(self._run_learning)
                async for _ in changes:
                    self.wake()

    async def _run_learning(self) -> None:
        while True:
            began_s = trio.current_time()
            await self.learn()
            await self._accepted.refresh()
            await throttle(PAUSE_S + trio.current_time() - began_s)
            await self._woken.wait()

    async def learn(self) -> None:
        """Find the lines of the projects that have new decisions, and show them."""
        try:
            projects, until = await self._curator.decided_projects(self._learned)
            for project in filter(None, projects):
                self._found[project] = await trio.to_thread.run_sync(
                    self._find, project, await self._curator.decisions(project)
                )
            self._learned = until
        except MeshError as error:
            _log.warning("no lines can be proposed: %s", error.message)
        await self.show()

    def _find(self, project: str, decisions: list[OwnDecision]) -> tuple[int, list[ProposedLine]]:
        """Return the time of a project's last decision, and its lines: new ones first, so that unanswered ones do not
        hide them.
        """
        view, accuracy = self._curator.view, {}
        for tool in {decision.topic.tool for decision in decisions}:
            for part in view.contributions(Topic(scope_of(project), ACCURACY, tool, ADVICE).key):
                if part.author == view.me().node:
                    accuracy[tool] = part.unit.positive, part.unit.negative
        found = [
            one for one in proposed_lines(decisions, self._curator.is_forgotten, accuracy) if not self._is_settled(one)
        ]
        places = {one.key: place for place, one in enumerate(self._found.get(project, (0, []))[1])}
        return decisions[-1].at_ms if decisions else 0, sorted(
            found[:KEPT_MAX], key=lambda one: places.get(one.key, -1)
        )

    def waiting(self) -> list[ProposedLine]:
        """List the unanswered lines in the order in which they are shown: projects take turns, the last used first."""
        rules = set(self._rules())
        ranked = sorted(
            (found for project, found in self._found.items() if self._gate.mode(project) != OFF),
            key=lambda found: -found[0],
        )
        lines = (one for turn in zip_longest(*(lines for _, lines in ranked)) for one in turn if one is not None)
        return [
            one for one in lines if not self._is_settled(one) and one.text not in rules and not self._is_forgotten(one)
        ]

    def _is_settled(self, one: ProposedLine) -> bool:
        return self._gate.lines.state.is_settled(_line(one), self._gate.now_ms())

    def _is_forgotten(self, one: ProposedLine) -> bool:
        return any(map(self._curator.is_forgotten, one.lessons))

    async def show(self) -> None:
        """Bring the inbox up to date."""
        async with self._showing:
            wanted = [self._proposal(one) for one in self.waiting()[:SHOWN_MAX]]
            if (project := self._gate.lines.state.starter) is not None:
                wanted.append(self._starter(project))
            await self._shown.show(wanted)

    def _starter(self, project: str) -> Proposal:
        text = "\n".join([*(line.text for line in starter_lines(project)), *NOTES])
        what = f"the gate proposes to allow reads, searches and test runs in {project or 'every project'}"
        return Proposal(STARTER, what, text, partial(self._settle_starter, project), project)

    def _proposal(self, one: ProposedLine) -> Proposal:
        policy = self._curator.peers.sharing.policy()
        lessons = [lesson for lesson in map(self._curator.view.lesson, sorted(one.lessons)) if lesson]
        published = bool(lessons) and not any(reason_to_stay(lesson.unit, policy) for lesson in lessons)
        places = [redact(folder.removesuffix("/.git")) for folder in one.repositories] or ["every project of that name"]
        reasons = [
            (lessons[0].lesson if lessons else "", "", one.why.rstrip(".")),
            *(("", "", f"it applies to {place}") for place in places),
        ]
        advice = item_advice("none", lessons[0].score if lessons else 0, reasons)
        what = f"the gate proposes a line for the prompts in {one.project}"
        if one.action != "allow":
            what = f"the gate proposes a rule for all calls in {one.project}"
        key = " ".join([one.key, *one.repositories])  # Another repository gives another id.
        return Proposal(
            key, what, one.text, partial(self._settle, one), one.project, published=published, advice=advice
        )

    async def _settle(self, one: ProposedLine, accepted: bool) -> str:
        if not accepted:  # A line that was accepted for other repositories stays.
            await self._gate.lines.change(
                lambda state: replace(state.declining([_line(one).id], self._gate.now_ms()), lines=state.lines)
            )
        elif self._is_forgotten(one):
            raise Refused("a lesson behind this line was forgotten", reason="changed")
        else:
            await self._gate.lines.change(lambda state: state.accepting([_line(one)], self._gate.now_ms()))
        self.wake()
        if accepted and one.action != "allow":
            await self._accepted.write()
            return "it is now a rule on this machine; to see it: hivemesh rule list"
        return self._effect(one.project) if accepted else "it is not proposed again for 30 days"

    async def propose_starter(self, project: str) -> str:
        """Put the starter set into the inbox; returns the item's id.

        Raises:
            OurFault: The proposal could not be stored.
        """
        await self._gate.lines.change(lambda state: replace(state, starter=project))
        await self.show()
        return await self._box.ask_person(self._starter(project))

    async def _settle_starter(self, project: str, accepted: bool) -> str:
        lines = starter_lines(project) if accepted else []
        await self._gate.lines.change(lambda state: replace(state.accepting(lines, self._gate.now_ms()), starter=None))
        self.wake()
        return self._effect(project) if accepted else ""

    def _effect(self, project: str) -> str:
        if self._gate.mode(project) == AUTO:
            return "the gate now answers by this; to review it: hivemesh rule list --accepted"
        return "to let the gate answer by this: hivemesh rule mode auto" + f" --project {project}" * bool(project)


def _line(one: ProposedLine) -> Line:
    return Line(one.text, tuple(sorted(map(base32, one.lessons))), one.key, repositories=one.repositories)


def starter_lines(project: str) -> list[Line]:
    """Build the starter set of reads, searches and test runs, for one project, or with an empty name for all."""
    reads = [{"tool": tool, "path": "**/*"} for tool in ("Read", "Grep")]
    commands = [{"command": text} for text in ("pwd", "cd .", *(f"{start} *" for start in _COMMANDS), "make test")]
    scope = {"plain": "yes"} | ({"project": project} if project else {})
    return [Line(format_rule("allow", pairs | scope)) for pairs in (*reads, *commands)]
