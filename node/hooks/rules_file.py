"""Writes the file from which the hook decides, from the settings; this works with the node up or down."""

from __future__ import annotations

import os
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Any

from mesh.base.errors import OurFault
from node.base.config.settings import Settings
from node.base.home.paths import Home
from node.base.projects.git_programs import note_node_git
from node.hooks.gate.compiled import compile_rules, write_compiled
from node.hooks.protocol import DIALOG_WAIT

_PACKAGES = os.path.abspath(__file__).rsplit("/", 3)[0]
_INSTALLED = (os.path.dirname(_PACKAGES),) if _PACKAGES.endswith("/hivemesh/packages") else ()
"""Folder with the hook's own code, unless that is a checkout in which somebody works."""


def _options(home: Home, settings: Settings) -> dict[str, Any]:
    protected = list(dict.fromkeys((home.config_dir, home.data_dir, home.log_dir, *_INSTALLED)))
    hook = {
        DIALOG_WAIT: settings.dialog_wait_s,
        "undo": settings.undo_space,
        **({"tools_off": True} if settings.tools == "off" else {}),
    }
    return {"danger": settings.danger, "protected": protected, "hook": hook}


def compile_settings(home: Home, settings: Settings) -> dict[str, Any]:
    """Return the content that the file has for some settings."""
    return compile_rules(settings.rules_in_force, **_options(home, settings))


def write_rules_file(home: Home, settings: Settings, *, durable: bool = True) -> None:
    """Compile the rules for the hook.

    Raises:
        OurFault: The file cannot be written; an older one stays.
    """
    with suppress(OSError):  # The write below names the cause.
        os.makedirs(home.data_dir, 0o700, exist_ok=True)
    write_compiled(home.gate_dir, settings.rules_in_force, durable=durable, **_options(home, settings))


class RulesFile:
    """Keeps the file current for a running node, which must also start with a full disk."""

    def __init__(self, home: Home, settings: Callable[[], Settings]) -> None:
        self._home = home
        self._settings = settings
        self._trouble = ""
        self._writing = threading.Lock()
        self.write()

    def write(self, *, durable: bool = True) -> None:
        """Write the file; a failure becomes a warning. Blocks."""
        with self._writing:
            try:
                write_rules_file(self._home, self._settings(), durable=durable)
                note_node_git(self._home.gate_dir)
                self._trouble = ""
            except OurFault as fault:
                self._trouble = f"the agents' hooks do not have the current rules: {fault.message}"

    def warnings(self) -> tuple[str, ...]:
        """Try a failed write again, and return why it still fails."""
        if self._trouble and not self._writing.locked():
            self.write(durable=False)  # This is the event loop, and each start writes the file again.
        return (self._trouble,) if self._trouble else ()
