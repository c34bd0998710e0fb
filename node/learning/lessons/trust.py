"""Handlers of ``hive show``, ``advise``, ``trust`` and ``mute``."""

from __future__ import annotations

from dataclasses import dataclass, replace
from functools import partial

import trio

from hive.advice.advise import advise
from hive.knowledge.curator import Curator
from hive.knowledge.explain import explain
from hive.knowledge.trust import UNNAMED
from hive.unit import is_language
from mesh.base.clock import rfc3339
from mesh.base.errors import Refused, Usage
from mesh.base.names import name_key, project_from
from mesh.base.ports import Directory, Member
from node.base import replies
from node.base.config.people import find_person
from node.base.config.policy_rules import person_text
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.learning.prompts.same_repository import readable_by


@dataclass(frozen=True, slots=True)
class ViewHandlers:
    """Handlers that read the view and set its weights."""

    curator: Curator
    directory: Directory
    gate_dir: str

    async def show(self, call: Call) -> replies.Fields:
        """Return one lesson with its machines and the calculation of its score; to an agent, only the words that were
        accepted.
        """
        prefix = call.text("lesson", bytes_max=64)
        lesson = self.curator.resolve(prefix)
        found = (
            self.curator.show(prefix) | {"text": lesson.unit.text, "files": list(lesson.unit.files)} | explain(lesson)
        )
        if call.agent is not None:
            if not (lesson.mine or lesson.usable):
                raise Refused(
                    "an agent reads no lesson of others that is not in use", reason="agent_caller", hint=RUN_IT_YOURSELF
                )
            if lesson.unit.topic.project:
                call.check_read(lesson.unit.topic.project, "this lesson")
            if not await trio.to_thread.run_sync(readable_by(self.gate_dir, call), lesson):
                raise Refused(
                    "an agent reads no lesson of another repository", reason="agent_caller", hint=RUN_IT_YOURSELF
                )
            found |= {
                "examples": [],
                "source": None,
                "warnings": [],
                "machines": [machine | {"text": ""} for machine in found["machines"]],
            }
            found |= {} if lesson.accepted else {"pattern": "", "text": "", "files": []}
        return {
            **found,
            "last_observed": rfc3339(found["last_observed"]),
            "machines": [{**m, "last_observed": rfc3339(m["last_observed"])} for m in found["machines"]],
            "examples": [{**e, "at": rfc3339(e["at"])} for e in found["examples"]],
        }

    async def advise(self, call: Call) -> object:
        """Advise on a tool call; ``harmless`` is the gate's finding. An agent is told ``allow`` only by accepted
        lessons.
        """
        project = call.optional_text("project", bytes_max=1024) or ""
        if project:
            call.check_read(project, "this advice")
        work = partial(
            advise,
            self.curator.view,
            call.text("tool", bytes_max=256),
            call.text("subject", bytes_max=1 << 16),
            project and project_from(project),
            list(filter(is_language, call.texts("languages", count_max=32))),
            folder=call.optional_text("folder", bytes_max=4096) or "",
            dangerous=not call.flag("harmless"),
        )
        advice = await trio.to_thread.run_sync(work)
        if call.agent is not None and advice.advice == "allow" and not advice.accepted:
            advice = replace(advice, advice="none")
        return advice.shown()

    async def people(self, call: Call) -> object:
        """List everybody who has lessons here or was given a trust."""
        return (await trio.to_thread.run_sync(self.curator.view.report))["people"]

    async def trust(self, call: Call) -> object:
        """Set the trust in a person."""
        person = self._person(call.text("person", bytes_max=256))
        await self.curator.trust.set_level(person.owner, call.text("level", bytes_max=16))
        return self._standing(person)

    async def mute(self, call: Call) -> object:
        """Mute or unmute a person or, if nobody has that name, a lesson."""
        target, muted = call.text("target", bytes_max=256), not call.flag("undo")
        names = {name_key(member.owner_name) for member in (self.directory.me, *self.directory.members())}
        if name_key(target.partition("~")[0]) in names:
            person = self._person(target)
            await self.curator.trust.mute_person(person.owner, muted=muted)
            return self._standing(person)
        view = self.curator.view
        if not view.starting_with(target):
            raise Usage(
                f"{target[:63]!r} is neither a person nor a lesson",
                hint="list them: hivemesh lesson share trust; hivemesh lesson list",
            )
        lesson = view.resolve(target)
        await self.curator.trust.mute_lesson(lesson.key, muted=muted)
        return {"lesson": lesson.lesson, "state": (view.lesson(lesson.key) or lesson).state}

    def _person(self, name: str) -> Member:
        members = [self.directory.me, *self.directory.members()]
        found = find_person(name, members)
        person = next(member for member in members if person_text(member.owner_name, member.owner) == found)
        if person.mine:
            raise Usage(
                "that is you; your own machines always count in full",
                hint="to shut one out: hivemesh machine remove MACHINE",
            )
        return person

    def _standing(self, person: Member) -> dict[str, object]:
        trust = self.curator.view.trust.get(person.owner, UNNAMED)
        return {"owner": person.owner_name, "trust": trust.word, "weight": trust.weight}
