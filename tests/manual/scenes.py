"""What the scenes in ``pages/`` are made of. The manual's commands run in them.

A scene covers a page or some of its ``##`` sections. It sets up what the text takes for granted, and says what is
special about a command: its machine, the keys to type, a placeholder's value. The commands that it does not mention are
run too, in their order.
"""

from __future__ import annotations

import fcntl
import re
import struct
import time
import uuid
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

import pytest

from tests.manual.blocks import Command, commands
from tests.manual.machines import Machine
from tests.manual.reader import ENTER, Keys, Reader
from tests.process.nodes import START_S, until
from tests.support.fakes.transcripts import Claude

AGENTS = ("tmux", "bwrap", "claude", "codex")
FIX = "find out why the login test fails, and fix it"


@dataclass
class Scene:
    """A script for some sections of a page; without ``sections``, for those that no other scene has."""

    play: Callable[[Reader], None]
    page: str
    sections: tuple[str, ...]
    needs: tuple[str, ...]
    not_run: dict[str, str]

    def covered(self) -> list[Command]:
        """List the commands of the scene's sections."""
        taken = {section for other in SCENES if other.page == self.page for section in other.sections}
        found = commands(self.page)
        return [one for one in found if (one.section in self.sections if self.sections else one.section not in taken)]

    def commands(self) -> list[Command]:
        """List the commands to run."""
        return [one for one in self.covered() if not any(part in one.text for part in self.not_run)]


SCENES: list[Scene] = []


def scene(page: str, *sections: str, needs: tuple[str, ...] = (), not_run: dict[str, str] | None = None):
    """Register a scene.

    Args:
        page: Its path below docs/, or ``README.md``.
        *sections: Its ``##`` headings.
        needs: Programs.
        not_run: For a part of each command that cannot run in a test, the reason.
    """

    def register(play: Callable[[Reader], None]):
        SCENES.append(Scene(play, page, sections, needs, not_run or {}))
        return play

    return register


def alone(read: Reader) -> Machine:
    """Start the laptop's node."""
    read.machines["laptop"].sh("hivemesh up -d")
    return read.machines["laptop"]


def fleet(read: Reader) -> tuple[Machine, Machine]:
    """Connect Ana's machines, which allow each other everything."""
    laptop, mini = alone(read), read.machines["mini"]
    mini.join(laptop)
    for one, other in ((laptop, mini), (mini, laptop)):
        for key, value in {"runs": "mine", "terminals.allow": "mine", "sessions.answer_from": other.name}.items():
            one.ask("config.set", key=key, value=value)
    return laptop, mini


def paste(printed: str) -> Keys:
    """Paste the invite that a command has printed."""
    return [("paste the invite", found(r"hmi_\S+", printed) + ENTER)]


def found(pattern: str, printed: str) -> str:
    """Copy a value from a command's output."""
    match = re.search(pattern, printed)
    assert match, f"{pattern} is not in:\n{printed}"
    return match[match.lastindex or 0]


def root_words(printed: str) -> list[str]:
    """Copy the words of ``machine key root export``."""
    return re.findall(r"\b\d+ ([a-z]+)", printed.partition("type word")[0])


TYPE_BACK: Keys = [
    ("they are then erased: $", ENTER),
    *[(r"type word \d+: $", lambda printed: root_words(printed)[int(found(r"(\d+): $", printed)) - 1] + ENTER)] * 2,
]


def break_login(laptop: Machine, mini: Machine) -> None:
    """Make the login test fail on the laptop, and let the model on mini know the fix."""
    laptop.sh("sed -i 's/now < expires/now > expires/' login.py")
    steps = (
        "DO python3 -m unittest",
        "READ login.py",
        "EDIT login.py now > expires => now < expires",
        "SAY The comparison was the wrong way round.",
    )
    mini.agents.models.scripts[FIX] = "\n".join(steps)


def transcript(machine: Machine, title: str) -> Claude:
    """Begin the transcript of a session that was active a moment ago."""
    session = Claude(str(uuid.uuid4()), str(machine.shop), at_ms=int(time.time() * 1000) - 120_000)
    session.title(title)
    session.prompt(title)
    return session


def past_session(machine: Machine, session: Claude | None = None) -> str:
    """Write a transcript, and wait until the node lists it; returns its id."""
    session = session or transcript(machine, "Round prices half up")
    session.reply()
    session.write(machine.user / ".claude")
    until(
        "the session is listed",
        lambda: any(row["session"] == session.session for row in machine.ask("fleet", all=True)),
    )
    return session.session


def ask_to_deploy(machine: Machine) -> Path:
    """Start Claude Code as a user does, and wait for its prompt in the inbox; returns the file that a yes creates."""
    (machine.shop / "Makefile").write_text("deploy:\n\ttouch ../deployed\n")
    machine.agents.models.scripts["deploy the shop"] = "DO make deploy"
    machine.sh("git add Makefile; git commit -qm Deploy; tmux -S ~/tmux new-session -d claude 'deploy the shop'")
    wait_session(machine, "needs_you")
    wait_prompt(machine)
    return machine.shop.parent / "deployed"


def wait_prompt(machine: Machine) -> None:
    """Wait until a machine's inbox has a prompt that can be answered."""
    until("the prompt is in the inbox", lambda: any(item["mode"] == "dialog" for item in machine.ask("inbox")))


def wait_session(machine: Machine, status: str) -> str:
    """Wait until a session of a machine has had a reply and has a status; returns its id."""

    def rows() -> list[dict]:
        return [
            row
            for row in machine.ask("fleet")
            if row["status"] == status and row["name"] == machine.name and row["tokens"]["output"]
        ]

    try:
        return until(f"the session is {status}", rows, START_S)[0]["session"]
    except AssertionError as missing:
        raise AssertionError(f"{missing}\n{machine.sh('hivemesh fleet')}") from None


def vpn(machine: Machine) -> None:
    """Give a machine the interface of a VPN."""
    if not Path("/dev/net/tun").exists():
        pytest.skip("a tunnel needs /dev/net/tun")
    with machine.network():
        tun = machine.stack.enter_context(open("/dev/net/tun", "rb", buffering=0))  # noqa: SIM115 - the stack closes it
        fcntl.ioctl(tun, 0x400454CA, struct.pack("16sH22x", b"tun0", 0x1001))  # TUNSETIFF, with IFF_TUN | IFF_NO_PI
    machine.sh("ip addr add 100.64.0.1/24 dev tun0; ip link set tun0 up")


def export(read: Reader, name: str, **variables: str) -> None:
    """Set variables in a machine's shell."""
    read.shell(name).begin(" ".join(f"{key}='{value}'" for key, value in variables.items()))
    read.shell(name).finish()
