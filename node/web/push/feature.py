"""Declaration of Web Push, which is loaded once a phone asks for it."""

from __future__ import annotations

import os
from functools import partial

from mesh.base.errors import Usage
from node.base.features import Feature, Node
from node.base.supervisor import Supervisor
from node.web.feature import WEB
from node.web.route import Request, get, post


def _prepare(node: Node, nursery: Supervisor) -> None:
    async def handle(method: str, request: Request) -> object:
        if request.token.kind != "device":
            raise Usage("only a paired phone gets push notifications", hint="to pair one: hivemesh dashboard phone")
        request.operations.refuse_agents("a subscription to notifications", request.pids)
        return await getattr(await node.load(WEB_PUSH), method)(request)

    node.get(WEB).server.routes.extend(
        [
            get("/api/push", "read", partial(handle, "show"), "This phone's subscription to Web Push."),
            post(
                "/api/push",
                "read",
                partial(handle, "subscribe"),
                "Subscribe this phone to Web Push.",
                {"endpoint": str, "p256dh": str, "auth": str, "finished": bool, "renewed": bool},
                ("endpoint", "p256dh", "auth"),
            ),
            post("/api/push/off", "read", partial(handle, "unsubscribe"), "End this phone's subscription."),
        ]
    )
    if os.access(node.home.tokens_dir / "push.json", os.F_OK):
        node.load_soon(WEB_PUSH)


WEB_PUSH: Feature[object] = Feature("push notifications", "node.web.push.service:WebPush", prepare=_prepare)
