"""Writes the file from which the hook decides, from the settings; this works with the node up or down."""

from __future__ import annotations

import os
from collections.abc import Sequence
from typing import Protocol

from node.gate.compiled import write_compiled
from node.home.paths import Home


class GateSettings(Protocol):
    """Settings on which the hook depends."""

    @property
    def rules(self) -> Sequence[str]:
        """The user's own lines."""

    @property
    def danger(self) -> str:
        """Verdict for the calls of the danger table."""

    @property
    def sessions_answer_from(self) -> Sequence[str]:
        """Machines that may answer prompts here."""

    @property
    def sessions_codex_wait_s(self) -> float:
        """Time that Codex's dialog is held back for them."""


def write_rules_file(home: Home, settings: GateSettings) -> None:
    """Compile the rules for the hook.

    Raises:
        OurFault: The file cannot be written; an older one stays.
    """
    codex_wait_s = settings.sessions_codex_wait_s if settings.sessions_answer_from else 0
    protected = list(dict.fromkeys((home.config_dir, home.data_dir, home.log_dir)))
    os.makedirs(home.data_dir, 0o700, exist_ok=True)
    write_compiled(home.gate_dir, settings.rules, danger=settings.danger, protected=protected, hook={"codex_wait_s": codex_wait_s})
