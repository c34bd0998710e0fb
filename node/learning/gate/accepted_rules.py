"""Writes the ``deny`` and ``ask`` proposals and the denying lessons that a person accepted here into ``rules``.

Each acceptance is written once, so a rule that the person has removed stays away. Those of earlier releases were never
written, and are converted in the same way. A comment with the id tells such a rule from one that the person typed.
"""

from __future__ import annotations

from collections.abc import Callable, Collection, Iterator, Mapping
from dataclasses import replace
from functools import partial

import trio

from hive.knowledge.curator import Curator
from hive.unit import DENY, PERMISSION, short_id_of
from mesh.base.errors import MeshError
from node.base.config.gate_rules import ACCEPTED_MARK, accepted_id, parse_rule_untrusted
from node.base.config.live import LiveSettings
from node.base.config.settings import extend_setting, remove_from_setting
from node.base.home.paths import Home
from node.base.messages.inbox import PROBLEM
from node.base.system.build import IS_TRIAL
from node.hooks.gate.learned import denial_line
from node.inbox.notices.rule_handlers import own_lines
from node.inbox.sources.questions import NodeQuestions, Proposal, Question, QuestionGroup
from node.learning.gate.accepted_lines import GateState
from node.learning.gate.gate import Gate


class AcceptedRules:
    """Adds and removes those rules, and has their items in the inbox."""

    def __init__(self, home: Home, live: LiveSettings, gate: Gate, curator: Curator, box: NodeQuestions) -> None:
        self._home = home
        self._live = live
        self._gate = gate
        self._curator = curator
        self._shown = QuestionGroup(box)
        self._writing = trio.Lock()
        self._started_ms = gate.now_ms()
        self._trouble = ""

    def lines(self) -> list[tuple[str, str]]:
        """List the id and the line of each such rule that is in force."""
        return [(name, line) for line in self._live.current.rules if (name := accepted_id(line))]

    def warnings(self) -> tuple[str, ...]:
        """Say why an accepted denial is no rule yet."""
        return (f"your accepted deny and ask lessons are not enforced: {self._trouble}",) if self._trouble else ()

    async def refresh(self) -> None:
        """Run :meth:`write`; a failure becomes a warning."""
        try:
            await self.write()
            self._trouble = ""
        except MeshError as error:
            self._trouble = error.message

    async def write(self) -> None:
        """Write the rules of new acceptances.

        Raises:
            Usage, Damaged, OurFault: The settings or the note could not be written; the next call tries again.
        """
        async with self._writing:
            times = self._acceptance_times()
            written = self._gate.lines.state.written
            new = dict(self._rules_of({name for name in times if written.get(name) != times[name]}))
            self._gate.lacks_rules = any(new.values())
            if IS_TRIAL:  # The old version must find its settings if the update is taken back.
                return
            # The rules come first, so that a crash between the two writes loses none.
            await self._replace(new)
            self._gate.lacks_rules = False
            kept = {name: times[name] for name in times if name in new or written.get(name) == times[name]}
            has_converted = any(text and times[name] < self._started_ms for name, text in new.items())
            await self._note(lambda state: replace(state, written=kept, is_untold=state.is_untold or has_converted))
            await self._show(times)

    def _acceptance_times(self) -> dict[str, int]:
        muted = self._curator.view.muted
        times = {short_id_of(key): at_ms for key, at_ms in self._curator.accepted_at().items() if key not in muted}
        return times | {line.id: line.accepted_ms for line in self._gate.lines.state.lines if line.is_cautious}

    def _rules_of(self, ids: Collection[str]) -> Iterator[tuple[str, str]]:
        """Yield the id and the rule of some acceptances; an approval has an empty one, which ends an earlier denial."""
        yield from ((line.id, line.text) for line in self._gate.lines.state.lines if line.id in ids)
        view = self._curator.view
        for lesson in (view.lesson(key) for key in view.accepted if short_id_of(key) in ids):
            if lesson and lesson.accepted and lesson.category == PERMISSION:
                yield lesson.lesson, denial_line(lesson.unit.topic) if lesson.stance == DENY else ""

    async def remove(self, ids: Collection[str]) -> list[str]:
        """Remove the rules of some acceptances, and return them. Only for a person on this machine.

        Raises:
            Usage, Damaged, OurFault: The settings could not be written.
        """
        removed = [parse_rule_untrusted(line).text for name, line in self.lines() if name in ids]
        await self._replace(dict.fromkeys(ids, ""))
        return removed

    def ids_resting_on(self, keys: Collection[bytes]) -> list[str]:
        """List the ids of the accepted proposals that were learned from some lessons."""
        return [line.id for line in self._gate.lines.state.lines if any(key in keys for key in line.lesson_keys)]

    async def _replace(self, rules: Mapping[str, str]) -> None:
        if any(rules.values()) or any(name in rules for name, _ in self.lines()):
            await self._live.edit(partial(_replace_in_file, self._home, rules))

    async def _note(self, change: Callable[[GateState], GateState]) -> None:
        lines = self._gate.lines
        if lines.damaged:  # A write would end the caution that the damage causes.
            lines.state = change(lines.state)
        else:
            await lines.change(change, if_changed=True)

    async def _show(self, accepted: Collection[str]) -> None:
        items: list[Question | Proposal] = []
        if self._gate.lines.state.is_untold and (lines := [line for _, line in self.lines()]):
            what = "the deny and ask lessons that you accepted are now rules"
            effect = "These rules apply in every mode, while HiveMesh is stopped, and to delegated work."
            hint = "To remove one: hivemesh rule list, then hivemesh rule remove N"
            text = "\n".join([effect, *lines, hint])
            items.append(
                Question("converted rules", PROBLEM, what, text, self._dismiss, ("ok",), published=False, hints=(hint,))
            )
        # Machines repeat each other's removals of lessons, so the remover and their rights are unknown.
        left = {name: line for name, line in self.lines() if name not in accepted}
        if left and not self._gate.lines.damaged:
            what = "Remove these rules? Their lessons were removed elsewhere."
            text = "\n".join(left.values())
            settle = partial(self._settle, left)
            items.append(Proposal("rules without lessons", what, text, settle, published=False, yes_label="Remove"))
        await self._shown.show(items)

    async def _dismiss(self, option: str, words: str) -> str:
        await self._note(lambda state: replace(state, is_untold=False))
        return "noted"

    async def _settle(self, left: Mapping[str, str], should_remove: bool) -> str:
        if not should_remove:
            unmarked = [parse_rule_untrusted(line).text for line in left.values()]
            await self._live.edit(partial(extend_setting, self._home, "rules", list(dict.fromkeys(unmarked))))
        await self.remove(left)
        return "removed" if should_remove else "they stay as your own rules"


def _replace_in_file(home: Home, rules: Mapping[str, str]) -> None:
    """Give each id the rule that it maps to, or none; a rule that the person has typed is not added again."""
    present = own_lines(home)
    typed = {parse_rule_untrusted(line) for line in present if not accepted_id(line)}
    wanted = [
        text + ACCEPTED_MARK + name for name, text in rules.items() if text and parse_rule_untrusted(text) not in typed
    ]
    extend_setting(home, "rules", wanted)
    for line in present:
        if accepted_id(line) in rules and line not in wanted:
            remove_from_setting(home, "rules", line)
