"""Handlers of ``job pr list``, ``job pr open``, ``job pr watch`` and ``job pr comment``, and the start of a job that is
delivered as pull requests.
"""

from __future__ import annotations

from functools import partial
from typing import TYPE_CHECKING

from mesh.base.errors import Refused, Usage
from node.base.features import Node
from node.base.operations.call import Call
from node.base.operations.server import OperationHandler
from node.base.supervisor import Supervisor
from node.jobs.fleet_jobs import FleetJobs
from node.jobs.service.start import StartRequest

if TYPE_CHECKING:
    from node.jobs.delivery.find_forge import ForgeSettings
    from node.jobs.delivery.stacks import Stacks


def forge_settings(node: Node) -> ForgeSettings:
    """Return the present settings ``forge.*``."""
    from node.jobs.delivery.find_forge import ForgeSettings

    now = node.live.current
    return ForgeSettings(*(getattr(now, f"forge_{name}") for name in ForgeSettings._fields))


class PullRequests:
    """Stands for the deliveries, whose code is loaded only for a job that has one."""

    def __init__(self, node: Node, fleet: FleetJobs, nursery: Supervisor) -> None:
        self._node, self._fleet, self._nursery = node, fleet, nursery
        self._stacks: Stacks | None = None

    def handlers(self) -> dict[str, OperationHandler]:
        """Return the handlers, which act on the jobs of this machine."""
        return {
            "job.pr.list": self._show,
            "job.pr.open": self._deliver,
            "job.pr.watch": self._watch,
            "job.pr.comment": self._comment,
        }

    def load(self) -> Stacks:
        """Return the deliveries."""
        from node.jobs.delivery.stacks import Stacks

        self._stacks = self._stacks or Stacks(self._fleet.here, partial(forge_settings, self._node), self._nursery)
        return self._stacks

    async def resume(self) -> None:
        """Go on watching what was watched when the node ended."""
        for id_ in self._fleet.here.ports.store.watched():
            await self.load().resume(id_)

    async def is_wanted(self, call: Call, request: StartRequest, *, is_given_away: bool) -> bool:
        """Tell whether a new job is delivered as pull requests: by its option, or by the profile if a person starts it
        here.
        """
        if call.flag("deliver_pr"):
            if is_given_away or request.settings.plan_only or request.ref:
                raise Usage(
                    "--deliver pr goes with neither --on nor --plan-only",
                    hint="the machine that has the repository pushes its branches",
                )
            return True
        if call.flag("deliver_local") or is_given_away or request.agent or request.settings.plan_only or request.ref:
            return False
        try:
            return (
                await self._fleet.here.ports.profiles.for_task_file(
                    request.cwd, request.plan.profile if request.plan else {}
                )
            ).deliver == "pr"
        except Refused:  # The start of the job says what is wrong.
            return False

    async def _show(self, call: Call) -> object:
        return self.load().json(self._fleet.id_here(call))

    async def _deliver(self, call: Call) -> object:
        return await self.load().deliver(self._fleet.id_here(call))

    async def _watch(self, call: Call) -> object:
        return await self.load().watch(self._fleet.id_here(call), is_on=not call.flag("off"))

    async def _comment(self, call: Call) -> object:
        return await self.load().comment(self._fleet.id_here(call))
