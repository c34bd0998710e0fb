"""Names the machines that count as away because they speak another revision, in ``status`` and in one inbox item."""

from __future__ import annotations

from dataclasses import dataclass

from mesh.base.ports import Member
from mesh.base.printable import first_few
from mesh.replica.replica import Replica
from node.base.messages.inbox import PROBLEM
from node.base.peers.member_changes import MEMBER_CHANGED
from node.base.peers.versions import awaits_update, version_gap, way_to_update
from node.inbox.sources.questions import NodeQuestions, Question
from node.machines.diagnosis import NAMED_MAX
from node.tasks.state.store import TaskStore
from node.tasks.state.task import REQUESTED

_KEY = "other versions"


@dataclass(slots=True)
class OtherVersions:
    """Follows the members."""

    replica: Replica
    tasks: TaskStore
    questions: NodeQuestions
    _dismissed: str = ""

    def _machines(self) -> list[Member]:
        return sorted(filter(awaits_update, self.replica.members()), key=lambda member: not member.mine)

    def _tasks_on(self, member: Member) -> list[str]:
        sent = (task for task in self.tasks.live(REQUESTED) if task.state != "queued")
        return [task.text_id[:12] for task in sent if task.worker == member.node]

    def _describe(self, machines: list[Member]) -> list[str]:
        lines = []
        for member in machines[:NAMED_MAX]:
            line = f"{version_gap(member, member.label)}, so it is treated as offline"
            if tasks := self._tasks_on(member):
                line += f"; tasks that still run there: {first_few(tasks, NAMED_MAX)}"
            lines.append(f"{line}; to fix it: {way_to_update(member, self.replica.me)}")
        if len(machines) > NAMED_MAX:
            lines.append(f"{len(machines) - NAMED_MAX} more machines run another version; see hivemesh machine list")
        return lines

    def warnings(self) -> list[str]:
        """Return a warning for each such machine."""
        return self._describe(self._machines())

    async def run(self) -> None:
        """Keep the item in step, until cancelled. A colleague's machine is in it only while it has a task of ours."""
        with self.replica.changes({MEMBER_CHANGED}) as changes:
            while True:
                machines = [member for member in self._machines() if member.mine or self._tasks_on(member)]
                text = "\n".join(self._describe(machines))
                if text in ("", self._dismissed):
                    self.questions.withdraw(_KEY)
                else:
                    await self.questions.ask_person(self._question(machines, text))
                await changes.receive()

    def _question(self, machines: list[Member], text: str) -> Question:
        async def dismiss(option: str, words: str) -> str:
            self._dismissed = text
            return "noted"

        names = first_few([member.unique_name for member in machines], NAMED_MAX)
        return Question(_KEY, PROBLEM, f"another version runs on {names}", text, dismiss, ("ok",))
