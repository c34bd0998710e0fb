"""What the person has decided about each of their other machines, beside the settings."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field

from node.base.storage.state_file import Json, StateFile


@dataclass(frozen=True, slots=True)
class Decided:
    """The answers, by the machines' ids.

    Attributes:
        asked: The machines about which the person is not asked again; it gives no right.
        trusted: For each machine, those of ``BY_TRUST`` that it got by a yes. None until an older file is migrated.
        recipients: Whether a machine may receive work while it is not trusted; it gives no right.
    """

    asked: frozenset[str] = frozenset()
    trusted: Mapping[str, list[str]] | None = None
    recipients: Mapping[str, bool] = field(default_factory=dict)


def open_decided(gate_dir: str) -> StateFile[Decided]:
    """Read the file."""

    def decode(stored: Json) -> Decided:
        asked = frozenset(map(str, stored["machines"]))
        return Decided(asked, stored.get("trusted"), dict(stored.get("recipients", {})))

    def encode(state: Decided) -> Json:
        return {"machines": sorted(state.asked), "trusted": state.trusted, "recipients": state.recipients}

    return StateFile(f"{gate_dir}/decided.json", Decided(), decode, encode)
