"""The inbox items about accepted lessons that the person still has to repeat."""

from __future__ import annotations

from functools import partial

from msgspec.structs import replace

from hive.advice.trigger import trigger_of, with_trigger
from hive.knowledge.curator import Curator
from hive.sharing.selection import reason_to_stay
from hive.unit import Unit, short_id_of
from mesh.base.errors import Refused
from node.base.messages.inbox import EDIT, PROPOSAL
from node.inbox.sources.questions import NodeQuestions, Question, QuestionGroup
from node.learning.distil.effects import Effect, LessonEffects
from node.learning.distil.proposals import EDIT_BYTES_MIN, LessonProposals
from node.learning.lessons.wording import repeats_in_words

REWORD, TRIGGER, EXPORT, KEEP = "reword", "trigger", "export", "keep"


class StillRepeated:
    """Asks once about each such lesson."""

    def __init__(
        self, curator: Curator, box: NodeQuestions, effects: LessonEffects, proposals: LessonProposals
    ) -> None:
        self._curator = curator
        self._asked = QuestionGroup(box)
        self._effects = effects
        self._proposals = proposals

    async def show(self, *, is_on: bool) -> None:
        """Bring the inbox up to date."""
        await self._effects.drop_removed()
        questions = []
        for name, effect in self._effects.all().items():
            if is_on and effect.is_still_repeated and not effect.is_answered:
                units = (self._proposals.in_use(lesson.key) for lesson in self._curator.view.starting_with(name))
                questions += [self._question(unit, effect) for unit in units if unit is not None]
        await self._asked.show(questions)

    def _question(self, unit: Unit, effect: Effect) -> Question:
        name = short_id_of(unit.topic.key)
        counts = repeats_in_words(self._effects.repeats_of(name) or {}, is_in_use=True)
        lines, options = [unit.text, f"It was {counts}."], []
        if effect.wording:
            lines.append(f"{REWORD}: {effect.wording}")
            options.append(REWORD)
        if not any(trigger_of(unit.text)):
            command = effect.command or 'a command that you name, as in "trigger: git commit"'
            lines.append(f"{TRIGGER}: also remind the agent when it runs {command}")
            options.append(TRIGGER)
        lines.append(f"{EXPORT}: show the command that adds it to the project's instruction file")
        return Question(
            f"still repeated {name}",
            PROPOSAL,
            f"You still repeat this lesson in {unit.topic.project or 'your projects'}. Change it?",
            "\n".join(lines),
            partial(self._settle, unit, effect),
            (*options, EDIT, EXPORT, KEEP),
            unit.topic.project,
            passes_words=True,
            published=not reason_to_stay(unit, self._curator.peers.sharing.policy()),
        )

    async def _settle(self, unit: Unit, effect: Effect, option: str, words: str) -> str:
        text, note = words, "the lesson stays as it is"
        if option == REWORD:
            text = words or effect.wording
        elif option == TRIGGER:
            if not (words or effect.command):
                raise Refused(f'name the command, as in "{TRIGGER}: git commit"', reason="answers")
            text = with_trigger(words or effect.command, "", unit.text)
        elif option == EXPORT:
            note = f"to export it, run in the project: hivemesh lesson export --claude {short_id_of(unit.topic.key)}"
        if option not in (EXPORT, KEEP):
            if len(text.encode()) < EDIT_BYTES_MIN:
                raise Refused("answer with one of the options, or the lesson's new text", reason="answers")
            new = await self._proposals.reword(unit, text, is_edited=bool(words) and option != TRIGGER)
            note = f"agents now get lesson {short_id_of(new.topic.key)}: {new.text}"
        await self._effects.change(unit, lambda stored: replace(stored, is_answered=True))
        return note
