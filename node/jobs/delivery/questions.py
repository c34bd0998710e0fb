"""The inbox items of one job's pull requests. An answer is only recorded; the watcher's next look acts on it."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import NamedTuple

from mesh.base.errors import MeshError, Usage
from node.base.peers.approvals import job_effect, push_effect
from node.inbox.sources.questions import NodeQuestions
from node.inbox.sources.questions import Question as InboxQuestion
from node.jobs.service.runner import JobRun
from node.jobs.state.stack import Layer, Stack

ANSWERS_MAX = 32
"""Answers that a layer keeps; the oldest go first."""


class Question(NamedTuple):
    """A question; ``name`` changes with all that its answer is about.

    Attributes:
        signs: A name under which its answer is recorded too, if a yes signs with the person's key.
    """

    name: str
    kind: str
    what: str
    text: str
    options: tuple[str, ...]
    signs: str = ""


class Questions:
    """Keeps open the questions of the last look.

    Args:
        run: The job.
        decisions: The inbox.
        commit: Stores the layers and starts a look.

    Attributes:
        waiting: The questions of this look that are open, or that the person will deal with themselves.
        accept_hint: A line for a question's text, which the page shows only on request.
    """

    def __init__(self, run: JobRun, decisions: NodeQuestions, commit: Callable[[], Awaitable[None]]) -> None:
        self._run, self._decisions, self._commit = run, decisions, commit
        self._open: dict[str, Layer | Stack] = {}
        self._asked: set[str] = set()
        self.waiting: list[Question] = []
        self.accept_hint = f"To take the work without the forge: hivemesh job accept {run.id[:12]}"

    def begin(self) -> None:
        """Begin a look."""
        self._asked, self.waiting = set(), []

    def item_of(self, layer: Layer | Stack) -> str | None:
        """Return the id of an open item about a layer, or about the whole stack."""
        return next((self._run.items[key] for key, one in self._open.items() if one is layer), None)

    async def ask_stuck(self, layer: Layer | Stack, name: str, what: str, text: str) -> None:
        """Tell of a trouble that a person has to end elsewhere; its item closes by itself then."""
        if layer.answers.get(name) == "retry":
            del layer.answers[name]
        text += "\n\nThis item closes when that is fixed. `retry` checks again now; `leave` leaves this to you."
        await self.ask(layer, Question(name, "problem", what, text, ("retry", "leave")))

    async def ask(self, layer: Layer | Stack, question: Question) -> None:
        """Open a question about a layer or the whole stack, unless it is open or answered."""
        key = f"{self._run.id}/{layer.branch if isinstance(layer, Layer) else ''}/{question.name}"
        if layer.answers.get(question.name) in (None, "leave", "wait"):
            self.waiting.append(question)

        async def settle(option: str, _: str) -> str:
            if option not in question.options:
                raise Usage(f"that item takes {' or '.join(question.options)}")
            before = layer.answers
            given = [(name, option) for name in (question.name, question.signs) if name]
            layer.answers = dict([*before.items(), *given][-ANSWERS_MAX:])
            try:
                await self._commit()
            except MeshError:
                layer.answers = before
                raise
            self._forget(key)
            return f"to follow it: hivemesh job pr list {self._run.id[:12]}"

        if question.name not in layer.answers:
            decision = InboxQuestion(
                key,
                question.kind,
                f"job {self._run.id[:12]}: {question.what}",
                question.text,
                settle,
                question.options,
                self._run.job.project,
                passes_words=bool(question.signs),
                effect=push_effect if question.kind == "gate" else job_effect,
                hints=(self.accept_hint,),
            )
            self._run.items[key], self._open[key] = await self._decisions.ask_person(decision), layer
            self._asked.add(key)

    def withdraw_others(self) -> None:
        """Withdraw the questions that were not asked in this look."""
        for key in self._open.keys() - self._asked:
            self._decisions.withdraw(key)
            self._forget(key)

    def withdraw_all(self) -> None:
        """Withdraw every question."""
        self._asked = set()
        self.withdraw_others()

    def _forget(self, key: str) -> None:
        self._open.pop(key, None)
        self._run.items.pop(key, None)
