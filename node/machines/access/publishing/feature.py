"""Declaration of both ends of publishing; each is loaded only on a machine that uses it."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

from mesh.base.names import typed_project
from node.base import replies
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.operations.server import HandlerOf
from node.base.peers.purposes import PURPOSE_PUBLISH
from node.base.supervisor import Supervisor
from node.base.system.build import IS_TRIAL
from node.machines.mesh import MESH

if TYPE_CHECKING:
    from node.machines.access.publishing.host import Host
    from node.machines.access.publishing.source import Source


def _prepare(node: Node, nursery: Supervisor) -> None:
    async def unpublish(on_source: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        one = node.get(MESH).grants.publications().get(typed_project(call.text("project")))
        if not one or one.state != "hosted":
            return await on_source(call)
        await (await node.load(INDEX_HOST)).remove(one.project)
        return {"project": one.project, "node": node.replica.me.name, "problem": None}

    async def expel(remove: HandlerOf[replies.Fields], call: Call) -> replies.Fields:
        """Unpublish first, because a removed machine can no longer be told."""
        ended = []
        if any(one.state != "hosted" for one in node.get(MESH).grants.publications().values()):
            plan: Any = await node.handlers["machine.remove.plan"](call)
            leaving = {plan["node"], *(one["node"] for one in plan["issued"] if not one["kept"])}
            ended = await (await node.load(INDEX_SOURCE)).unpublish_from(leaving)
        found = await remove(call)
        return found | {"unpublished": ended}

    node.wrap(replies.SHARE_INDEX_UNPUBLISH, unpublish)
    node.wrap(replies.MACHINE_REMOVE, expel)
    if not IS_TRIAL:
        for is_host in {one.state == "hosted" for one in node.get(MESH).grants.publications().values()}:
            node.load_soon(INDEX_HOST if is_host else INDEX_SOURCE)


INDEX_HOST: Feature[Host] = Feature(
    "hosted indexes",
    "node.machines.access.publishing.host:Host",
    operations=(Operation(replies.SHARE_INDEX_ACCEPT, "accept", agents="refused"),),
    serves={PURPOSE_PUBLISH: "answer"},
)
INDEX_SOURCE: Feature[Source] = Feature(
    "published indexes",
    "node.machines.access.publishing.source:Source",
    operations=(
        Operation("share.index.publish", "publish", agents="refused"),
        Operation(replies.SHARE_ADD_HOST_SERVER, "host_server", agents="refused", command="share add --outsider"),
        Operation(replies.SHARE_INDEX_UNPUBLISH, "unpublish", agents="refused"),
    ),
    prepare=_prepare,
    wraps=(replies.SHARE_INDEX_UNPUBLISH, replies.MACHINE_REMOVE),
)
