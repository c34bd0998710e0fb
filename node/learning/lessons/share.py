"""Handlers of ``lesson share add``, ``lesson share remove`` and ``lesson share list``."""

from __future__ import annotations

import logging
from collections.abc import Sequence
from dataclasses import dataclass, replace
from typing import Any

import trio

from hive.knowledge.curator import Curator
from hive.sharing.lesson_file import unit_json
from hive.sharing.selection import EVERYBODY, Route, Target
from hive.unit import is_language, scope_of, short_id_of
from mesh.base.errors import MeshError, Usage
from mesh.base.names import OwnerId, base32, typed_project
from node.base.operations.call import Call
from node.sessions.share.handlers import ShareHandlers
from node.sessions.share.table import HIDDEN, LESSONS, Share, lesson_entry

_log = logging.getLogger(__name__)


@dataclass(frozen=True, slots=True)
class LessonShareHandlers:
    """Handlers of the commands that decide and show which lessons other people get."""

    curator: Curator
    shares: ShareHandlers

    async def share(self, call: Call) -> object:
        """Share a lesson or a scope with a person; without a person, stop hiding it."""
        self.shares.check_may_share()
        target, person = self._target(call), self._person(call)
        entries = [entry for entry in self._entries() if entry.target == target]
        policy = self.curator.peers.sharing.policy(with_suspended=True)
        if person is None:
            hidden = [entry for entry in entries if entry.see == HIDDEN]
            if not hidden and not policy.audience(*target):
                raise Usage(
                    "lesson share add needs a person here",
                    hint="add --with PERSON; without it, it only undoes lesson share remove",
                )
            return await self._change(target, [], hidden)
        if target[1] and policy.hidden_from(target[0], b"") & {person, EVERYBODY}:
            raise Usage(
                f"all lessons of {target[0]} are hidden",
                hint=f"undo that first: hivemesh lesson share add --{target[0].replace(':', ' ')}",
            )
        old = [entry for entry in entries if entry.person in (person, EVERYBODY)]
        folder, project = call.optional_text("folder", bytes_max=4096), target[0].removeprefix("project:")
        repository = await self.shares.projects.repository_at(folder, project) if call.args.get("project") else ""
        new = [replace(self._entry(LESSONS, target, person), repository=repository)]
        if any(entry.person == EVERYBODY for entry in old):
            others = {one for (scope, _), people in policy.shared.items() if scope == target[0] for one in people} - {
                person
            }
            new += [self._entry(HIDDEN, target, other) for other in others]
        return await self._change(target, new, old)

    async def hide(self, call: Call) -> object:
        """Hide a lesson or a scope from a person, or from all other people, whatever is shared."""
        self.shares.check_role()
        target, person = self._target(call), self._person(call) or EVERYBODY
        old = [entry for entry in self._entries() if entry.target == target and person in (entry.person, EVERYBODY)]
        return await self._change(target, [self._entry(HIDDEN, target, person)], old)

    async def preview(self, call: Call) -> object:
        """List what this machine publishes for whom, what it withholds, and the user's entries for lessons."""
        only, routes = self._person(call), await self._routes()
        people = [only] if only else sorted({person for route in routes for person in route.people})
        withheld = (route for route in routes if route.withheld not in ("", "not_shared"))
        return {
            "own_machines": [unit_json(route.unit) for route in routes if route.to_own],
            "people": [
                self._named(person)
                | {"lessons": [unit_json(route.shared) for route in routes if route.shared and person in route.people]}
                for person in people
            ],
            "withheld": [
                unit_json(one.unit) | {"reason": one.withheld, "from": "people" if one.to_own else "all"}
                for one in withheld
            ],
            "choices": [self._entry_json(entry) for entry in self._entries()],
            "suspended": bool(self.shares.warnings()),
            "other_machines": [
                {"node": base32(one.node), "name": one.name}
                for one in self.shares.replica.members()
                if one.is_in and one.is_reader
            ],
        }

    async def _routes(self) -> list[Route]:
        selection, _ = await self.curator.peers.select(self.curator.offers())
        return selection.routes

    async def _change(self, target: Target, new: Sequence[Share], old: Sequence[Share]) -> object:
        with trio.CancelScope(shield=True):
            await self.shares.table.change(new, old)
            await self.shares.record("share.removed", old)
            await self.shares.record("share.added", new)
        try:
            await self.curator.publish_now()
        except MeshError as fault:
            _log.warning("the choice is stored, but lessons are published later: %s", fault.kind)
        routes = [
            route
            for route in await self._routes()
            if target in ((route.unit.scope, b""), (route.unit.scope, route.key))
        ]
        return _target_json(target) | {
            "people": [self._named(person) for person in sorted(self.curator.peers.sharing.policy().audience(*target))],
            "offered": len(routes),
            "withheld": sorted({route.withheld for route in routes} - {"", "not_shared", "hidden"}),
            "machines": await self.shares.confirm(new, old, []),
        }

    def _target(self, call: Call) -> Target:
        lesson, project, language = (call.optional_text(name) or "" for name in ("lesson", "project", "language"))
        if sum(map(bool, (lesson, project, language, call.flag("global")))) != 1:
            raise Usage(
                "name one of LESSON, --project, --language and --global", hint="list the lessons: hivemesh lesson list"
            )
        if language and not is_language(language.lower()):
            raise Usage(f"{language[:40]!r} is not the name of a language", hint="for example: --language python")
        if not lesson:
            return scope_of(project and typed_project(project), language.lower()), b""
        # An entry outlasts its lesson, and can still be changed by its id.
        named = {entry.target for entry in self._entries() if _target_json(entry.target)["lesson"] == lesson}
        if len(named) == 1:
            return named.pop()
        found = self.curator.resolve(lesson)
        if not found.mine:
            hint = f"to remove it here: hivemesh lesson remove {found.lesson}"
            raise Usage("this lesson is not from your machines, so they never pass it on", hint=hint)
        return found.scope, found.key

    def _person(self, call: Call) -> OwnerId | None:
        name = call.optional_text("person", bytes_max=256)
        return None if name is None else self.shares.machines_of(name)[0].owner

    def _entries(self) -> list[Share]:
        return self.shares.table.shares((LESSONS, HIDDEN))

    def _entry(self, see: str, target: Target, person: OwnerId) -> Share:
        name = "" if person == EVERYBODY else self.curator.peers.owner_name(person)
        return lesson_entry(see, target, person, name, self.shares.replica.now_ms())

    def _named(self, person: OwnerId) -> dict[str, Any]:
        return {"person": self.curator.peers.owner_name(person), "person_id": base32(person)}

    def _entry_json(self, entry: Share) -> dict[str, Any]:
        state = "hidden" if entry.see == HIDDEN else "suspended" if self.shares.table.is_suspended(entry) else "shared"
        person_id = None if entry.person == EVERYBODY else base32(entry.person)
        return _target_json(entry.target) | {"state": state, "person": entry.name or None, "person_id": person_id}


def _target_json(target: Target) -> dict[str, Any]:
    return {"scope": target[0], "lesson": short_id_of(target[1]) or None}
