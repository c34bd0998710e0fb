"""A reader of the manual, who types a page's commands into shells on terminals and compares what they print."""

from __future__ import annotations

import fcntl
import os
import re
import select
import struct
import subprocess
import termios
import time
from collections.abc import Callable, Sequence

from tests.manual.blocks import Command, compare
from tests.manual.machines import Machine, Machines
from tests.process.nodes import NEAR_S, START_S

ENTER, CTRL_C, DETACH = "\r", "\x03", "\x02d"
_END = re.compile(r"\x1e(\d+)\x1e")
"""The shell's prompt, with the exit code of the last command."""
_QUESTION = re.compile(
    r"(\[Y/n\]|\[y/(?:m/p/)?N[^]]*\]|\[y/n[^]]*\]) $"
    r"|(?:Whose machine is|Pause agents after how many|Optional: a role for the) [^\n]* $"
)
_ESCAPES = re.compile(
    r"(?m)^[^\n\x1e]*\r\x1b\[2?K|\x1b(\[[0-?]*[ -/]*[@-~]|\][^\x07\x1b]*(\x07|\x1b\\)|[()].|[=>78])|\r"
)
"""Status lines that were erased, and control sequences."""
_LOOKS = re.compile(
    r"hivemesh ((status|show|logs|diff|\w+ (list|show)|terminal screen|fleet holds|rule (test|log)|share audit)\b"
    r"|(fleet|inbox|spend|machine|session|task|job|terminal|lesson|mail|claim)\s*($|[-#|]))"
)
"""Commands that only look. A reader is slower than the nodes, so these are repeated until they show what the page does.
"""

Keys = Sequence[tuple[str, str | Callable[[str], str]]]
"""Keys to type, each after a regular expression has appeared; a function gets all output so far."""


class Shell:
    """An interactive bash on a terminal, in a machine's shop."""

    def __init__(self, machine: Machine) -> None:
        self._machine, self._bytes = machine, b""
        self._terminal, inner = os.openpty()
        fcntl.ioctl(inner, termios.TIOCSWINSZ, struct.pack("4H", 50, 130, 0, 0))
        words = [
            *machine.prefix,
            "setsid",
            "--ctty",
            "env",
            "PS1=\x1e$?\x1e",
            "PS2=",
            "HISTFILE=",
            "bash",
            "--norc",
            "--noediting",
            "+H",
            "-i",
        ]
        self._process = subprocess.Popen(
            words, env=machine.environ, cwd=machine.shop, stdin=inner, stdout=inner, stderr=inner
        )
        os.close(inner)
        machine.stack.callback(self._close)
        self.finish()

    def _close(self) -> None:
        self._process.kill()
        self._process.wait()
        os.close(self._terminal)

    @property
    def printed(self) -> str:
        """The text on the terminal since the last command began, as on a machine with its users in /home."""
        return re.sub(
            rf"{re.escape(str(self._machine.user.parents[1]))}/\w+",
            "/home",
            _ESCAPES.sub("", self._bytes.decode(errors="replace")),
        )

    def begin(self, text: str) -> None:
        """Type a command."""
        self._bytes = b""
        self.type(text + ENTER)
        self._read(lambda: self._bytes.count(b"\n") > text.count("\n"), "the echo")
        self._bytes = self._bytes.split(b"\n", text.count("\n") + 1)[-1]

    def type(self, keys: str) -> None:
        """Press keys."""
        os.write(self._terminal, keys.encode())

    def wait(self, pattern: str) -> re.Match[str]:
        """Wait for a regular expression."""
        return self._read(lambda: re.search(pattern, self.printed), repr(pattern))

    def has_ended(self) -> bool:
        """Wait a moment for output, and tell whether the prompt is back."""
        wait_s = 0.3
        while select.select([self._terminal], [], [], wait_s)[0]:
            wait_s = 0.01
            self._bytes += os.read(self._terminal, 65536)
        return bool(_END.search(self.printed))

    def finish(self, keys: Keys = ()) -> int:
        """Type keys, answer other questions with yes or their default, and wait for the prompt; returns the
        exit code.
        """
        left, seen = list(keys), 0
        while True:
            wanted = [re.compile(pattern) for pattern, _ in left[:1]] + [_END, _QUESTION]
            match = self._read(
                lambda: next(filter(None, (one.search(self.printed, seen) for one in wanted)), None),
                "the command's end",
            )
            if match.re is _END:
                return int(match[1])
            seen, reply = match.end(), ("y" if match[1] else "") + ENTER if match.re is _QUESTION else left.pop(0)[1]
            self.type(reply if isinstance(reply, str) else reply(self.printed))

    def _read(self, done: Callable[[], object], what: str):
        end_s = time.monotonic() + START_S
        while not (found := done()):
            assert select.select([self._terminal], [], [], max(0, end_s - time.monotonic()))[0], (
                f"waited in vain for {what}:\n{self.printed[-3000:]}"
            )
            self._bytes += os.read(self._terminal, 65536)
            assert time.monotonic() < end_s, f"waited in vain for {what}:\n{self.printed[-3000:]}"
        return found


class Reader:
    """Runs the commands of a scene, each once.

    Attributes:
        at: Machine of commands whose prompt names none.
        people: Machine of each person that a prompt can name.
        values: Words to replace in commands. Ids in a page's output are added, and may be shortened in its commands.
    """

    def __init__(self, machines: Machines, commands: list[Command]) -> None:
        self.machines, self.left = machines, list(commands)
        self.at, self.people = "laptop", {"ana": "laptop", "ben": "tower", "partner": "tower"}
        self.values: dict[str, str] = {}
        self._shells: dict[str, Shell] = {}

    def shell(self, name: str) -> Shell:
        """Return the terminal on a machine."""
        if name not in self._shells:
            self._shells[name] = Shell(self.machines[name])
        return self._shells[name]

    def to(self, part: str) -> None:
        """Run the commands before the next one that contains ``part``."""
        for command in self.left[: self.left.index(self._find(part))]:
            self._start(command)()

    def run(self, part: str, **how) -> str:
        """Run the commands up to the next one that contains ``part``, and that one as :meth:`begin` describes."""
        self.to(part)
        return self.only(part, **how)

    def only(self, part: str, **how) -> str:
        """Run the next command that contains ``part``, out of turn."""
        return self.begin(part, **how)()

    def begin(self, part: str, **how) -> Callable[[], str]:
        """Type the next command that contains ``part``; returns a function that waits for its end and gives its output.

        Args:
            part: Any part of the command.
            **how: ``on``: its machine. ``keys``: what to type. ``code``: its exit code. ``example``: the output on the
                page is from a larger fleet or project than the scene has, and is not compared. ``repeat``: it only
                looks, and is repeated until it shows what the page does.
        """
        return self._start(self._find(part), **how)

    def rest(self) -> None:
        """Run the commands that are left."""
        while self.left:
            self._start(self.left[0])()

    def _find(self, part: str) -> Command:
        found = next((command for command in self.left if part in command.text), None)
        assert found, f"no command with {part!r} is left"
        return found

    def _value(self, word: re.Match[str]) -> str:
        longer = (
            real
            for shown, real in reversed(self.values.items())
            if len(word[0]) >= 4 and len(shown) >= 8 and shown.startswith(word[0])
        )
        return self.values.get(word[0]) or next(longer, word[0])

    def _start(
        self,
        command: Command,
        *,
        on: str = "",
        keys: Keys = (),
        code: int = 0,
        example: bool = False,
        repeat: bool = False,
    ) -> Callable[[], str]:
        self.left.remove(command)
        name = on or self.people.get(command.prompt, command.prompt) or self.at
        shell, text = self.shell(name), re.sub(r"https://ntfy\S+|[\w-]+", self._value, command.text)
        shell.begin(text)

        def finish() -> str:
            end_s = time.monotonic() + NEAR_S
            while True:
                ended = shell.finish(keys)
                if re.search(r"&\s*(#.*)?$", text):
                    shell.wait(r"(?s)\x1e\d+\x1e.*\n")  # A server's first line.
                    shell._read(lambda: not compare(command.shown, shell.printed)[0], "the output on the page")
                printed = _END.sub("", shell.printed)
                missing, ids = compare(() if example else command.shown, printed)
                if (ended == code and not missing) or not (repeat or _LOOKS.match(text)) or time.monotonic() > end_s:
                    break
                time.sleep(0.5)
                shell.begin(text)
            print(f"{name}$ {text}\n{printed}", end="")
            assert ended == code, f"{command}\nended with {ended}:\n{printed}"
            assert not missing, f"{command}\ndid not print: {missing}\n{printed}"
            self.values |= ids
            return printed

        return finish
