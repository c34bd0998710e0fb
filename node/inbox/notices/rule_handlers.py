"""Handlers of ``rule add``, ``rule remove`` and ``rule test --notices``, and the journal's rows of all changes to
the rules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import suppress
from functools import partial
from typing import TYPE_CHECKING

import trio

from mesh.base.errors import MeshError, Refused, Usage
from node.base.config.file import read_keys
from node.base.config.gate_rules import accepted_id, masked, parse_rule_untrusted
from node.base.config.settings import extend_setting, remove_from_setting
from node.base.home.paths import Home
from node.hooks.gate.always_allow import keep_rule
from node.hooks.gate.repository import end_rule
from node.sessions.share.named_repositories import note_named, project_of_line

if TYPE_CHECKING:
    from node.base.config.live import LiveSettings
    from node.base.journal.journal import Journal
    from node.base.operations.call import Call
    from node.inbox.notices.notices import Notices

LINE_BYTES_MAX = 32 * 1024
"""Bytes of a line in a request, also of an invalid one that is to be removed; a longer one is a usage error."""
MORE_MAX = 1_000
"""Further lines in one request, which have LINE_BYTES_MAX together; a command sends more in several requests."""
CAUTIOUS = ("deny", "ask")
"""Actions of the lines that an agent may add."""


def own_lines(home: Home) -> list[str]:
    """Read the lines of the setting ``rules`` as they stand in the file, valid or not.

    Raises:
        Usage, Damaged: The file cannot be read, or the setting is no list of texts.
    """
    stated = read_keys(home.config_file).get("rules", [])
    lines = stated if isinstance(stated, list) else [stated]
    if not all(isinstance(line, str) for line in lines):
        raise Usage(
            f"{home.config_file}: rules must be a list of texts",
            hint="convert rules of claudectl: hivemesh rule import FILE",
        )
    return list(map(str, lines))


def add_lines(home: Home, lines: Sequence[str], folder: str | None, *, by_agent: bool) -> dict[str, object]:
    """Add lines to the file in one write, except those whose meaning it has; blocks.

    It stops before a later line that an agent may not add, or for which there is no room. That line gets its error
    when the caller goes on with the rest.

    Returns:
        The answer of ``rule add`` for the first line, with those for the following ones in ``more``.

    Raises:
        Usage, Damaged, OurFault: None was added.
    """
    own = own_lines(home)
    # A rule that was made from a lesson goes with that lesson, so it cannot stand for a typed one.
    typed = [(number, text) for number, text in enumerate(own, 1) if not accepted_id(text)]
    numbers = {parse_rule_untrusted(text): number for number, text in reversed(typed)}
    new: list[str] = []
    answers: list[dict[str, object]] = []
    for line in lines:
        rule = parse_rule_untrusted(line)
        if by_agent and rule.action not in CAUTIOUS:
            break
        keep_rule(home.gate_dir, line, folder)
        if added := rule not in numbers:
            new.append(line)
            numbers[rule] = len(own) + len(new)
        answers.append({"number": numbers[rule], "rule": masked(str(rule)), "added": added})
    note_named(home.gate_dir, map(project_of_line, lines[: len(answers)]), folder)
    try:
        if new:
            extend_setting(home, "rules", new)
    except Usage:
        if len(lines) == 1:
            raise
        return add_lines(home, lines[: len(lines) // 2], folder, by_agent=by_agent)
    return answers[0] | ({"more": answers[1:]} if answers[1:] else {})


def unapplied_edits(command: str) -> Refused:
    """Build the refusal of an agent's line that would put other edits into force; ``command`` applies them."""
    hint = f"the user applies them first: hivemesh {command}"
    return Refused(
        "rule add was refused: config.toml has edits that are not applied yet", reason="not_applied", hint=hint
    )


def changes(before: Sequence[str], after: Sequence[str]) -> Iterator[tuple[str, str]]:
    """Yield the journal's event and the masked line for each difference between two values of the setting."""
    old, new = set(before), set(after)
    yield from (("rule.removed", masked(line)) for line in before if line not in new)
    yield from (("rule.added", masked(line)) for line in after if line not in old)


class RuleHandlers:
    """Handlers of the rules on a running node; passes each change of the setting, by whatever command, to journal and
    notices.
    """

    def __init__(self, home: Home, live: LiveSettings, journal: Journal, notices: Notices) -> None:
        self._home, self._live, self._journal, self._notices = home, live, journal, notices
        self._lines = live.current.rules
        self._applied: Mapping[str, object] = {}
        self._by = "person"
        self._reloaded()
        self._follow_rules()
        live.on_reload(self._reloaded)
        live.on_rules(self._follow_rules)

    async def add(self, call: Call) -> object:
        """Add lines. An agent may add only caution, and must not put other edits of the file into force that way."""
        line = call.text("line", bytes_max=LINE_BYTES_MAX)
        action = parse_rule_untrusted(line).action
        if call.agent is not None and action not in CAUTIOUS:
            hint = "run it yourself, in a terminal that no agent started"
            raise Refused(
                f"rule add {action} was refused: an agent may add only deny and ask", reason="agent_caller", hint=hint
            )
        more = call.texts("more", count_max=MORE_MAX, bytes_max=LINE_BYTES_MAX)
        folder = call.optional_text("folder", bytes_max=4096)
        found: dict[str, object] = {}

        def change() -> None:
            if call.agent is not None and read_keys(self._home.config_file) != self._applied:
                raise unapplied_edits("config reload")
            found.update(add_lines(self._home, [line, *more], folder, by_agent=call.agent is not None))

        outcome = await self._apply(call, change)
        return found | outcome

    async def remove(self, call: Call) -> object:
        """Remove an own line, or end a remembered one of the repository in ``folder``."""
        line, folder = call.text("line", bytes_max=LINE_BYTES_MAX), call.optional_text("folder", bytes_max=4096)
        if folder is None:
            return await self._apply(call, partial(remove_from_setting, self._home, "rules", line))
        await trio.to_thread.run_sync(end_rule, self._home.gate_dir, folder, line)
        await self._journal.commit("rule.removed", rule=masked(line), by="person", repository=folder)
        return {"applied": True}

    async def may_import(self, call: Call) -> object:
        """Answer a caller that passed the caller check; the command then asks its questions and adds each line."""
        return {}

    async def test_notices(self, call: Call) -> object:
        """Send a test notice to each target."""
        return await self._notices.test(self._live.name())

    async def _apply(self, call: Call, change: Callable[[], object]) -> dict[str, object]:
        is_saved = False

        def save() -> None:
            nonlocal is_saved
            change()
            is_saved, self._by = True, "person" if call.agent is None else "agent"

        try:
            await self._live.edit(save)
        except Usage as error:
            if not is_saved:
                raise
            fault = error.message
        else:
            fault = ""
        finally:
            self._by = "person"
        await self._journal.flush()
        if fault:
            await call.warn(f"saved, but not in force: {fault}")
        return {"applied": not fault}

    def _follow_rules(self) -> None:
        self._notices.use(self._live.current.rules_in_force)

    def _reloaded(self) -> None:
        before, self._lines = self._lines, self._live.current.rules
        for event, line in changes(before, self._lines):
            self._journal.record(event, rule=line, by=self._by)
        with suppress(MeshError):
            self._applied = read_keys(self._home.config_file)
