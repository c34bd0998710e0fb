"""Both ends of ``config --machine``. The machine whose setting is meant makes every check."""

from __future__ import annotations

from typing import Any

from mesh.base.errors import MeshError, Refused
from mesh.base.ports import Incoming
from node.base import replies
from node.base.config.people import with_ids
from node.base.config.policy_rules import read_line
from node.base.config.settings import parse_setting, setting_of
from node.base.config.settings_form import value_text
from node.base.features import Node
from node.base.messages.config import CONFIG_MESSAGES, ConfigOrder, ConfigOutcome
from node.base.operations.call import Call
from node.base.peers.asking import ask, ask_all
from node.base.peers.machine_names import find_machine
from node.base.peers.purposes import PURPOSE_CONFIG
from node.base.peers.rights import opens_terminals_unasked
from node.base.peers.serving import request_of
from node.tasks.space.limits import LIMIT_KEYS

_WHY_MISSING = {"too_old": "its version is too old for this; update it: hivemesh machine update"}


class RemoteSettings:
    """Reads and changes the settings of other machines, and serves their requests."""

    def __init__(self, node: Node, _: object) -> None:
        self.node = node

    async def send(self, call: Call) -> list[replies.RemoteSetting]:
        """Send an order to the named machines; without names, to the owner's other workers."""
        order = ConfigOrder(call.text("how"), call.text("key"), call.text("value"), call.flag("yes"))
        members = self.node.replica.members()
        chosen = [member for member in members if member.is_in_fleet and "worker" in member.roles]
        if lists := call.texts("machines", count_max=256):
            chosen = [find_machine(name, members) for name in ",".join(lists).split(",")]
        if not chosen:
            raise Refused("you have no other workers")
        answers = await ask_all(
            dict.fromkeys(chosen),
            lambda one: ask(self.node.channels, one.node, PURPOSE_CONFIG, CONFIG_MESSAGES, order, ConfigOutcome),
            wait_s=PURPOSE_CONFIG.serve_s,
        )
        for lack in answers.missing:
            text = _WHY_MISSING.get(lack.why, lack.sentence("it"))
            answers.got.append((lack.member, ConfigOutcome(text, lack.why)))
        return [
            {"name": member.unique_name, "text": outcome.text, "reason": outcome.reason or None}
            for member, outcome in answers.got
        ]

    async def serve(self, incoming: Incoming) -> None:
        """Answer another of the owner's machines."""
        order = request_of(incoming, CONFIG_MESSAGES, ConfigOrder)
        try:
            self._check(incoming, order)
            await self._check_losses(order)
            # `config.set` does the rest, and refuses an unknown word.
            operation = {"get": "config.get", "unset": "config.unset"}.get(order.how, "config.set")
            found = await self._call(operation, how=order.how, key=order.key, value=order.value)
            outcome = ConfigOutcome(value_text(order.key, found["value"]))
        except MeshError as error:
            outcome = ConfigOutcome(error.message, error.reason or error.kind)
        await incoming.channel.send(CONFIG_MESSAGES.encode(outcome))

    def _check(self, incoming: Incoming, order: ConfigOrder) -> None:
        replica = self.node.replica
        if not opens_terminals_unasked(replica.me, self.node.live.rights().for_machine(incoming.channel.peer)):
            raise Refused("this needs the right to open a shell unasked; see there: hivemesh machine trust")
        if order.key.startswith("tasks.") or (order.key, order.how) == ("policy", "get"):
            return
        if order.key != "policy" or order.how not in ("add", "remove"):
            raise Refused("another machine can change only tasks.*, and add or remove lines of policy")
        # A line for a role or for the owner would change the rights of the owner's machines.
        line = read_line(with_ids(order.value, [replica.me, *replica.members()]))
        if line.owner in (None, replica.me.owner):
            raise Refused("the line must name another person, as in owner=NAME")

    async def _check_losses(self, order: ConfigOrder) -> None:
        if order.is_confirmed or order.how == "get" or order.key not in LIMIT_KEYS:
            return
        value = setting_of(order.key).default
        if order.how != "unset":
            value = parse_setting(order.key, order.value)
        losses = await self._call("space.losses", key=order.key, value=value)
        if losses["count"]:
            raise Refused(f"this deletes copies that may exist nowhere else ({losses['count']})", reason="needs_yes")

    async def _call(self, operation: str, **args: object) -> Any:
        return await self.node.handlers[operation](Call(operation, args))
