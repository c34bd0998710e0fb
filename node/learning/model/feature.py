"""Declaration of the gate's optional model."""

from __future__ import annotations

from node.base.features import Feature, Node
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.gate.feature import GATE
from node.learning.model.handlers import ModelHandlers


async def _open(node: Node, nursery: Supervisor) -> ModelHandlers:
    gate = node.get(GATE).gate
    handlers = ModelHandlers(gate, node.home.gate_dir, node.live)
    node.warnings.append(handlers.warnings)
    # Only now, because after a restore this also ends the model's right to answer.
    await gate.start(is_restored=node.is_restored)
    return handlers


MODEL: Feature[ModelHandlers] = Feature(
    "learning", _open, operations=(Operation("gate.drill", "drill", agents="refused"),)
)
