"""Declaration of holds."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.peers.purposes import PURPOSE_END_COMMANDS, PURPOSE_HOLD
from node.base.peers.record_readers import make_brake_sealer
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.hooks.protocol import BEFORE_DENIAL
from node.inbox.feature import INBOX
from node.limits.feature import PAUSES
from node.limits.hold.end_at_prompt import StopEnder
from node.limits.hold.end_commands import CommandEnder
from node.limits.hold.handlers import HoldHandlers
from node.limits.hold.records import HoldRecords
from node.limits.hold.remote import answer_end_commands, answer_request
from node.limits.hold.service import Holds
from node.sessions.feature import FLEET, SAY, WATCHER
from node.tasks.feature import TASKS
from node.terminals.feature import KEY_GUARD, TERMINALS


def _open(node: Node, nursery: Supervisor) -> HoldHandlers:
    context = node.get(TASKS).context
    records = HoldRecords(node.replica, node.replica, make_brake_sealer(node.keyring, node.replica))
    holds = Holds(context, records, node.get(PAUSES), node.journal, node.home.tasks_db, node.live.rights)
    context.brakes.fill("hold", holds.wait_for_unstored)
    context.brakes.at_offer.append(holds.wait_for_worker)
    ender = CommandEnder(node.get(WATCHER), holds, node.get(TASKS), node.get(TERMINALS), node.get(INBOX))
    handlers = HoldHandlers(holds, node.get(TASKS), node.get(FLEET).rows, node.get(INBOX).questions, ender)
    node.get(SAY).end_stop = handlers.end_stop
    stops = StopEnder(holds, node.get(WATCHER), node.get(TERMINALS), node.get(KEY_GUARD), nursery)
    node.get(HOOKS).observe(stops.observe)
    node.get(HOOKS).respond(BEFORE_DENIAL, stops.before_denial)
    node.warnings.append(handlers.warnings)
    nursery.keep_running("holds", _run, node, holds)
    return handlers


async def _run(node: Node, holds: Holds) -> None:
    await node.ready.wait()  # Holds let the first task start, and later features still add conditions for that.
    await holds.run()


HOLDS: Feature[HoldHandlers] = Feature(
    "holds",
    _open,
    operations=(
        Operation(
            "hold.on",
            "on",
            agents="allowed",
            person_only={"sessions": "--sessions", "now": "--now"},
            command="fleet hold",
        ),
        Operation("session.background", "background", agents="refused"),
        Operation("fleet.release", "off", agents="refused"),
        Operation("fleet.holds", "status", agents="allowed"),
    ),
    serves={
        PURPOSE_HOLD: lambda node, incoming: answer_request(node.get(HOLDS).holds, incoming),
        PURPOSE_END_COMMANDS: lambda node, incoming: answer_end_commands(
            node.get(HOLDS).holds, node.get(HOLDS).ender, incoming
        ),
    },
)
