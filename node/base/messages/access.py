"""Part of a task's description that says how much of the worker the task may use."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Annotated

from mesh.base.codec import Count, Range, added_later

REACHED_PORTS_MAX = 16
"""``--reach`` options of one task; more are a usage error."""

Ports = Annotated[tuple[Annotated[int, Range(1, 65_535)], ...], Count(REACHED_PORTS_MAX)]


@dataclass(frozen=True, slots=True)
class Access:
    """Access of a task to its worker, beyond or below what the worker's settings give.

    Attributes:
        as_me: It runs as over ssh: without a sandbox, in the real home, with the login shell's variables.
        isolated: It runs in a sandbox or not at all.
        gpu: Its sandbox shows the GPU.
        ports: Ports of the worker's loopback that its sandbox has too.
        optional_ports: Ports from a clone's stored answer. The task runs without those that it cannot have at once.
        auto: Its agent runs commands without prompts, and has its permissions and the project's hooks and servers.
        optional_auto: The same from a clone's stored answer. Without a sandbox the task runs without it.
        offline: Its sandbox reaches only its model and the package sources, whatever else it has.
    """

    as_me: bool = False
    isolated: bool = False
    gpu: bool = False
    ports: Ports = ()
    optional_ports: Ports = ()
    auto: bool = False
    optional_auto: bool = False
    offline: bool = added_later(False)

    @property
    def wants_auto(self) -> bool:
        """True if ``--auto`` is given or stored."""
        return self.auto or self.optional_auto

    @property
    def shell_option(self) -> str:
        """The option for which the task needs the right to open a shell; empty if there is none."""
        if self.as_me:
            return "--as-me"
        if self.gpu:
            return "--gpu"
        return "--reach" if self.ports else ""


DEFAULT_ACCESS = Access()
