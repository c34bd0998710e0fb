"""The parts from which roles, mail, claims and the agents' tools are composed."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from importlib import import_module
from typing import TYPE_CHECKING, Generic, TypeVar

import trio

from node.api.operate.parts import OperateParts
from node.control.call import Call
from node.supervisor import Supervisor, require_own_files

if TYPE_CHECKING:
    from node.api.coordination.claims import ClaimHandlers
    from node.api.coordination.keeper import ExclusiveHandlers
    from node.jobs.work.ports import RoleMail
    from node.mail.service import Mail
    from node.roles.party import Party
    from node.roles.service import Roles

T = TypeVar("T")


class Lazy(Generic[T]):
    """A service whose code is loaded at its first use, so that a node which never needs it stays small.

    Args:
        module: Name of the module whose ``async def assemble(parts)`` starts the service and returns it.
    """

    def __init__(self, module: str, parts: CoordinationParts) -> None:
        self._module, self._parts = module, parts
        self._loading = trio.Lock()
        self.loaded: T | None = None

    async def load(self) -> T:
        """Return the service, after starting it if necessary.

        Raises:
            OurFault: The program's files were replaced; a service may raise more.
        """
        if self.loaded is None:
            async with self._loading:
                with trio.CancelScope(shield=True):
                    if self.loaded is None:
                        require_own_files()
                        module = await trio.to_thread.run_sync(import_module, self._module)  # In a thread, so that hooks are still answered.
                        assemble: Callable[[CoordinationParts], Awaitable[T]] = module.assemble
                        self.loaded = await assemble(self._parts)
        assert self.loaded is not None
        return self.loaded


@dataclass(slots=True)
class CoordinationParts:
    """Only the modules of this package and of the jobs get it; they hand on the few parts that each service uses."""

    operate: OperateParts
    nursery: Supervisor
    roles: Lazy[Roles] = field(init=False)
    steps: Lazy[RoleMail] = field(init=False)
    mail: Lazy[Mail] = field(init=False)
    claims: Lazy[ClaimHandlers] = field(init=False)
    exclusive: Lazy[ExclusiveHandlers] = field(init=False)

    async def party_of(self, call: Call) -> Party:
        """Return the person, session or task that a call comes from.

        Raises:
            Refused: An agent calls whose session is not known.
        """
        roles = await self.roles.load()
        from node.api.coordination.caller import prove

        return await prove(call, self.operate.node, roles)
