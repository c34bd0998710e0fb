"""Connects roles, mail, claims and the agents' tools to the node."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError
from mesh.base.ports import Incoming
from mesh.records.kinds import KEEPER
from node.api.coordination.interrupts.start import start_interrupts
from node.api.coordination.parts import CoordinationParts, Lazy
from node.api.coordination.work.parts import WorkParts
from node.api.operate.parts import OperateParts
from node.control.call import Call
from node.gate.storage import read_object
from node.hooks.event import HookEvent, HookReply
from node.messages.purposes import NO_CLAIMS, PURPOSE_CLAIMS, PURPOSE_KEEPER, PURPOSE_MAIL, PURPOSE_ROLES
from node.supervisor import Supervisor, contained
from node.system.build import IS_TRIAL
from node.tasks.state.brakes import ResultCheck
from node.tasks.state.channels import serve_channels
from node.tasks.state.task import Task

if TYPE_CHECKING:
    from node.api.coordination.roles.handlers import RoleHandlers

CHANNELS_MAX = 32
"""Requests of other machines for one purpose that are served at once; the next one is closed as busy."""


async def start_coordination(operate: OperateParts, nursery: Supervisor) -> CoordinationParts:
    """Add the handlers of their commands, channels and hook events."""
    parts = WorkParts(operate, nursery)
    await start_roles(parts)
    start_interrupts(parts)
    await start_claims(parts)
    await start_exclusive(parts)
    start_mail(parts)
    start_work(parts)
    return parts


async def _load_at_start(parts: CoordinationParts, name: str, load: Callable[[], Awaitable[object]]) -> None:
    """Load a service before the node serves anybody; if that fails, the node starts without it and tries again."""
    with contained(name) as failure:
        await load()
    if failure.error is not None and not IS_TRIAL:
        parts.nursery.keep_running(name, load)


async def start_roles(parts: CoordinationParts) -> None:
    """Add the roles, which are loaded at once if any was ever bound here."""
    parts.roles = Lazy("node.api.coordination.roles.assembly", parts)
    handlers: Lazy[RoleHandlers] = Lazy("node.api.coordination.roles.handlers", parts)

    async def handle(call: Call) -> object:
        return await getattr(await handlers.load(), call.verb.removeprefix("role."))(call)

    async def serve(incoming: Incoming) -> None:
        await (await handlers.load()).orders.serve(incoming)

    node = parts.operate.node
    parts.operate.verbs.update({f"role.{word}": handle for word in ("show", "agents", "list", "bind", "free", "suggest")})
    parts.nursery.keep_running("a request of another machine", serve_channels, node.channels.incoming(range(PURPOSE_ROLES, PURPOSE_ROLES + 1)), node.replica, serve, CHANNELS_MAX)
    if os.access(node.home.roles_file, os.F_OK):
        await _load_at_start(parts, "roles", parts.roles.load)


async def start_claims(parts: CoordinationParts) -> None:
    """Add the claims, which are loaded at an agent's first write in a work tree, or at once if some are stored."""
    parts.claims = Lazy("node.api.coordination.claims_assembly", parts)
    parts.exclusive = Lazy("node.api.coordination.exclusive", parts)
    node = parts.operate.node

    async def handle(call: Call) -> object:
        return await (await parts.claims.load()).verbs[call.verb](call)

    async def advise(event: HookEvent) -> HookReply:
        return await (await parts.claims.load()).guard.advise(event) if (event.decision or {}).get("writes") else HookReply()

    async def serve(incoming: Incoming) -> None:
        if parts.claims.loaded:
            await parts.claims.loaded.serve(incoming)
        else:
            incoming.channel.close_nowait(NO_CLAIMS)

    parts.operate.verbs.update({f"claim.{word}": handle for word in ("take", "list", "free")})
    node.hooks.advise(advise)
    parts.nursery.keep_running("a request of another machine", serve_channels, node.channels.incoming(range(PURPOSE_CLAIMS, PURPOSE_CLAIMS + 1)), node.replica, serve, CHANNELS_MAX)
    if os.access(node.home.claims_file, os.F_OK):
        await _load_at_start(parts, "claims", parts.claims.load)


async def start_exclusive(parts: CoordinationParts) -> None:
    """Add the exclusive claims, which are loaded at a keeper's first message, or at once if this machine has heard of one."""
    node = parts.operate.node

    async def keeper(call: Call) -> object:
        return await (await parts.exclusive.load()).keeper(call)

    async def serve(incoming: Incoming) -> None:
        try:
            await (await parts.exclusive.load()).service.runner.serve(incoming)
        except MeshError as fault:
            incoming.channel.close_nowait(fault.kind)

    def has_claims() -> bool:
        return parts.exclusive.loaded is not None or any(node.sealer.unseal(one.body, one.author) for one in node.replica.entries(KEEPER))

    async def check_result(check: ResultCheck) -> None:
        await (await parts.exclusive.load()).check_result(check)

    parts.operate.verbs["claim.keeper"] = keeper
    node.runs.context.brakes.has_claims = has_claims
    node.runs.context.brakes.at_result.append(check_result)
    parts.nursery.keep_running("a request of another machine", serve_channels, node.channels.incoming(range(PURPOSE_KEEPER, PURPOSE_KEEPER + 1)), node.replica, serve, CHANNELS_MAX)
    if os.access(node.home.keeper_db, os.F_OK):
        await _load_at_start(parts, "exclusive claims", parts.exclusive.load)


def start_mail(parts: CoordinationParts) -> None:
    """Add the mail, which is loaded with the first message, or beside the start if there was one before."""
    parts.mail = Lazy("node.api.coordination.mail.assembly", parts)
    node, verbs = parts.operate.node, parts.operate.verbs

    async def handle(call: Call) -> object:
        await parts.mail.load()  # It replaces this handler.
        return await verbs[call.verb](call)

    async def serve(incoming: Incoming) -> None:
        from node.messages.mail import NO_MAIL, is_post_untrusted

        if not os.access(node.home.mail_db, os.F_OK) and not is_post_untrusted(incoming.request):
            return incoming.channel.close_nowait(NO_MAIL)
        return await (await parts.mail.load()).transport.serve(incoming)

    verbs.update({f"mail.{word}": handle for word in ("send", "read", "sent", "show", "take", "ack", "subscribe")})
    parts.nursery.keep_running("a request of another machine", serve_channels, node.channels.incoming(range(PURPOSE_MAIL, PURPOSE_MAIL + 1)), node.replica, serve, CHANNELS_MAX)
    if os.access(node.home.mail_db, os.F_OK) and not IS_TRIAL:
        parts.nursery.keep_running("mail", parts.mail.load)


def start_work(parts: WorkParts) -> None:
    """Add the work that agents submit, which is loaded at once if some has not ended, and the doors of delegated agents."""
    parts.work = Lazy("node.api.coordination.work.service", parts)
    questions: Lazy[object] = Lazy("node.api.coordination.work.questions", parts)
    parts.task_mail = Lazy("node.api.coordination.work.task_mail", parts)
    node = parts.operate.node

    async def handle(call: Call) -> object:
        name = call.verb.removeprefix("work.")
        return await getattr(await (questions if name.startswith("ask_") else parts.work).load(), name)(call)

    async def serve_door(task: Task) -> None:
        from node.api.coordination.work.door import serve_door

        await serve_door(parts, task)

    parts.operate.verbs.update({f"work.{word}": handle for word in ("submit", "task", "ask_human", "ask_project")})
    parts.nursery.keep_running("submitted work", node.runs.queue.runner.run_doors, serve_door)
    if (read_object(node.home.work_file) or {}).get("is_open"):
        parts.nursery.keep_running("submitted work", parts.work.load)
