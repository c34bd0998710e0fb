"""Declaration and handlers of the gate's learned part, which stands before the prompts of sessions and tasks."""

from __future__ import annotations

from functools import partial
from typing import Any

from hive.unit import APPROVE, SHORT_CHARS
from mesh.base.clock import read_clock, rfc3339
from mesh.base.errors import NOT_FOUND, Usage
from mesh.base.ids import find_by_id
from mesh.base.names import typed_project
from node.base import replies
from node.base.agents.transcript import encodable
from node.base.config.gate_rules import parse_rule_untrusted
from node.base.config.settings import set_setting
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.hooks.gate.call import input_for
from node.hooks.protocol import TOOL_INPUT_BYTES_MAX
from node.inbox.feature import INBOX
from node.inbox.sources.questions import Proposal
from node.learning.feature import HIVE
from node.learning.gate.accepted_lines import LINES_MAX, MODES, OFF
from node.learning.gate.accepted_rules import AcceptedRules
from node.learning.gate.evidence import Evidence
from node.learning.gate.gate import MODEL, Gate
from node.learning.gate.prompt import Prompt
from node.learning.gate.propose_lines import Proposer
from node.learning.observe.feature import OBSERVER
from node.tasks.feature import TASKS

EXAMPLES = 3


class GateHandlers:
    """Handlers of the gate's learned part."""

    def __init__(self, node: Node, nursery: Supervisor) -> None:
        curator, observer, sessions, live = node.get(HIVE), node.get(OBSERVER), node.get(INBOX).sessions, node.live
        gate = Gate(node.home.gate_dir, curator, node.journal, lambda: live.current.gate_mode, read_clock)
        self.rules = AcceptedRules(node.home, live, gate, curator, node.get(INBOX).questions)
        proposer = Proposer(gate, curator, node.get(INBOX).questions, lambda: live.current.rules, self.rules)
        node.get(HOOKS).observe(gate.decisions.observe)
        sessions.consider = gate.consider
        sessions.on_answer(gate.decisions.answered_in_inbox)
        sessions.on_local_yes(gate.decisions.allowed_here)
        observer.on_answer.append(gate.decisions.answered_in_dialog)
        observer.on_outcome.append(gate.decisions.ended)
        node.get(TASKS).add_gate(gate)
        curator.on_forget.append(gate.forget)
        live.on_reload(proposer.wake)
        node.warnings += [gate.lines.warnings, self.rules.warnings]
        nursery.keep_running("learning", gate.run)
        self._node, self.gate, self.proposer, self.curator = node, gate, proposer, curator

    async def status(self, call: Call) -> object:
        """Return the modes and the numbers of lines; an agent gets those of its project."""
        if project := _project(call):
            call.check_read(project, "this mode")
        found = self.gate.lines.status(project, self.gate.default_mode())
        found["projects"] = {name: mode for name, mode in found["projects"].items() if call.may_read(name)}
        proposed = sum(project in ("", one.project) and call.may_read(one.project) for one in self.proposer.waiting())
        return found | {"lines": len(self._rows(call)), "proposed": proposed, "model": self.gate.model_line() or None}

    async def mode(self, call: Call) -> object:
        """Set the mode of the machine or of a project; without one, a project follows the machine again."""
        mode, project = call.optional_text("mode", bytes_max=16), _project(call)
        if mode not in (*MODES, None) or not (mode or project):
            raise Usage(f"the mode must be one of {', '.join(MODES)}")
        await self._set_mode(mode, project)
        return await self.status(call)

    async def propose_mode(self, call: Call) -> object:
        """Put a change of the machine's mode into the inbox; this is how a slash command asks for one."""
        mode = call.text("mode", bytes_max=16)
        if mode not in MODES:
            raise Usage(f"the mode must be one of {', '.join(MODES)}")
        if mode == self.gate.default_mode():
            return {"mode": mode, "id": None}

        async def settle(accepted: bool) -> str:
            if accepted:
                await self._set_mode(mode, "")
            return f"the gate's mode is {self.gate.default_mode()}"

        hint = f"A yes does the same as: hivemesh rule mode {mode}"
        text = f"A session on this machine asks for this. Accept it only if you typed /gate {mode} there.\n{hint}"
        project = (call.agent and call.agent.project) or ""
        proposal = Proposal("gate.mode", f"set this machine's gate to {mode}", text, settle, project, hints=(hint,))
        return {"mode": mode, "id": await self._node.get(INBOX).questions.ask_person(proposal)}

    async def _set_mode(self, mode: str | None, project: str) -> None:
        if mode and not project:
            await self._node.live.edit(partial(set_setting, self._node.home, "gate.mode", mode))
        await self.gate.lines.change(lambda state: state.with_mode(project, mode) if project else state)
        self._node.journal.record("gate.mode", mode=mode, project=project or None)
        await self._node.journal.flush()
        await self.proposer.show()

    async def lines(self, call: Call) -> object:
        """List the accepted lines and permission lessons."""
        return self._rows(call)

    def _rows(self, call: Call) -> list[dict[str, Any]]:
        in_force = dict(self.rules.lines())
        rows: list[dict[str, Any]] = [
            {
                "id": line.id,
                "kind": "learned" if line.key else "starter",
                "project": line.rule.get("project"),
                "line": line.text,
            }
            | {"accepted_at": rfc3339(line.accepted_ms)}
            for line in self.gate.lines.state.lines
            if not line.is_cautious or line.id in in_force
        ]
        for name, line in in_force.items():
            if len(name) == SHORT_CHARS:
                rule = parse_rule_untrusted(line)
                project = rule.pairs.get("project")
                rows.append({"id": name, "kind": "lesson", "project": project, "line": rule.text, "accepted_at": None})
        for lesson in map(self.curator.view.lesson, self.curator.view.accepted):
            if lesson and lesson.accepted and lesson.stance == APPROVE:
                text, project = (f"allow {lesson.tool}({lesson.pattern})", lesson.unit.topic.project or None)
                rows.append(
                    {"id": lesson.lesson, "kind": "lesson", "project": project, "line": text, "accepted_at": None}
                )
        if text := self.gate.model_line():
            rows.append({"id": MODEL, "kind": MODEL, "project": None, "line": text, "accepted_at": None})
        wanted = _project(call)
        return [
            row
            for row in rows
            if not row["project"] or (wanted in ("", row["project"]) and call.may_read(row["project"]))
        ]

    async def remove(self, call: Call) -> object:
        """End accepted lines and acceptances of lessons by the starts of their ids; ``starter`` names that
        whole set.
        """
        rows = self._rows(call)
        chosen: dict[str, dict[str, Any]] = {}
        for start in call.texts("ids", count_max=LINES_MAX, bytes_max=128):
            if start == "starter":
                found = [row for row in rows if row["kind"] == "starter"]
            else:
                found = find_by_id("accepted lines", start.lower(), rows, lambda row: row["id"])
            if not found:
                raise Usage(
                    f"no accepted line has an id that starts with {start[:40]!r}",
                    reason=NOT_FOUND,
                    hint="list them: hivemesh rule list --accepted",
                )
            chosen |= {row["id"]: row for row in found}
        await self.rules.remove(chosen)
        await self.gate.remove([line for line in self.gate.lines.state.lines if line.id in chosen])
        for lesson in [self.curator.view.lesson(key) for key in self.curator.view.accepted]:
            if lesson and lesson.lesson in chosen:
                await self.curator.withdraw_acceptance(lesson.key)
        if MODEL in chosen:
            await self.gate.end_model()
        return list(chosen.values())

    async def starter(self, call: Call) -> replies.StarterRules:
        """Propose the starter set."""
        return {"id": await self.proposer.propose_starter(_project(call))}

    async def ask(self, call: Call) -> object:
        """Return the fields that the learned part adds to the rules' ``verdict`` on a call; an agent gets none."""
        if call.agent is not None:
            return {}
        names = ("agent", "session", "cwd", "tool", "subject", "verdict")
        agent, session, cwd, tool, subject, ruled = (
            encodable(call.optional_text(name, bytes_max=TOOL_INPUT_BYTES_MAX) or "") for name in names
        )
        found = await self.gate.weigh(
            Prompt(agent, session, "", cwd, tool, subject, input_for(tool, subject)), free=ruled == "none"
        )
        mode, advice = self.gate.mode(found.prompt.project), found.shown()
        if mode == OFF or advice is None:
            return {"mode": mode}
        fields = {"mode": mode, "advice": advice.json(), "examples": await self._examples(found)}
        explained = found.explained()
        for cause, line in zip(explained["because"], found.lines, strict=False):
            cause["text"] = line.text
        # Other people's caution only keeps the gate from answering a prompt; it causes none.
        verdict = "allow" if self.gate.verdict(found) == "allow" else "none"
        return fields | explained | {"verdict": verdict} if ruled == "none" else fields

    async def _examples(self, found: Evidence) -> list[dict[str, object]]:
        """List this machine's last decisions on the deciding lesson."""
        lessons = [
            lesson for reason in found.advice.because[:1] for lesson in self.curator.view.starting_with(reason.lesson)
        ]
        decisions = await self.curator.decisions(key=lessons[0].key) if lessons else []
        return [
            {"at": rfc3339(one.at_ms), "answer": _answer(one.verdict), "subject": one.subject}
            for one in decisions[-EXAMPLES:]
        ]


def _project(call: Call) -> str:
    name = call.optional_text("project", bytes_max=256)
    return "" if name is None else typed_project(name)


def _answer(stance: str) -> str:
    return "allow" if stance == APPROVE else "deny"


GATE: Feature[GateHandlers] = Feature(
    "learning",
    GateHandlers,
    operations=(
        Operation("rule.mode.show", "status", agents="allowed"),
        Operation("rule.mode", "mode", agents="refused", command="a change of the gate's mode"),
        Operation("rule.mode.propose", "propose_mode", agents="allowed"),
        Operation("rule.list.accepted", "lines", agents="allowed"),
        Operation("rule.remove.accepted", "remove", agents="refused", command="rule remove --accepted"),
        Operation(replies.RULE_SUGGEST_STARTER, "starter", agents="refused", command="rule suggest --starter"),
        Operation("rule.test", "ask", agents="allowed"),
    ),
)


async def _start_rules(node: Node, nursery: Supervisor) -> None:
    handlers = node.get(GATE)
    handlers.curator.on_decided.append(handlers.rules.refresh)
    await handlers.rules.refresh()
    nursery.keep_running("learning", handlers.proposer.run)


ACCEPTED_RULES: Feature[None] = Feature("learning", _start_rules)
"""Makes rules of the accepted denials, so it is opened after the gate has ended those that a backup brought back."""
