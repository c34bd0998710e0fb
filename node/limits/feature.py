"""Declaration of the pauses of sessions at the gate, which limits, holds and interrupts set."""

from __future__ import annotations

from node.base.features import Feature
from node.limits.pauses import Pauses

PAUSES: Feature[Pauses] = Feature("limits", lambda node, _: Pauses(node.home.gate_dir, node.journal))
