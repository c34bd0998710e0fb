"""Whole nodes on hosts of the lab: a home on each, and its command line."""

from __future__ import annotations

import json
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path

from tests.fakes.screens import Screen, choose, digits_of
from tests.lan.lab import Lab
from tests.queue.time_out import TimedOut

NEAR_S = 45.0
"""Two rounds of announcements at the longest pause, and a dial."""


class Machine:
    """A host of the lab with a home, and the command line there."""

    def __init__(self, lab: Lab, host: str, homes: Path) -> None:
        self.name = host
        self._lab = lab
        self._home = homes / host
        self._home.mkdir()

    def words(self, *words: str) -> list[str]:
        """The words that run ``hivemesh`` here."""
        surroundings = ["env", "-u", "HIVEMESH_HOME", f"HOME={self._home}", f"XDG_RUNTIME_DIR={self._home}"]
        return [*surroundings, sys.executable, "-m", "node.cli.entry", "--home", str(self._home / "node"), *words]

    def command(
        self, *words: str, timeout_s: float = 60, typed: str = "", folder: Path | None = None
    ) -> tuple[int, str, str]:
        """Run ``hivemesh`` here; returns exit code, stdout and stderr."""
        command = self._lab.command(self.name, *self.words(*words))
        environment = self._lab.environment()
        done = subprocess.run(
            command,
            input=typed,
            cwd=folder,
            env=environment,
            capture_output=True,
            text=True,
            timeout=timeout_s,
            check=False,
        )
        return done.returncode, done.stdout, done.stderr

    def screen(self) -> Screen:
        """Begin ``pair`` here."""
        return Screen(self._lab.command(self.name, *self.words("--json", "machine", "pair")), self._lab.environment())

    def ask(self, *words: str, timeout_s: float = 60, typed: str = ""):
        """Run a command with ``--json``, which must succeed, and read its answer."""
        code, out, err = self.command("--json", *words, timeout_s=timeout_s, typed=typed)
        assert code == 0, f"{self.name}: {' '.join(words)}: exit {code}\n{out}\n{err}"
        return json.loads(out)

    def up(self) -> None:
        """Start the node in the background."""
        self.ask("up", "-d", "--name", self.name, "--api", "off")

    def peer(self, name: str) -> dict:
        """What this machine says of another one."""
        return next((peer for peer in self.ask("machine", "list") if peer["name"] == name), {})


def until(what: str, condition: Callable[[], bool], time_s: float = NEAR_S) -> None:
    """Wait for something that happens in other processes."""
    until = time.monotonic() + time_s
    while not condition():
        if time.monotonic() >= until:
            raise TimedOut(f"not within {time_s:.0f} s: {what}")
        time.sleep(0.25)


def linked(one: Machine, other: Machine) -> bool:
    peer = one.peer(other.name)
    return peer.get("state") == "live" and peer.get("link") == "direct"


def pair(issuer: Machine, joiner: Machine) -> None:
    """Start both and pair them."""
    issuer.up()
    join(issuer, joiner)


def join(issuer: Machine, joiner: Machine) -> None:
    """Start a machine and let it join by an invite without addresses: only multicast can lead from one to the other."""
    invite = issuer.ask("invite", "--trust", "--no-addresses")
    assert "10.99.0." not in invite["link"]
    joiner.up()
    joined = joiner.ask("join", invite["link"], timeout_s=NEAR_S + 30)
    assert joined["via"] == issuer.name
    until("both sides show the link", lambda: linked(issuer, joiner) and linked(joiner, issuer))


def pair_by_digits(one: Machine, other: Machine) -> None:
    """Pair two running machines as their users would, and wait for the link."""
    with one.screen() as here, other.screen() as there:
        choose(here, other.name)
        choose(there, one.name)
        shown = digits_of(here, there)
        here.say(shown[1])
        there.say(shown[0])
        assert [screen.end()[0] for screen in (here, there)] == [0, 0], (here.seen, there.seen)
    until("they are linked", lambda: linked(one, other) and linked(other, one))
