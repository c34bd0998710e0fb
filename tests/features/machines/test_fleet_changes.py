"""A machine that joins, leaves, is removed and joins again: no right stands against a no, and ``managed`` applies only
in the fleet for which it was given.
"""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field
from itertools import pairwise, permutations
from pathlib import Path
from random import Random

import pytest

from tests.effort import soak_only
from tests.features.fleet import open_network
from tests.features.machines.test_introductions import rights
from tests.features.machines.test_many_machines import MINE, link_in, typed
from tests.process.nodes import Network, Node, until
from tests.process.settle import settle
from tests.process.terminals import ask


@pytest.fixture
def network(tmp_path: Path) -> Iterator[Network]:
    with open_network(tmp_path) as network:
        yield network


def join(box: Node, admin: Node, *options: str, answer: str | None = None) -> None:
    words = ["join", admin.ask("invite")["link"], "--leave-current", *options]
    if answer is None:
        box.run(*words)
    else:
        typed(box, words, ("c to choose]", answer))
    wait_for_link(box, admin)


def wait_for_link(box: Node, admin: Node) -> None:
    box.run("status", code=None)  # Its node opens the new fleet, which can cut one call off.
    until("they are linked", lambda: is_linked(admin, id_of(box)) and is_linked(box, admin.id))


def id_of(box: Node) -> str:
    return ask(box, "status")["node"]["id"]


def is_linked(node: Node, other: str) -> bool:
    return any(peer["node"] == other and peer["link"] for peer in ask(node, "peers"))


def leave(box: Node) -> None:
    box.run("machine", "leave", "--yes")
    box.run("status", code=None)


def runs_unasked(admin: Node, box: Node, *options: str) -> bool:
    admin.run("machine", "trust", id_of(box), "--receives", "yes", code=None)  # A release lacks the option.
    task = admin.ask("run", id_of(box), "--no-tree", "--detach", *options, "--", "true")["task"]
    [state] = until("it is decided", lambda: {ask(admin, "task", task=task)["state"]} & {"done", "asking"})
    if state == "asking":
        admin.run("task", "cancel", task)
        admin.run("wait", task, code=None)
    return state == "done"


def is_managed(box: Node) -> bool:
    return box.ask("machine", "trust")["settings"]["managed"]


@dataclass
class Life:
    """The steps of one machine between two fleets, beside what follows from the person's answers alone.

    Attributes:
        admin: The admin of its present fleet.
        is_managed: It was made managed for that fleet, or for the next one.
        is_open: It gave runs and terminals to all machines.
        speakers: The admins that it named for its sessions.
        refused: The admins that got a no by name.
    """

    box: Node
    admins: list[Node]
    admin: Node | None = None
    is_managed: bool = False
    is_open: bool = False
    speakers: set[Node] = field(default_factory=set)
    refused: set[Node] = field(default_factory=set)

    def take_step(self, random: Random) -> str:
        steps = ["join", "join --managed", "yes", "no", "set managed"]
        if self.admin is not None:
            steps += ["leave", "remove", "must ask"]
        step = random.choice(steps)
        if step == "set managed":
            self.box.run("config", "set", "managed", "on")
            self.is_managed = True
        elif step == "must ask":
            self.box.run("machine", "trust", self.admin.id, "--must-ask", "yes", "--sessions", "no")
            self.refused.add(self.admin)
            self.speakers.discard(self.admin)
        elif step == "leave":
            leave(self.box)
            self.admin, self.is_managed = None, False
        elif step == "remove":
            self.admin.run("machine", "remove", id_of(self.box), "--yes")
            until("it knows", lambda: "expelled" in " ".join(ask(self.box, "status")["warnings"]))
            until("it is no longer managed", lambda: not is_managed(self.box))
            self.is_managed = False
            self._join(random.choice(self.admins), "join")
        else:
            self._join(random.choice([admin for admin in self.admins if admin is not self.admin]), step)
        return step

    def _join(self, admin: Node, step: str) -> None:
        if self.admin is not None:
            self.is_managed = False
        self.admin = admin
        if step == "yes":
            join(self.box, admin, answer="y\n")
            self.is_open = True
            self.speakers.add(admin)
        elif step == "no":
            join(self.box, admin, answer="\n")
            self.is_managed = self.is_open = False
            self.speakers.discard(admin)
        else:
            join(self.box, admin, *step.split()[1:])
            self.is_managed |= step == "join --managed"

    def check(self) -> None:
        assert is_managed(self.box) == self.is_managed
        if self.admin is None:
            return
        has_all = self.is_managed and self.admin not in self.refused
        has_shell = has_all or (self.is_open and self.admin not in self.refused)
        assert runs_unasked(self.admin, self.box) == has_shell
        assert runs_unasked(self.admin, self.box, "--as-me") == has_shell
        [row] = self.box.ask("machine", "trust", self.admin.id)["machines"]
        assert (row["updates"] == "yes") == has_all
        assert row["sessions"] == "no" or has_all or self.admin in self.speakers
        # The admins give runs and terminals to all their machines, and nobody has answered their question about it.
        assert not runs_unasked(self.box, self.admin)


# The first seed says no to a fleet while it is managed, and then joins the other one as managed.
@pytest.mark.parametrize(("seed", "steps"), [(2358, 3), *soak_only(*((seed, 40) for seed in range(3, 9)))])
def test_a_seeded_life_between_two_fleets(network: Network, seed: int, steps: int) -> None:
    life = Life(network.node("box").up(), [network.node(name).up() for name in ("ana", "ben")])
    for admin in life.admins:
        admin.run("machine", "trust", "--runs", "mine", "--terminals", "mine")
    random = Random(seed)
    for _ in range(steps):
        print(life.take_step(random))
        life.check()


@pytest.mark.parametrize(("seed", "machines"), [(3, 1), *soak_only(*((seed, 5) for seed in range(4, 9)))])
def test_no_undecided_machine_runs_anything_unasked(network: Network, seed: int, machines: int) -> None:
    """Each machine allows all to the person's machines, and joins after a yes, a no, an Enter or no question."""
    answers = ["\n", "y\n", "n\n", "--trust", ""][:machines]
    Random(seed).shuffle(answers)
    admin, *joiners = (network.node(f"m{number}").up() for number in range(len(answers) + 1))
    for node in (admin, *joiners):
        node.run("machine", "trust", "--runs", "mine", "--terminals", "mine", "--updates", "mine")
    trusted = {admin}
    for node, answer in zip(joiners, answers, strict=True):
        if answer.endswith("\n"):
            link = link_in(typed(admin, ["invite"], MINE, ("c to choose]", answer)))
        else:
            link = admin.ask("invite", *answer.split())["link"]
        node.run("join", link)
        wait_for_link(node, admin)
        if answer in ("--trust", "y\n"):
            trusted.add(node)
    for host, guest in permutations((admin, *joiners), 2):
        until("they are linked", lambda host=host, guest=guest: is_linked(guest, id_of(host)))
    settle([admin, *joiners])
    for guest, neighbour in pairwise((admin, *joiners, admin)):
        for host in {admin, neighbour} - {guest}:
            assert runs_unasked(guest, host) == (guest in trusted), f"{guest.name} on {host.name}"
    for host, guest in permutations((admin, *joiners), 2):
        found = rights(host, guest)
        assert found[0] == "yes" if guest in trusted else "yes" not in found, f"{guest.name} on {host.name}"
