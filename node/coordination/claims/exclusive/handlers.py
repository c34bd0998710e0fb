"""The handler of ``claim keeper``, and the check of results against exclusive claims."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from itertools import chain
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32
from node.base.features import Node
from node.base.git.repository import find_repository
from node.base.operations.call import Call
from node.base.operations.questions import NO_ANSWERS, answers_of
from node.base.peers.machine_names import find_machine
from node.coordination.claims.exclusive.fence import held_questions, stale_questions
from node.coordination.claims.exclusive.service import Exclusive
from node.coordination.claims.exclusive.view import PERSON, ExclusiveClaim
from node.coordination.claims.repositories import repository_key
from node.tasks.feature import TASKS
from node.tasks.requester.agent_limits import process_caller_id
from node.tasks.state.start_conditions import ResultCheck


@dataclass(frozen=True, slots=True)
class ExclusiveHandlers:
    """The service, with what the rest of the node asks of it.

    Attributes:
        key_of: Returns the key by which a keeper knows a caller.
    """

    node: Node
    service: Exclusive
    key_of: Callable[[Call], Awaitable[str]]

    async def keeper(self, call: Call) -> object:
        """Describe the keeper of the repository in a folder, after making a machine the keeper if one is named."""
        node, around = self.node, self.service.runner.around
        cwd, name = call.text("cwd", bytes_max=4096), call.optional_text("node", bytes_max=256)
        found = (
            await find_repository(node.get(TASKS).context.own_git, Path(cwd))
            if cwd.startswith("/") and "\0" not in cwd
            else None
        )
        if found is None:
            raise Usage("this folder is not in a git repository", hint="change to the repository whose keeper you mean")
        if not call.may_read(found.project):
            raise Refused("an agent sees only the keeper of its own project", reason="agent_caller")
        repository = repository_key(found.repository_id, found.project)
        if name is not None:
            member = find_machine(name, [node.replica.me, *node.replica.members()])
            if member.node not in around.voters():
                raise Refused(
                    f"{member.label} cannot be a keeper",
                    reason="machine",
                    hint="name a machine of your own with the role member and this version",
                )
            await self.service.appoint(repository, member.node)
        is_heard, core = await self.service.refresh(repository), self.service.core(repository)
        register = core.standing.register if core else None
        waits_ms = max(0, core.mirror.closed_ms - self.service.runner.now_ms()) if core and is_heard else 0
        return {
            "repository": repository,
            "project": found.project,
            "node": base32(register.keeper) if register else None,
            "name": around.name_of(register.keeper) if register else None,
            "epoch": register.epoch if register else None,
            "reachable": is_heard if register else None,
            "waits_s": -(-waits_ms // 1000),
            "waits_for": sorted(map(around.name_of, core.mirror.awaited)) if core and waits_ms else [],
        }

    async def check_result(self, check: ResultCheck) -> None:
        """Refuse a result that changes a path which another holds, or that was made under an older token."""
        repository, call = repository_key(check.repository_id, check.project), check.call
        if self.service.core(repository) is None:
            return
        is_own = await self._own_test(check)
        is_heard, core = await self.service.refresh(repository), self.service.core(repository)
        periods = core.holder.periods.during(check.since_ms, check.until_ms) if core and check.since_ms else ()
        held = held_questions(self.service.listed(repository), check.paths, is_own, read_clock().wall_ms)
        answers = answers_of(call) if call else NO_ANSWERS
        for question in chain(held, stale_questions(periods, check.paths, is_own, is_heard=is_heard)):
            if call is not None and call.agent is not None:
                question.hint = "queue for the path with claim_paths, and ask your user about this result"
            elif call is not None:
                question.hint += "; to continue anyway: add --ignore-claims"
            answers.confirm(question)

    async def _own_test(self, check: ResultCheck) -> Callable[[ExclusiveClaim], bool]:
        me = base32(self.service.runner.around.me)
        if check.call is not None and check.call.agent is not None:
            owner = me, await self.key_of(check.call)
            return lambda claim: claim.owner == owner

        def is_own(claim: ExclusiveClaim) -> bool:
            if claim.key == PERSON:
                return claim.holder.node in (me, check.given_by)
            return claim.process is not None and process_caller_id(claim.process) == check.submitter

        return is_own
