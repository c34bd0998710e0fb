"""Both ends of ``config --machine``, and the serving end of ``dashboard phone --machine``. That end makes every
check.
"""

from __future__ import annotations

from functools import partial
from typing import Any

import trio

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Channel, Incoming
from node.base import replies
from node.base.config.people import with_ids
from node.base.config.policy_rules import read_line
from node.base.config.settings_form import value_text
from node.base.features import Node
from node.base.messages.config import CONFIG_MESSAGES, PHONE_OPERATIONS, ConfigOrder, ConfigOutcome
from node.base.messages.jobs import JobCall
from node.base.operations.call import Call
from node.base.peers.asking import ask, ask_all
from node.base.peers.channels import expected
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_CONFIG
from node.base.peers.remote_calls import Json, cancel_at_end, send_document, serve_call
from node.base.peers.rights import opens_terminals_unasked
from node.base.peers.serving import request_of

ANSWER_S = 60.0
"""Time that a machine has for an order."""
_NEEDS_SHELL = "this needs the right to open a shell unasked; see there: hivemesh machine trust"


class RemoteSettings:
    """Reads and changes the settings of other machines, and serves their requests."""

    def __init__(self, node: Node, _: object) -> None:
        self.node = node

    async def send(self, call: Call) -> list[replies.RemoteSetting]:
        """Send an order to the named machines; without names, to the owner's other workers."""
        order = ConfigOrder(call.text("how"), call.text("key"), call.text("value"))
        me, members = self.node.replica.me, self.node.replica.members()
        chosen = [member for member in members if member.is_in_fleet and "worker" in member.roles]
        if lists := call.texts("machines", count_max=256):
            chosen = [find_machine(name, [me, *members]) for name in ",".join(lists).split(",")]
        if not chosen:
            raise Refused("you have no other workers")
        answers = await ask_all(
            dict.fromkeys(member for member in chosen if member is not me),
            lambda one: ask(self.node.channels, one.node, PURPOSE_CONFIG, CONFIG_MESSAGES, order, ConfigOutcome),
            wait_s=ANSWER_S,
        )
        if me in chosen:
            answers.got.insert(0, (me, await self._carry_out(order)))
        for lack in answers.missing:
            answers.got.append((lack.member, ConfigOutcome(lack.sentence("it"), lack.why)))
        return [
            {"name": member.unique_name, "text": outcome.text, "reason": outcome.reason or None}
            for member, outcome in answers.got
        ]

    async def serve(self, incoming: Incoming) -> None:
        """Answer another of the owner's machines."""
        order = request_of(incoming, CONFIG_MESSAGES, object)
        if isinstance(order, JobCall):
            await serve_call(incoming.channel, order.verb, partial(self._manage_phones, order.verb, incoming.channel))
            return
        if self._has_shell(incoming.channel):
            outcome = await self._carry_out(expected(ConfigOrder, order))
        else:
            outcome = ConfigOutcome(_NEEDS_SHELL, Refused.kind)
        await incoming.channel.send(CONFIG_MESSAGES.encode(outcome))

    def _has_shell(self, channel: Channel) -> bool:
        return opens_terminals_unasked(self.node.replica.me, self.node.live.rights().for_machine(channel.peer))

    async def _manage_phones(self, operation: str, channel: Channel, args: Json) -> Json | None:
        """Run an operation for phones for as long as its caller stays, so that Ctrl-C ends a code."""
        if operation not in PHONE_OPERATIONS:
            raise Refused("this is no operation for phones")
        if not self._has_shell(channel):
            # Else a machine that has lost the right could never list its own phones again.
            if operation == "dashboard.phone.list" and not await self._call(operation, only_here=True):
                return {"result": {"reply": []}}
            raise Refused(
                "only a machine that may open a shell there unasked can manage its phones",
                reason="rights",
                hint="run this there: hivemesh dashboard phone; or see there: hivemesh machine trust",
            )
        call = Call(
            operation, args | {"only_here": True}, on_event=lambda event: send_document(channel, {"event": event})
        )
        result = None
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel_at_end, channel, nursery.cancel_scope)
            result = {"result": {"reply": await self.node.handlers[operation](call)}}
            nursery.cancel_scope.cancel()
        return result

    async def _carry_out(self, order: ConfigOrder) -> ConfigOutcome:
        try:
            self._check(order)
            # `config.set` does the rest, and refuses an unknown word.
            operation = {"get": "config.get", "unset": "config.unset"}.get(order.how, "config.set")
            found = await self._call(operation, how=order.how, key=order.key, value=order.value)
            return ConfigOutcome(value_text(order.key, found["value"]))
        except MeshError as error:
            return ConfigOutcome(error.message, error.reason or error.kind)

    def _check(self, order: ConfigOrder) -> None:
        replica = self.node.replica
        if order.key.startswith("tasks.") or (order.key, order.how) == ("policy", "get"):
            return
        if order.key != "policy" or order.how not in ("add", "remove"):
            raise Refused("--machine and --all cover only tasks.*, and single lines of policy")
        # A line for a role or for the owner would change the rights of the owner's machines.
        line = read_line(with_ids(order.value, [replica.me, *replica.members()]))
        if line.owner in (None, replica.me.owner):
            raise Refused("the line must name another person, as in owner=NAME")

    async def _call(self, operation: str, **args: object) -> Any:
        return await self.node.handlers[operation](Call(operation, args))
