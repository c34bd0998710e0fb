"""Scene of the guide on switching from claudectl or anthrex."""

from __future__ import annotations

from tests.manual.reader import Reader
from tests.manual.scenes import scene


@scene("guides/migrating.md")
def migrating(read: Reader) -> None:
    (settings := read.machines["laptop"].user / ".config/claudectl/config.toml").parent.mkdir(parents=True)
    settings.write_text("[defaults]\nbudget = 5.0\n")
