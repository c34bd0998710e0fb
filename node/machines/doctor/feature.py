"""Declarations of ``doctor``, and of the watch over the node's protections."""

from __future__ import annotations

from functools import partial
from itertools import chain

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.peers.purposes import PURPOSE_CLOCK
from node.base.replies import Reply
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.hooks.plugins.logins import named_folders
from node.inbox.feature import INBOX
from node.limits.everywhere.feature import EVERYWHERE
from node.limits.everywhere.gaps import RESTART, UNCOUNTED, gaps_of
from node.machines.doctor.handlers import DoctorHandler, sandbox_warnings
from node.machines.doctor.lapses.watch import LapseWatch
from node.machines.doctor.watch_protections import ProtectionWatch
from node.machines.feature import MACHINES
from node.machines.peer_clocks import tell_clock
from node.sessions.feature import FLEET, WATCHER


def _open(node: Node, nursery: Supervisor) -> DoctorHandler:
    node.warnings.append(partial(sandbox_warnings, node))
    return DoctorHandler(node, node.get(MACHINES))


DOCTOR: Feature[DoctorHandler] = Feature(
    "doctor",
    _open,
    operations=(Operation(replies.DOCTOR, "doctor", agents="allowed"),),
    serves={PURPOSE_CLOCK: lambda _, incoming: tell_clock(incoming)},
)


def _open_protections(node: Node, nursery: Supervisor) -> ProtectionWatch:
    """Look regularly, and for each ``status``, ``doctor`` and ``fleet``."""
    watch = ProtectionWatch(
        node.home, lambda: node.live.current, node.get(WATCHER).listed, "rules" in node.live.overridden
    )

    async def after_look(handler: HandlerOf[Reply], call: Call) -> Reply:
        await watch.refresh()
        return await handler(call)

    async def for_fleet() -> list[str]:
        return [*await watch.refresh(), *everywhere.warnings_of_others()]

    def uncounted() -> list[str]:
        """List the logins that were added since the start, when the watched folders were fixed."""
        return [one.name for one in chain(*named_folders(node.live.current).values()) if one not in watched]

    watched = set(chain(*named_folders(node.live.current).values()))
    node.warnings.append(lambda: [f"the login {name} is not counted yet; to fix: {RESTART}" for name in uncounted()])
    everywhere = node.get(EVERYWHERE)
    everywhere.gap_sources.append(lambda: [*watch.gaps, *gaps_of(UNCOUNTED, uncounted())])
    everywhere.check_hooks, watch.on_look = watch.refresh, everywhere.follow_gaps
    watch.typed_in = lambda: everywhere.typed_in
    watch.is_heard = lambda state: node.get(WATCHER).hook_state(state.body.agent, state.body.session) is not None
    node.wrap(replies.STATUS, after_look)
    node.wrap(replies.DOCTOR, after_look)
    node.warnings.append(watch.warnings)
    node.get(FLEET).warnings = for_fleet
    nursery.keep_running(PROTECTIONS.name, watch.run)
    return watch


def _open_lapses(node: Node, nursery: Supervisor) -> None:
    watch = LapseWatch(node.home, node.get(WATCHER), node.get(INBOX).items, lambda: node.live.current)
    node.get(HOOKS).observe(watch.observe)
    node.warnings.append(watch.warnings)
    node.inbox_warnings.append(watch.warnings)
    nursery.keep_running(LAPSES.name, watch.run)


PROTECTIONS: Feature[ProtectionWatch] = Feature(
    "the check of protections", _open_protections, wraps=(replies.STATUS, replies.DOCTOR)
)
LAPSES: Feature[None] = Feature("the record of unguarded calls", _open_lapses)
