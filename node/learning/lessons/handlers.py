"""Handlers that list, show, teach, accept and forget lessons, and set the trust in them."""

from __future__ import annotations

import re
from collections import Counter
from collections.abc import Callable
from dataclasses import dataclass, replace
from functools import partial

import trio

from hive.advice.advise import advise
from hive.knowledge import store
from hive.knowledge.by_hand import Statement
from hive.knowledge.curator import Curator
from hive.knowledge.explain import explain
from hive.knowledge.lessons import Lesson
from hive.knowledge.trust import UNNAMED
from hive.unit import CATEGORIES, CLASSES, DENY, PERMISSION, SHORT_CHARS, Unit, is_language
from mesh.base.clock import rfc3339
from mesh.base.errors import Refused, Usage
from mesh.base.names import base32, name_key, project_from
from mesh.base.ports import Member
from mesh.records.record import Verdict
from mesh.replica.replica import Replica
from node.base import replies
from node.base.config.people import find_person
from node.base.config.policy_rules import person_text
from node.base.operations.call import Call
from node.base.operations.caller import RUN_IT_YOURSELF
from node.base.projects.clones import note_clones, read_clones
from node.hooks.gate.learned import denial_line
from node.learning.gate.accepted_rules import AcceptedRules
from node.learning.observe.observer import Observer
from node.learning.observe.repositories import repository_at
from node.learning.prompts.same_repository import readable_by

NAMED_MAX = 200
"""Lessons that one command may name."""
PROGRESS_S = 1.0
"""Least time between two notes on the progress of ``lesson add``."""

_SHORT_PATTERN = re.compile(r"(?=.{1,60}\Z)[\w./:*=@-]{1,32}(?: [\w./:*=@-]{1,32}){0,4}", re.ASCII)
_REFUSALS = {Verdict.FORGED: "its signature is forged", Verdict.HOLD: "its version lies in the future"}


@dataclass(frozen=True, slots=True)
class HiveHandlers:
    """Handlers of the commands for lessons."""

    curator: Curator
    observer: Observer
    replica: Replica
    gate_dir: str
    saved: Callable[[str], list[Unit]]
    rules: AcceptedRules

    async def status(self, call: Call) -> replies.Fields:
        """Count the decisions and lessons, and list who contributes and what was rejected."""
        found = (
            self.curator.status()
            | {"reading": self.observer.progress()}
            | await trio.to_thread.run_sync(self.curator.view.report)
        )
        return {**found, "last_learned": rfc3339(found["last_learned"]), "rejected": self._rejected()}

    def _rejected(self) -> list[dict[str, object]]:
        peers = self.curator.peers
        found = [
            (node, reason, count) for node, reasons in peers.rejected().items() for reason, count in reasons.items()
        ]
        found += [(node, _REFUSALS[verdict], count) for (node, verdict), count in self.replica.refused_lessons.items()]
        owners = {member.node: member.owner_name for member in (self.replica.me, *self.replica.members())}
        return [
            {"owner": owners.get(node), "name": peers.node_name(node), "count": count, "reason": reason}
            for node, reason, count in sorted(found)
        ]

    async def stats(self, call: Call) -> object:
        """Count the lessons in use by their properties, and this machine's decisions by answer and outcome."""
        found = await trio.to_thread.run_sync(lambda: _statistics(self.curator.lessons()))
        return {**found, "decisions": await self.curator.database.write(store.decision_counts)}

    async def lessons(self, call: Call) -> list[replies.Fields]:
        """List lessons, strongest first. An agent gets none of other projects, and no free text that was not accepted
        here.
        """
        category = (call.optional_text("category", bytes_max=32) or "").replace("preference", PERMISSION)
        project = call.optional_text("project") or ""
        if category not in ("", *CATEGORIES):
            raise Usage(f"the category must be one of {', '.join(CATEGORIES)}")
        if project:
            project = project_from(project)
            call.check_read(project, "this list")
        archived = await self.curator.archived() if call.flag("all") else []
        is_readable, with_general = readable_by(self.gate_dir, call), call.flag("with_general")

        def is_wanted(lesson: Lesson) -> bool:
            its_project = lesson.unit.topic.project
            may_read = call.agent is None or ((lesson.mine or lesson.usable) and is_readable(lesson))
            applies = project in ("", its_project) or (with_general and not its_project)
            return may_read and category in ("", lesson.category) and applies

        def rows() -> list[dict[str, object]]:
            row = _row if call.agent is None else _row_for_agent
            lists = ((self.curator.view.lessons(category or None), False), (archived, True))
            return [
                row(lesson) | {"archived": is_archived, "mine": lesson.mine}
                for lessons, is_archived in lists
                for lesson in filter(is_wanted, lessons)
            ]

        return await trio.to_thread.run_sync(rows)

    async def learn(self, call: Call) -> replies.Fields:
        """Read this machine's sessions now, with notes on the progress."""
        noted_s = trio.current_time()

        async def report(progress: dict[str, int] | None) -> None:
            nonlocal noted_s
            if progress and trio.current_time() - noted_s >= PROGRESS_S:
                noted_s = trio.current_time()
                await call.note(f"reading transcripts: {progress['read']} of {progress['total']}")

        learned = await self.observer.learn(report)
        status = self.curator.status()
        return {"learned": learned, "observations": status["observations"], "units": status["units"]}

    async def teach(self, call: Call) -> object:
        """Store a lesson that the user typed."""
        names = ("text", "verdict", "tool", "subject", "project", "language", "class")
        text, verdict, tool, subject, project, language, class_ = (
            call.optional_text(name, bytes_max=1 << 16) or "" for name in names
        )
        files = tuple(call.texts("files", count_max=4096, bytes_max=1 << 16))
        repository = await self._repository(call, project_from(project)) if project else ""
        statement = Statement(text, verdict, tool, subject, project, language, files, class_, repository)
        lesson = await self.curator.teach(statement)
        await self._confirm_rules(call, [lesson])
        return _row(lesson)

    async def _confirm_rules(self, call: Call, lessons: list[Lesson]) -> None:
        """Name the rules of the denials among some accepted lessons; raises if they could not be written."""
        for lesson in (self.curator.view.lesson(lesson.key) for lesson in lessons):
            if lesson and lesson.accepted and lesson.stance == DENY:
                await self.rules.write()
                if line := denial_line(lesson.unit.topic):
                    await call.note(f"a rule on this machine: {line}")
                else:
                    await call.warn(f"no rule can state lesson {lesson.lesson}, so it is only advice")

    async def _remove_rules(self, call: Call, lessons: list[Lesson], *proposals: str) -> None:
        """Remove the rules of lessons that a person ends here; first, or the inbox would ask about them."""
        for line in await self.rules.remove([*(lesson.lesson for lesson in lessons), *proposals]):
            await call.note(f"removed the rule: {line}")

    async def _repository(self, call: Call, project: str) -> str:
        """Return the identity of the repository in which a lesson is typed, and warn if its name leaves a doubt."""
        folder = call.optional_text("folder", bytes_max=4096) or ""
        repository = await trio.to_thread.run_sync(repository_at, folder, project)
        await trio.to_thread.run_sync(note_clones, self.gate_dir, [(repository, project)])
        if not repository and len(read_clones(self.gate_dir).repositories(project)) > 1:
            text = f"several repositories are named {project}; to give the lesson to one, repeat this in its folder"
            await call.warn(text)
        return repository

    async def distill(self, call: Call) -> object:
        """Derive wider lessons and archive old ones."""
        widened = await self.curator.distill()
        status = self.curator.status()
        return {
            "widened": [_row(lesson) for lesson in widened],
            "units": status["units"],
            "archived": status["archived"],
        }

    async def contents(self, call: Call) -> list[replies.Fields]:
        """Return lessons for a person to read, each with the hash that ``accept`` needs."""
        peers = self.curator.peers
        return [
            _row(lesson)
            | {"id": base32(lesson.key), "stance": lesson.unit.stance, "content": lesson.unit.content_id.hex()}
            | {"owner": peers.owner_name(lesson.owner), "name": peers.node_name(lesson.author)}
            | {"quotes": self._quotes(lesson)}
            for lesson in self._named(call, self._resolve_saved_too)
        ]

    def _quotes(self, lesson: Lesson) -> list[str]:
        """Return the newest calls or words of this machine's sessions from which a lesson was learned."""
        examples = self.curator.database.read(store.examples, lesson.key)
        return list(dict.fromkeys(one["subject"] for one in examples if one["subject"] not in ("", lesson.unit.text)))

    async def accept(self, call: Call) -> object:
        """Accept lessons, if they still have the contents that were shown."""
        lessons, contents = self._named(call), call.texts("contents", count_max=NAMED_MAX, bytes_max=64 * NAMED_MAX)
        try:
            shown = {lesson.key: bytes.fromhex(content) for lesson, content in zip(lessons, contents, strict=True)}
        except ValueError:
            raise Usage("each lesson needs the hash of its content") from None
        await self.curator.accept_all(shown)
        for key in shown.keys() & self.curator.view.muted:
            await self.curator.set_rejected(key, rejected=False)
        await self._confirm_rules(call, lessons)
        return self._current(lessons)

    async def withdraw(self, call: Call) -> object:
        """End this machine's acceptance of lessons, and mute them if asked to."""
        lessons, mute = self._named(call), call.flag("mute")
        await self._remove_rules(call, lessons)
        for lesson in lessons:
            await self.curator.withdraw_acceptance(lesson.key)
            if mute:
                await self.curator.trust.mute_lesson(lesson.key, muted=True)
        return self._current(lessons)

    async def forget(self, call: Call) -> replies.Changes:
        """Delete lessons on all of the user's machines; the argument ``lesson`` gives one row instead of a list."""
        if call.flag("reset"):
            return {"reset": await self.curator.lift_forgettings()}
        lessons = self._named(call, self._resolve_saved_too)
        await self._remove_rules(call, lessons, *self.rules.ids_resting_on({lesson.key for lesson in lessons}))
        await self.curator.forget_all(lessons)
        rows = [_row(lesson) | {"state": "muted"} for lesson in lessons]
        return rows if call.args.get("lessons") else rows[0]

    def _resolve_saved_too(self, prefix: str) -> Lesson:
        """Find also a lesson that was saved at its machine's removal, so that it can go without being put in use."""
        saved = self.curator.unused_lessons(self.saved(prefix)) if len(prefix) >= SHORT_CHARS else []
        return saved[0] if len(saved) == 1 else self.curator.resolve(prefix)

    def _named(self, call: Call, resolve: Callable[[str], Lesson] | None = None) -> list[Lesson]:
        prefixes = call.texts("lessons", count_max=NAMED_MAX, bytes_max=64 * NAMED_MAX) or [
            call.text("lesson", bytes_max=64)
        ]
        return list({lesson.key: lesson for lesson in map(resolve or self.curator.resolve, prefixes)}.values())

    def _current(self, lessons: list[Lesson]) -> list[dict[str, object]]:
        current = (self.curator.view.lesson(lesson.key) or lesson for lesson in lessons)
        return [
            _row(one) | {"accepted_on": sorted(map(self.curator.peers.node_name, self.curator.accepted_by(one.unit)))}
            for one in current
        ]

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
        names = {name_key(member.owner_name) for member in (self.replica.me, *self.replica.members())}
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
        if muted:
            await self._remove_rules(call, [lesson])
        await self.curator.trust.mute_lesson(lesson.key, muted=muted)
        return {"lesson": lesson.lesson, "state": (view.lesson(lesson.key) or lesson).state}

    def _person(self, name: str) -> Member:
        members = [self.replica.me, *self.replica.members()]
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


def _row(lesson: Lesson) -> dict[str, object]:
    unit = lesson.unit
    return {
        **lesson.shown(),
        "last_observed": rfc3339(lesson.last_observed),
        "class": unit.class_,
        "text": unit.text,
        "files": list(unit.files),
        "by_hand": unit.by_hand,
        "went_wrong": min(lesson.negative, sum(part.unit.broke for part in lesson.parts)),
    }


def _row_for_agent(lesson: Lesson) -> dict[str, object]:
    if lesson.accepted:
        return _row(lesson)
    is_short = lesson.category == PERMISSION and _SHORT_PATTERN.fullmatch(lesson.pattern)
    return _row(lesson) | {"pattern": lesson.pattern if is_short else "", "text": "", "files": []}


def _statistics(lessons: list[Lesson]) -> dict[str, object]:
    states = ("mine", "accepted", "trial", "suggested", "contested", "muted", "stale")
    return {
        "lessons": len(lessons),
        "categories": dict.fromkeys(CATEGORIES, 0) | Counter(lesson.category for lesson in lessons),
        "scopes": dict.fromkeys(("project", "language", "global"), 0)
        | Counter(lesson.scope.partition(":")[0] for lesson in lessons),
        "classes": dict.fromkeys(CLASSES, 0) | Counter(lesson.unit.class_ for lesson in lessons),
        "states": dict.fromkeys(states, 0) | Counter(lesson.state for lesson in lessons),
    }
