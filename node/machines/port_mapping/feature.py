"""Declaration of the port mapping."""

from __future__ import annotations

from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.server import HandlerOf
from node.base.supervisor import Supervisor
from node.machines.mesh import MESH
from node.machines.port_mapping.mapper import PortMapper


def _open(node: Node, nursery: Supervisor) -> PortMapper:
    reach = node.get(MESH).reach
    mapper = PortMapper(node, reach)

    async def status(handler: HandlerOf[replies.Status], call: Call) -> replies.Status:
        found = await handler(call)
        return {**found, "port_mapping": mapper.state()}

    async def doctor(handler: HandlerOf[list[replies.Fields]], call: Call) -> list[replies.Fields]:
        found = await handler(call)
        return [*found, *(check._asdict() for check in mapper.checks())]

    node.wrap(replies.STATUS, status)
    node.wrap(replies.DOCTOR, doctor)
    node.live.on_reload(mapper.look)
    reach.on_change.append(mapper.look)
    nursery.keep_running(PORT_MAPPING.name, mapper.run)
    return mapper


PORT_MAPPING: Feature[PortMapper] = Feature("port mapping", _open, wraps=(replies.STATUS, replies.DOCTOR))
