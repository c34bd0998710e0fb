"""Declaration of the gate's learned part, which stands before the prompts of sessions and tasks."""

from __future__ import annotations

from mesh.base.clock import read_clock
from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.hooks.feature import HOOKS
from node.inbox.feature import INBOX
from node.learning.feature import HIVE
from node.learning.gate.gate import Gate
from node.learning.gate.handlers import GateHandlers
from node.learning.gate.propose_lines import Proposer
from node.learning.observe.feature import OBSERVER
from node.tasks.feature import TASKS


def _open(node: Node, nursery: Supervisor) -> GateHandlers:
    curator, observer, sessions, live = node.get(HIVE), node.get(OBSERVER), node.get(INBOX).sessions, node.live
    gate = Gate(node.home.gate_dir, curator, node.journal, lambda: live.current.gate_mode, read_clock)
    proposer = Proposer(gate, curator, node.get(INBOX).questions, lambda: live.current.rules)
    node.get(HOOKS).observe(gate.decisions.observe)
    sessions.consider = gate.consider
    sessions.on_answer(gate.decisions.answered_in_inbox)
    observer.on_answer.append(gate.decisions.answered_in_dialog)
    observer.on_outcome.append(gate.decisions.ended)
    node.get(TASKS).add_gate(gate)
    curator.on_forget.append(gate.forget)
    live.on_reload(proposer.wake)
    node.warnings.append(gate.lines.warnings)
    nursery.keep_running("learning", gate.run)
    nursery.keep_running("learning", proposer.run)
    return GateHandlers(gate, proposer, curator, node.home, live, node.journal, node.get(INBOX).questions)


GATE: Feature[GateHandlers] = Feature(
    "learning",
    _open,
    operations=(
        Operation("gate.status", "status", agents="allowed"),
        Operation("gate.mode", "mode", agents="refused", command="a change of the gate's mode"),
        Operation("gate.mode.propose", "propose_mode", agents="allowed"),
        Operation("gate.lines", "lines", agents="allowed"),
        Operation("gate.remove", "remove", agents="refused"),
        Operation("gate.starter", "starter", agents="refused"),
        Operation("gate.ask", "ask", agents="allowed"),
    ),
)
