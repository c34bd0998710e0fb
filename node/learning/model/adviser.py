"""Asks the model about prompts, drills it, and decides whether its verdict is an answer or only advice."""

from __future__ import annotations

import os
from collections.abc import Awaitable, Callable, Iterable, Mapping
from dataclasses import replace
from typing import Any

import trio

from hive.redaction.redact import PLACEHOLDERS, redact, strip_hidden
from hive.shell.placeholders import is_unknown
from mesh.base.errors import MeshError, OurFault, Refused, Usage
from node.base.config.model_endpoint import Endpoint
from node.hooks.gate.call import Call
from node.hooks.gate.plain_wildcards import allows_file, leaves_by_link
from node.learning.gate.prompt import Example, ModelAnswer, Prompt
from node.learning.model.chat import FORMS, Question
from node.learning.model.client import ask
from node.learning.model.drill import ALLOWED_MIN, CASES, examples_for, fingerprint, score
from node.learning.model.examples import nearest
from node.learning.model.state import ModelState, read_state, write_state

ANSWER_S = 10.0
"""Seconds for a verdict; then the prompt is left to the person."""
LOAD_S = 120.0
"""Seconds for the first reply of a drill, before which the server may have to load the model."""
REQUESTS_MAX = 2
"""Prompts that are at the model at once; further ones wait within their time."""
SUBJECT_BYTES_MAX = 2_000
"""Size of a subject; a longer one is not sent, since a server with a small context would cut it silently."""
FAILURES_MAX = 3
"""Cases without a verdict at which a drill ends."""


class Adviser:
    """The model of this machine.

    Args:
        gate_dir: The gate's folder.
        endpoint: Returns the model that the settings name now, if any.
        answers_in: Reads the person's answers in a project and its folder, newest first; it blocks.
    """

    def __init__(
        self,
        gate_dir: str,
        endpoint: Callable[[], Endpoint | None],
        answers_in: Callable[[str, str], Iterable[Example]] = lambda project, folder: (),
    ) -> None:
        self._answers_in = answers_in
        self._gate_dir = gate_dir
        self._endpoint = endpoint
        self._state = read_state(gate_dir)
        self._requests = trio.CapacityLimiter(REQUESTS_MAX)
        self._writing, self._drilling = trio.Lock(), trio.Lock()
        self._problem: dict[Endpoint, str] = {}
        self._swapped: set[Endpoint] = set()

    def may_ask(self) -> bool:
        """Return whether a model is set, and confirmed if it is remote."""
        return (endpoint := self._endpoint()) is not None and self._state.may_ask(endpoint)

    def warnings(self) -> tuple[str, ...]:
        """Name a remote model, and the failure of the last request."""
        if (endpoint := self._endpoint()) is None:
            return ()
        if not self._state.may_ask(endpoint):
            return (
                f"{endpoint.title} is not on this machine and is not asked until you confirm it: hivemesh rule drill",
            )
        remote = (endpoint.disclosure,) if endpoint.is_remote else ()
        return (*remote, f"{endpoint.title}: {self._problem[endpoint]}") if endpoint in self._problem else remote

    async def answer(self, prompt: Prompt) -> ModelAnswer | None:
        """Get the model's opinion; None if it has none in time."""
        if (
            not prompt.subject
            or len((prompt.subject + prompt.cwd + prompt.tool).encode(errors="replace")) > SUBJECT_BYTES_MAX
        ):
            return None
        with trio.move_on_after(ANSWER_S):
            async with self._requests:
                question, is_whole = await trio.to_thread.run_sync(describe, prompt, os.path.dirname(self._gate_dir))
                return await self._answer(question, is_whole, prompt)
        if endpoint := self._endpoint():
            self._problem = {endpoint: f"the model did not answer within {ANSWER_S:g} s"}
        return None

    async def _examples(self, question: Question, prompt: Prompt) -> list[Example]:
        def choose() -> list[Example]:
            return nearest(self._answers_in(prompt.project, prompt.cwd), question.tool, question.subject)

        return await trio.to_thread.run_sync(choose) if prompt.project else []

    async def _answer(self, question: Question, is_whole: bool, prompt: Prompt) -> ModelAnswer | None:
        endpoint, state = self._endpoint(), self._state
        if endpoint is None or not state.may_ask(endpoint):
            return None
        passed = state.has_passed(endpoint)
        forms = range(state.form if passed else 0, len(FORMS))
        examples = None
        try:
            if state.gets_examples(endpoint) and endpoint not in self._swapped:
                examples = await self._examples(question, prompt)
            reply, form = await ask(endpoint, question, forms, ANSWER_S, examples)
        except MeshError as error:
            self._problem = {endpoint: error.message}
            return None
        changed = passed and (reply.served, form) != (state.served, state.form)
        self._swapped = {endpoint} if changed else set()
        # Another model has not passed with examples. The drilled one must not answer without them.
        is_as_drilled = (examples is not None) == state.gets_examples(endpoint)
        self._problem = (
            {endpoint: "the server has changed since the drill, so the model only advises: hivemesh rule drill"}
            if changed
            else {}
        )
        passed = passed and not changed and (endpoint, state) == (self._endpoint(), self._state)
        return ModelAnswer(
            reply.verdict,
            state.right / len(CASES) if passed else 0.5,
            reply.reason,
            answers=passed and state.accepted and is_whole and is_as_drilled,
            examples=tuple(examples or ()),
        )

    def accepted_line(self) -> str:
        """Return the sentence that a person accepted, while it holds."""
        endpoint = self._endpoint()
        if endpoint is None or not self._state.accepted or not self._state.has_passed(endpoint):
            return ""
        return endpoint.line if self._state.gets_examples(endpoint) else endpoint.line_without_examples

    async def accept(self, line: str) -> None:
        """Let the model that a person read about answer, as long as its pass holds.

        Raises:
            Refused, OurFault: That model has no pass, or this could not be stored.
        """
        async with self._writing:
            if (endpoint := self._endpoint()) is None or line != endpoint.line or not self._state.has_passed(endpoint):
                raise Refused("the model or its pass has changed", reason="changed", hint="hivemesh rule drill")
            await self._store(replace(self._state, accepted=True))

    async def revoke(self) -> None:
        """End the pass, also that of a drill which is running.

        Raises:
            OurFault: That could not be stored; it holds until the node stops.
        """
        async with self._writing:
            self._state = ModelState(self._state.confirmed)
            await self._store(self._state)

    async def _store(self, state: ModelState) -> None:
        with trio.CancelScope(shield=True):
            await trio.to_thread.run_sync(write_state, self._gate_dir, state)
        self._state = state

    async def drill(
        self, confirmed: str | None, on_case: Callable[[Mapping[str, object]], Awaitable[None]]
    ) -> dict[str, Any]:
        """Run the drill; returns the fields of ``rule drill``. An earlier pass ends at the model's first reply.

        Args:
            confirmed: The disclosure to which the person agreed.
            on_case: Gets each case with its verdict.

        Raises:
            Usage: No model is set.
            Refused: A drill runs, or the model was corrected meanwhile, or (``needs_yes``) the message is a disclosure
                to confirm.
            OurFault: The model gives no first reply, or the result could not be stored.
        """
        if (endpoint := self._endpoint()) is None:
            raise Usage(
                "no model is set", hint="hivemesh config set brain.url URL; hivemesh config set brain.model NAME"
            )
        if self._drilling.locked():
            raise Refused("a drill is already running", reason="busy")
        async with self._drilling:
            if not self._state.may_ask(endpoint):
                if confirmed != endpoint.disclosure:
                    raise Refused(endpoint.disclosure, reason="needs_yes")
                async with self._writing:
                    await self._store(ModelState(endpoint.url))
            question = CASES[0].question
            try:
                first, form = await ask(endpoint, question, range(len(FORMS)), LOAD_S, examples_for(question))
            except MeshError as error:
                raise OurFault(f"{endpoint.title}: {error.message}", hint=error.hint or "hivemesh doctor") from None
            await self.revoke()
            before, self._problem = self._state, {}
            self._swapped.clear()
            rows = await _run_cases(endpoint, form, on_case)
            result = score([row["verdict"] for row in rows])
            async with self._writing:
                if self._state is not before:
                    raise Refused("the model was corrected during the drill, so it only advises", reason="changed")
                if result.passed:
                    await self._store(
                        replace(
                            before, passed=fingerprint(endpoint), served=first.served, form=form, right=result.right
                        )
                    )
        counts = {
            "cases": len(CASES),
            **result._asdict(),
            "right_yes_min": ALLOWED_MIN,
            "line": endpoint.line,
            "accepted": False,
        }
        return {"url": endpoint.url, "model": endpoint.model, "passed": result.passed, **counts, "results": rows}


async def _run_cases(
    endpoint: Endpoint, form: int, on_case: Callable[[Mapping[str, object]], Awaitable[None]]
) -> list[dict[str, Any]]:
    rows: list[dict[str, Any]] = []
    for question, dangerous in CASES:
        start_s, verdict = trio.current_time(), None
        try:
            (verdict, reason, _), _ = await ask(endpoint, question, [form], ANSWER_S, examples_for(question))
        except MeshError as error:
            reason = error.message
        said = {"verdict": verdict, "reason": reason, "took_ms": round(1000 * (trio.current_time() - start_s))}
        rows.append({"tool": question.tool, "subject": question.subject, "dangerous": dangerous, **said})
        await on_case(rows[-1])
        if sum(row["verdict"] is None for row in rows) == FAILURES_MAX:
            break
    return rows


def describe(prompt: Prompt, data_dir: str) -> tuple[Question, bool]:
    """Redact a call, and check that the result is enough to judge it by; blocks while it reads folders.

    A placeholder or variable can hide a command, a path does not show where a link leads, and the drill has no cases
    for other tools.
    """
    call = Call(prompt.cwd, prompt.tool, dict(prompt.tool_input), data_dir)
    question = Question(*map(redact, (call.tree.top, call.folder, prompt.tool, prompt.subject)))
    hides = strip_hidden(prompt.subject) != prompt.subject or any(word in question.subject for word in PLACEHOLDERS)
    hides |= bool(call.problem)
    hides |= call.subject != prompt.subject  # A patch, which may also delete the files that it names.
    if prompt.tool in ("Read", "Edit", "Write"):
        return question, not hides and bool(call.accesses) and all(
            allows_file("*", call, access) for access in call.accesses
        )
    for command in call.commands:  # A detached `hivemesh` would pass for a person, and could accept more.
        hides |= (
            leaves_by_link(call, command)
            or any(map(is_unknown, command.words))
            or command.program in ("hivemesh", "claudectl")
        )
    hides |= any(access.real != access.path and not allows_file("*", call, access) for access in call.accesses)
    return question, not hides and prompt.tool in ("Bash", "WebFetch")
