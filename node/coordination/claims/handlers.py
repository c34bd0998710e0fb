"""The operations of ``claim``, and the claims' connection to hooks, mail and other machines."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from dataclasses import replace
from functools import partial
from typing import TYPE_CHECKING

import trio

from hive.redaction.redact import redact
from mesh.base.errors import AMBIGUOUS, Refused, Usage
from mesh.base.ports import Incoming
from mesh.base.printable import escaped, truncate
from node.base.messages.claims import CLAIM_MESSAGES, ClaimsRequest
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.projects.work_tree import is_within
from node.base.supervisor import Supervisor
from node.coordination.claims.claim import (
    LIFE_S,
    LIFE_S_MAX,
    LIFE_S_MIN,
    PATHS_MAX,
    WAIT_S_MAX,
    WHY_BYTES_MAX,
    Claim,
    Claimant,
    claim_json,
    holder_key,
)
from node.coordination.claims.judge_write import Guard
from node.coordination.claims.paths import locate
from node.coordination.claims.remote import send_claims
from node.coordination.claims.service import Claims, Wish
from node.coordination.roles.proven_caller import Party
from node.coordination.roles.service import Roles

if TYPE_CHECKING:
    from node.coordination.mail.service import Mail

AGENT_WAIT_S_MAX = 600
"""Seconds that a call of the tool waits at most; a longer time is cut."""
NOTE_MS = 3_600_000
"""Life of a note to a session about a broken claim."""


def _may_see(call: Call, party: Party, claim: Claim) -> bool:
    return call.may_read(claim.project) or holder_key(claim.holder) == holder_key(party)


class ClaimHandlers:
    """Answers the operations, the hooks and other machines."""

    def __init__(
        self,
        claims: Claims,
        roles: Roles,
        party_of: Callable[[Call], Awaitable[Party]],
        load_mail: Callable[[], Awaitable[Mail]],
        nursery: Supervisor,
    ) -> None:
        self.claims, self._roles, self._party_of, self._load_mail = claims, roles, party_of, load_mail
        self.guard = Guard(claims, self.tell, nursery)

    async def tell(self, session: Party, text: str, wakes: bool = True) -> None:
        """Send a session a note from the node; one that ``wakes`` starts or continues a turn, another waits for a tool
        call.
        """
        if session.session:
            mail = await self._load_mail()
            from node.coordination.mail.message import NOTICE, Address, Draft

            draft = Draft(
                Address(session=session.session, node=session.node),
                text,
                NOTICE,
                priority="normal" if wakes else "low",
                ttl_ms=NOTE_MS,
            )
            await mail.send(self._roles.node_party(), draft)

    async def caller(self, call: Call) -> Claimant:
        """Return who calls, with the process that its claims end with."""
        party = await self._party_of(call)
        return self.claims.claimant(party, call.agent.process if call.agent and party.kind == "task" else None)

    async def _holder(self, call: Call) -> Claimant:
        """Return the caller, or the session for which a person claims."""
        who, text = await self.caller(call), call.optional_text("session", bytes_max=128)
        if not text or (who.party.session.startswith(text) and who.party.session):
            return who
        if who.party.kind != "person":
            raise Refused("an agent claims only for its own session", reason="agent_caller", hint=RUN_IT_YOURSELF)
        found = [
            one.key
            for one in self.claims.around.watcher.running()
            if one.key[1].startswith(text) or self._roles.party(*one.key).role == text
        ]
        if len(found) > 1:
            raise Usage(f"several sessions begin with {escaped(text)}", reason=AMBIGUOUS, hint="hivemesh fleet")
        if not found:
            await call.warn(f"no session {escaped(text)} runs on this machine, so the claim is your own")
        return self.claims.claimant(self._roles.party(*found[0])) if found else who

    def _own_folder(self, call: Call, party: Party) -> str:
        """Return the folder in which the calling session began; empty for a person."""
        running = (
            one.folder for one in self.claims.around.watcher.running() if one.key == (party.agent, party.session)
        )
        return next(running, "") or (call.agent.folder if call.agent else "")

    async def take(self, call: Call) -> object:
        """Claim paths, or with ``free`` give them back."""
        names, mode = (
            call.texts("paths", count_max=PATHS_MAX, bytes_max=64 << 10),
            call.optional_text("mode", bytes_max=16) or "soft",
        )
        if mode not in ("soft", "exclusive"):
            raise Usage("the mode of a claim is soft or exclusive")
        minutes = call.optional_integer("minutes", low=LIFE_S_MIN // 60, high=LIFE_S_MAX // 60)
        life_s = 60 * minutes if minutes else call.optional_integer("life_s", low=LIFE_S_MIN, high=LIFE_S_MAX) or LIFE_S
        wait_s = call.optional_integer("wait_s", low=0, high=WAIT_S_MAX) or 0
        why = (call.optional_text("why", bytes_max=WHY_BYTES_MAX) or "").encode(errors="replace").decode()
        why = truncate(redact(why), WHY_BYTES_MAX)
        who = await self._holder(call)
        cwd = call.optional_text("cwd", bytes_max=4096) or self._own_folder(call, who.party)
        if not cwd.isprintable():
            raise Usage("the current folder has a name that cannot be shown")
        by_agent = who.party.kind != "person" and not call.flag("free")
        tree, paths = await trio.to_thread.run_sync(lambda: locate(cwd, names, by_agent=by_agent))
        if call.flag("free"):
            return {"freed": [claim_json(claim) for claim in await self.claims.free_paths(who, tree, paths)]}
        if not call.may_read(tree.project) and not is_within(tree.top, self._own_folder(call, who.party) or "-"):
            raise Refused(
                f"an agent claims only in its own project, and these paths are in {tree.project}",
                reason="agent_caller",
                hint=RUN_IT_YOURSELF,
            )
        if mode == "exclusive" and "." in paths:
            raise Usage("a whole repository cannot be claimed exclusively", hint="name its files or folders")
        wish = Wish(tree, paths, "soft" if mode == "soft" else "exclusive", life_s, 0, why)
        if "cwd" not in call.args:  # The tool, which shows no notes.
            return claim_json(await self.claims.take(who, replace(wish, wait_s=min(wait_s, AGENT_WAIT_S_MAX))))
        return claim_json(await self._take_telling(call, who, wish, wait_s))

    async def _take_telling(self, call: Call, who: Claimant, wish: Wish, wait_s: int) -> Claim:
        """Take a claim, and say why if that means waiting."""
        try:
            return await self.claims.take(who, wish)
        except Refused as refused:
            if not wait_s or refused.reason not in ("claimed", "new_keeper"):
                raise
            await call.note(f"waiting: {refused.message}")
        try:
            return await self.claims.take(who, replace(wish, wait_s=wait_s))
        except Refused as refused:
            refused.hint = refused.hint.replace("to wait for your turn, add --wait 10m", "the wait is over: repeat it")
            raise

    async def listed(self, call: Call) -> object:
        """List the claims of all machines; for an agent those of its project."""
        party = (await self.caller(call)).party
        claims, unheard = await self.claims.listed()
        return {"claims": [claim_json(claim) for claim in claims if _may_see(call, party, claim)], "unheard": unheard}

    async def free(self, call: Call) -> object:
        """End one claim."""
        text, who = call.text("claim", bytes_max=128), await self.caller(call)
        return claim_json(
            replace(
                await self.claims.free(who, text, partial(_may_see, call, who.party)),
                expires_ms=self.claims.around.now_ms(),
            )
        )

    async def serve(self, incoming: Incoming) -> None:
        """Send another machine of the owner the soft claims, or end one for its user."""
        request = CLAIM_MESSAGES.decode_untrusted(incoming.request, bytes_max=256)
        if isinstance(request, ClaimsRequest):
            found = [claim for claim in self.claims.here() if request.free in ("", claim.id)]
            if request.free:
                await self.claims.end_stored(found, "freed")
            await send_claims(incoming.channel, found, self.claims.around.now_ms())
