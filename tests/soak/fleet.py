"""The machines of a soak: real nodes of one person, each behind a proxy."""

from __future__ import annotations

import shutil
from collections.abc import Iterator
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from pathlib import Path

from tests.process.nodes import Network, Node, repository, until
from tests.process.prompts import name_answerers
from tests.process.terminals import power_off
from tests.soak.proxy import Proxy
from tests.support.fakes.ports import free_port

PATIENCE_S = 300.0
"""Deadline for what takes a moment; the machine may be very busy."""
_SETTINGS = '[tasks]\nsandbox = "{sandbox}"\n[terminals]\nallow = "mine"\n'


@dataclass(frozen=True, slots=True)
class Machine:
    """A node with its proxy and its repository."""

    node: Node
    proxy: Proxy
    project: Path

    @property
    def pid(self) -> int:
        assert self.node.process is not None
        return self.node.process.pid


def wait_linked(machines: list[Machine]) -> None:
    """Wait until every machine has a direct link to every other."""
    nodes = [machine.node for machine in machines]
    for node in nodes:
        until(
            f"{node.name} is linked to all",
            lambda node=node: node.sees(*(other for other in nodes if other is not node)),
            PATIENCE_S,
        )


@contextmanager
def open_fleet(folder: Path, count: int) -> Iterator[list[Machine]]:
    """Start and pair the machines; every second one runs its tasks in the sandbox."""
    network, machines = Network(folder), []
    with ExitStack() as stack:
        try:
            for number in range(count):
                node, port = network.node(f"m{number}"), free_port()
                node.may_fork = False
                node.settings = _SETTINGS.format(sandbox="auto" if number % 2 else "off")
                (node.user / ".claude" / "sessions").mkdir(parents=True)
                (node.user / "claude").symlink_to(str(shutil.which("sh")))
                proxy = stack.enter_context(closing(Proxy(port)))
                node.up(
                    "--runs",
                    "mine",
                    "--api",
                    "127.0.0.1:0",
                    "--advertise",
                    f"127.0.0.1:{proxy.port}",
                    listen=f"127.0.0.1:{port}",
                )
                machines.append(Machine(node, proxy, repository(node)))
                if number:
                    node.ask("join", network.nodes[0].ask("invite", "--trust")["link"])
            wait_linked(machines)
            for node in network.nodes:
                name_answerers(node, *(other for other in network.nodes if other is not node))
            yield machines
        finally:
            network.close()
            for node in network.nodes:
                power_off(node)
