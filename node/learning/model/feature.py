"""Declaration of the gate's optional model, whose code is loaded only when one is set."""

from __future__ import annotations

from functools import cached_property, partial
from pathlib import Path
from typing import TYPE_CHECKING

from node.base.config.live import LiveSettings
from node.base.features import Feature, Node
from node.base.operations.call import Call
from node.base.operations.operation import Operation
from node.base.supervisor import Supervisor
from node.learning.gate.feature import GATE
from node.learning.gate.gate import Gate

if TYPE_CHECKING:
    from node.learning.model.adviser import Adviser


class ModelHandlers:
    """Keeps the gate's model in step with the settings."""

    def __init__(self, gate: Gate, gate_dir: str, live: LiveSettings, journal_path: Path) -> None:
        self._journal_path = journal_path
        self._gate = gate
        self._gate_dir = gate_dir
        self._live = live
        gate.on_model_ended.append(self._revoke)
        gate.model_line = lambda: self._adviser.accepted_line() if live.current.brain_url else ""
        live.on_reload(self._connect)
        self._connect()

    @cached_property
    def _adviser(self) -> Adviser:
        from node.base.config.model_endpoint import Endpoint, api_base
        from node.learning.model.adviser import Adviser
        from node.learning.model.examples import read_answers

        def endpoint() -> Endpoint | None:
            now = self._live.current
            return Endpoint(api_base(now.brain_url), now.brain_model, now.brain_key_file) if now.brain_url else None

        return Adviser(self._gate_dir, endpoint, partial(read_answers, self._journal_path))

    def _connect(self) -> None:
        self._gate.model = self._adviser.answer if self._live.current.brain_url and self._adviser.may_ask() else None

    async def _revoke(self) -> None:
        await self._adviser.revoke()

    def warnings(self) -> tuple[str, ...]:
        """List the model's lines in ``status``."""
        return self._adviser.warnings() if self._live.current.brain_url else ()

    async def drill(self, call: Call) -> object:
        """Run the drill, with one event a case; or with ``accepted``, let the model that passed it answer."""
        if (line := call.optional_text("accepted", bytes_max=4096)) is not None:
            await self._adviser.accept(line)
            return {"accepted": True}
        try:
            return await self._adviser.drill(call.optional_text("confirmed", bytes_max=4096), call.event)
        finally:
            self._connect()


async def _open(node: Node, nursery: Supervisor) -> ModelHandlers:
    gate = node.get(GATE).gate
    handlers = ModelHandlers(gate, node.home.gate_dir, node.live, node.journal.path)
    node.warnings.append(handlers.warnings)
    # Only now, because after a restore this also ends the model's right to answer.
    await gate.start(is_restored=node.is_restored)
    return handlers


MODEL: Feature[ModelHandlers] = Feature(
    "learning", _open, operations=(Operation("rule.drill", "drill", agents="refused"),)
)
