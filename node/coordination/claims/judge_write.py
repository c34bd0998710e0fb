"""The gate's stage of the claims: judges each write before it, and looks at held files after a command."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Sequence
from contextlib import suppress
from dataclasses import replace

import trio

from mesh.base.errors import Refused
from node.base.agents.registry import hook_of
from node.base.projects.work_tree import WorkTree
from node.base.supervisor import Supervisor
from node.coordination.claims import sentences
from node.coordination.claims.changed_held_files import Change, find_changes
from node.coordination.claims.claim import Claim, Claimant, event_fields, holder_key
from node.coordination.claims.paths import Tree, is_for_agents, tree_of
from node.coordination.claims.recent_calls import EDIT_MS, Calls, ToolCall
from node.coordination.claims.reported_writes import Write, writes_untrusted
from node.coordination.claims.service import Claims, yielding_claims
from node.coordination.claims.soft_claim_table import TOUCH_MS
from node.coordination.roles.proven_caller import Party
from node.hooks.event import HookEvent, HookReply
from node.hooks.gate.decide import outcome
from node.hooks.protocol import AFTER_CALL, PERMISSION_REQUEST, PRE_TOOL_USE, SESSION_START, STOP, USER_PROMPT

GIT_S = 1.0
"""Seconds that the first write in a work tree waits for the repository's id; then only that tree's claims count."""
TREE_S = 2.0
"""Seconds for which a work tree's project and branch are not read again."""
KEPT_MAX = 4_096
"""Warnings that are not repeated, and work trees that are not read again; with more, all are forgotten."""
SHARED_MAX = 64
"""Allowed writers and paths that a claim remembers; the oldest asks again."""
LOOKS_MAX = 16
"""Commands after which held files are looked at at once; after a further one they are not."""

Found = list[tuple[Claim, str]]


def _reply(verdict: str, found: Found, why: str, event: HookEvent) -> HookReply:
    """Build the verdict; a question of a later stage stays in it, and that of a hold or limit stays before it."""
    own, gate = outcome(verdict, "claim", [(claim.id, path) for claim, path in found], why), event.decision or {}
    if verdict == gate.get("verdict") == "ask" and isinstance(gate.get("because"), list):
        first, second = (gate, own) if gate.get("source") in ("hold", "limit") else (own, gate)
        own = {
            "source": first["source"],
            "because": [*first["because"], *second["because"]][:8],
            "reason": f"{first.get('reason')} {second.get('reason')}",
        }
    return HookReply(verdict, own["reason"], {"source": own["source"], "because": own["because"]})


class Guard:
    """Follows the tool calls of this machine's sessions.

    Args:
        tell: Sends a note to a session, and with True wakes it. A holder is not woken: it need not act before its next
            call.
    """

    def __init__(
        self, claims: Claims, tell: Callable[[Party, str, bool], Awaitable[None]], nursery: Supervisor
    ) -> None:
        self._claims, self._table, self._around = claims, claims.table, claims.around
        self._tell, self._nursery = tell, nursery
        self._calls = Calls()
        self._trees: dict[str, tuple[float, Tree]] = {}
        self._warned: dict[tuple[str, ...], int] = {}
        self._looks = 0

    def _who(self, event: HookEvent) -> Claimant:
        return self._claims.claimant(self._around.party(event.agent, event.session), event.process)

    async def _tree(self, top: str) -> Tree:
        if top not in self._trees or trio.current_time() > self._trees[top][0]:
            tree = await trio.to_thread.run_sync(lambda: tree_of(WorkTree(top)), abandon_on_cancel=True)
            self._trees = {
                **(self._trees if len(self._trees) < KEPT_MAX else {}),
                top: (trio.current_time() + TREE_S, tree),
            }
        return self._trees[top][1]

    async def _repository(self, tree: Tree, writes: Sequence[Write]) -> str:
        """Return a work tree's repository; git is waited for only if there are claims outside the tree."""
        is_shared = any(claim.top != tree.top for write in writes for claim, _ in self._table.reached(write))
        if is_shared or self._around.exclusive() or self._around.elsewhere.has_any():
            with trio.move_on_after(GIT_S):
                await self._around.repositories.key(tree.top, tree.project)
        repository = self._around.repositories.known(tree.top, tree.project)
        if repository and (exclusive := self._around.exclusive()):
            await exclusive.catch_up(repository)
        return repository

    async def advise(self, event: HookEvent) -> HookReply:
        """Judge the writes of a call whose hook consults the node, and take their claims."""
        writes = writes_untrusted(event.decision)
        if not writes or event.reason not in (PRE_TOOL_USE, PERMISSION_REQUEST):
            return HookReply()
        trees = {top: await self._tree(top) for top in {write.top for write in writes}}
        repositories = {top: await self._repository(tree, writes) for top, tree in trees.items()}
        who = self._who(event)
        # From here to the taking of the claims nothing else runs, so of two writes at the same instant one sees the
        # other's claim.
        if self._table.obstacles(writes, holder_key(who.party)):
            self._claims.sweep()
        found = [one for write in writes for one in self._exclusive(who, repositories[write.top], write)]
        if lost := [(claim, path) for claim, path in found if claim.state == "lost"]:
            return _reply("deny", lost, sentences.lost(*lost[0]), event)
        soft = self._table.obstacles(writes, holder_key(who.party))
        yielding = yielding_claims([claim for claim, _ in soft], self._around.watcher, who.process)
        found += [(claim, path) for claim, path in soft if claim not in yielding]
        call = self._calls.begin(event) if event.reason == PRE_TOOL_USE else None
        if found:
            hook = hook_of(event.agent)
            asks = hook.has_dialog(event.interactive, event.mode) if call else hook.can(PRE_TOOL_USE, "ask")
            if call:
                call.against = found
            why = sentences.held(
                [(self._claims.named(found[0][0]), found[0][1]), *found[1:]],
                who.party,
                self._around.now_ms(),
                asks=asks,
            )
            return _reply("ask" if asks else "deny", found, why, event)
        if call is None:
            return HookReply()
        self._table.free(yielding, "idle")
        self._take(who, call, trees)
        lines = [sentences.taken_over(soft, self._around.now_ms())] if soft else []
        lines.append(await self._warning(who, writes, repositories))
        return HookReply(context="\n".join(filter(None, lines)))

    def _exclusive(self, who: Claimant, repository: str, write: Write) -> Found:
        """List the exclusive claims against a write: those of others, and own ones that have run out."""
        exclusive = self._around.exclusive()
        if exclusive is None or not repository:
            return []
        folds = self._trees[write.top][1].folds if write.top in self._trees else False
        against = exclusive.against(repository, (who.party.node, who.key))
        return [(one, path) for one in against if (path := write.reached(replace(one, folds=True) if folds else one))]

    def _take(self, who: Claimant, call: ToolCall, trees: dict[str, Tree], shared: Found | None = None) -> None:
        now_ms, holder = self._around.now_ms(), holder_key(who.party)
        for write in call.writes:
            is_held = self._table.touch(write, holder, now_ms)
            if not is_held and not write.below and is_for_agents(write.path) and self._around.takes_automatic():
                others = tuple((claim.holder.session, path) for claim, path in shared or () if path == write.path)
                claim = replace(
                    self._claims.new(who, trees[write.top], (write.path,), TOUCH_MS // 1000),
                    automatic=True,
                    shared=others,
                )
                with suppress(Refused):
                    self._table.add(claim)
                    call.taken.append(claim)
        self._claims.settle()
        if call.taken:
            self._nursery.start_soon(self._claims.note_existence, who.party)

    async def _warning(self, who: Claimant, writes: Sequence[Write], repositories: dict[str, str]) -> str:
        """Return the line about other clones; for each path and clone it comes once in the life of a claim."""
        remote = {key: await self._around.elsewhere.held(key) for key in set(repositories.values()) if key}
        found: Found = []
        for write in writes:
            here = [
                one
                for one in self._table.reached(write)
                if one[0].top != write.top and holder_key(one[0].holder) != holder_key(who.party)
            ]
            there = [
                (claim, path) for claim in remote.get(repositories[write.top], ()) if (path := write.reached(claim))
            ]
            found += [
                (claim, path)
                for claim, path in (*here, *there)
                if claim.repository and claim.repository == repositories[write.top]
            ]
        now_ms = self._around.now_ms()
        keyed = {(who.party.session, claim.holder.node, claim.top, path): (claim, path) for claim, path in found}
        new = {key: one for key, one in keyed.items() if self._warned.get(key, 0) <= now_ms}
        if len(self._warned) > KEPT_MAX:
            self._warned.clear()
        self._warned |= dict.fromkeys(new, now_ms + TOUCH_MS)
        return sentences.warning(list(new.values())) if new else ""

    def observe(self, event: HookEvent) -> None:
        """Apply an event of a session."""
        key = event.agent, event.session
        if event.name == PRE_TOOL_USE and (call := self._calls.begin(event)):
            verdict = (event.decision or {}).get("verdict")
            call.asks = verdict == "ask"
            if verdict == "deny":
                self._not_run(call, event.at_ms)
        elif event.name == PERMISSION_REQUEST and (call := self._calls.running(event)):
            call.asks = True
        elif event.name in AFTER_CALL and (call := self._calls.running(event)):
            call.end_ms = event.at_ms
            self._nursery.start_soon(self._after, self._who(event), call)
        elif event.name in (USER_PROMPT, STOP, "StopFailure", "Interrupt") and not event.background_tasks:
            self._end_turn(event)
        elif event.name == SESSION_START and self._table:
            self._who(event)
        elif event.name == "SessionEnd":
            self._calls.forget(key)
            if event.reason != "clear":
                self._nursery.start_soon(self._end, event)

    def _end_turn(self, event: HookEvent) -> None:
        """Close the calls that a turn has left open. A person's no fires no hook, so the next prompt is its
        first sign.
        """
        for call in self._calls.of((event.agent, event.session)):
            if call.end_ms is None and call.start_ms <= event.at_ms and (call.asks or event.name != USER_PROMPT):
                self._not_run(call, event.at_ms)

    def _not_run(self, call: ToolCall, at_ms: int) -> None:
        """Close a call whose end was not reported; if it needed a yes, it gives back its claims unless they were used
        since.
        """
        call.end_ms = at_ms
        if call.asks or at_ms == call.start_ms:
            unused = [
                one
                for claim in call.taken
                if (one := self._table.get(claim.id)) and one.automatic and one.expires_ms == claim.expires_ms
            ]
            self._claims.end(unused, "not written")

    async def _end(self, event: HookEvent) -> None:
        await self._claims.free_session(event.agent, event.session, cause="ended", process=event.process)

    async def _after(self, who: Claimant, call: ToolCall) -> None:
        if call.against:
            await self._overridden(who, call)
        if self._table.of(holder_key(who.party)):
            await self._claims.note_existence(who.party)
        if call.tops and self._looks < LOOKS_MAX:
            self._looks += 1
            try:
                await self._look(who, call)
            finally:
                self._looks -= 1

    async def _overridden(self, who: Claimant, call: ToolCall) -> None:
        """After a person's yes: both sessions may write those paths from now on, and the holders are told."""
        for claim, path in call.against:
            if present := self._table.get(claim.id):
                self._table.put(replace(present, shared=(*present.shared, (who.party.session, path))[-SHARED_MAX:]))
        self._claims.settle()
        self._take(
            who, call, {top: await self._tree(top) for top in {write.top for write in call.writes}}, call.against
        )
        for holder, paths in self._broken(
            who, [(self._table.get(claim.id) or claim, path) for claim, path in call.against], "allowed"
        ).items():
            await self._tell(holder, sentences.overridden(who.party, paths), False)

    def _broken(self, who: Claimant, found: Found, cause: str) -> dict[Party, list[str]]:
        """Record that claims were broken, and return the paths by holder."""
        paths: dict[Claim, list[str]] = {}
        for claim, path in found:
            paths.setdefault(claim, []).append(path)
        by_holder: dict[Party, list[str]] = {}
        for claim, changed in paths.items():
            self._around.journal.record(
                "claim.broken", **event_fields(claim), cause=cause, changed=changed, by=who.party.session
            )
            by_holder.setdefault(self._claims.named(claim).holder, []).extend(changed)
        return by_holder

    async def _look(self, who: Claimant, call: ToolCall) -> None:
        """Tell both sides of the held files that changed during a command, and that no other call explains."""
        own = holder_key(who.party)
        held = [claim for claim in self._table if claim.top in call.tops and holder_key(claim.holder) != own]
        yielding = set(yielding_claims(held, self._around.watcher, who.process))
        held = [claim for claim in held if claim not in yielding]
        for top in call.tops if self._around.exclusive() else ():
            repository = await self._around.repositories.key(top, (await self._tree(top)).project)
            held += [replace(claim, top=top) for claim in self._claims.exclusive_of_others(who, repository)]
        # A person here changes files without any call.
        held = [
            claim
            for claim in held
            if claim.state == "held" and (claim.holder.kind, claim.holder.node) != ("person", who.party.node)
        ]
        if not held:
            return
        changes = await trio.to_thread.run_sync(
            find_changes, held, self._claims.existed, call.start_ms, call.end_ms or 0, abandon_on_cancel=True
        )
        if (
            any(
                other.end_ms is None and other.writes and other.start_ms > call.start_ms - EDIT_MS
                for other in self._calls.all()
            )
            and changes
        ):
            await trio.sleep(EDIT_MS / 1000)
        found = [
            (replace(one.claim, top="") if one.claim.mode == "exclusive" else one.claim, one.path)
            for one in changes
            if not self._is_explained(one, who, call)
        ]
        for holder, paths in self._broken(who, found, "command").items():
            await self._tell(who.party, sentences.breaching(holder, paths), True)
            await self._tell(holder, sentences.breached(who.party, paths), False)

    def _is_explained(self, change: Change, who: Claimant, call: ToolCall) -> bool:
        claim, at_ms = change.claim, change.at_ms
        if at_ms < claim.since_ms or (who.party.session, change.path) in claim.shared:
            return True
        if any(
            claim.top in other.tops and other.ran_at(at_ms)
            for other in self._calls.of((claim.holder.agent, claim.holder.session))
        ):
            return True
        writers = (other for other in self._calls.all() if other.names(claim.top, change.path) and other.ran_at(at_ms))
        return any(other.end_ms is not None or other.asks or other.start_ms >= call.start_ms for other in writers)
