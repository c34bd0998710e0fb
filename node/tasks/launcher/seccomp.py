"""Filter of system calls in a sandbox, as the BPF program that the kernel runs before each call.

Namespaces and dropped capabilities isolate a task. The filter blocks calls that have been used to break out all the
same: new user namespaces, key rings, BPF, io_uring, page faults handled by the task, input into a terminal, and socket
families that do not belong to a network namespace. Calls for which programs have a fallback fail as unknown to the
kernel (ENOSYS) (docs/internals/threats.md, "Sandbox").
"""

from __future__ import annotations

import struct
from dataclasses import dataclass

EPERM, ENOSYS, EAFNOSUPPORT = 1, 38, 97
_ALLOW, _ERRNO = 0x7FFF0000, 0x00050000
_LOAD, _EQUAL, _AT_LEAST, _ANY_BIT, _RETURN = 0x20, 0x15, 0x35, 0x45, 0x06
_NUMBER_AT, _MACHINE_AT, _FIRST_AT, _SECOND_AT = 0, 4, 16, 24
_X32 = 0x4000_0000
_NEW_USER = 0x1000_0000
_TERMINAL_INPUT = (0x5412, 0x541C)
_FAMILIES = (1, 2, 10, 16)
_CLONE3, _IO_URING = 435, (425, 426, 427)


@dataclass(frozen=True, slots=True)
class _Numbers:
    """System call numbers of one processor architecture.

    Attributes:
        machine: The kernel's number for the architecture.
        unknown: Calls that fail with ENOSYS.
    """

    machine: int
    clone: int
    unshare: int
    ioctl: int
    socket: int
    unknown: tuple[int, ...]


_X86_64 = _Numbers(0xC000003E, 56, 272, 16, 41, (103, 248, 249, 250, 298, 321, 323))
_ARM_64 = _Numbers(0xC00000B7, 220, 97, 29, 198, (116, 217, 218, 219, 241, 280, 282))
_RISC_V = _Numbers(0xC00000F3, 220, 97, 29, 198, (116, 217, 218, 219, 241, 280, 282))
_KNOWN = {"x86_64": _X86_64, "aarch64": _ARM_64, "riscv64": _RISC_V}
"""System call numbers by architecture. ``unknown`` holds syslog, add_key, request_key, keyctl, perf_event_open, bpf and
userfaultfd, in this order.
"""


def seccomp_program(machine: str) -> bytes | None:
    """Build the filter for one processor architecture.

    Args:
        machine: Architecture as the kernel names it: ``x86_64``, ``aarch64`` or ``riscv64``.

    Returns:
        The program in the format of ``bwrap --seccomp``, or None for an unsupported architecture.
    """
    numbers = _KNOWN.get(machine)
    if numbers is None:
        return None
    program = _Program()
    program.load(_MACHINE_AT)
    program.unless_equal(numbers.machine, "unknown")
    program.load(_NUMBER_AT)
    if machine == "x86_64":
        program.test(_AT_LEAST, _X32, "unknown")
    for number in (*numbers.unknown, *_IO_URING, _CLONE3):
        program.test(_EQUAL, number, "unknown")
    for number, label in (
        (numbers.clone, "flags"),
        (numbers.unshare, "flags"),
        (numbers.ioctl, "ioctl"),
        (numbers.socket, "socket"),
    ):
        program.test(_EQUAL, number, label)
    program.end("allowed", _ALLOW)
    program.label("flags", _FIRST_AT)
    program.test(_ANY_BIT, _NEW_USER, "refused")
    program.end("", _ALLOW)
    program.label("ioctl", _SECOND_AT)
    for request in _TERMINAL_INPUT:
        program.test(_EQUAL, request, "refused")
    program.end("", _ALLOW)
    program.label("socket", _FIRST_AT)
    for family in _FAMILIES:
        program.test(_EQUAL, family, "sound")
    program.end("family", _ERRNO | EAFNOSUPPORT)
    program.end("sound", _ALLOW)
    program.end("refused", _ERRNO | EPERM)
    program.end("unknown", _ERRNO | ENOSYS)
    return program.bytes()


class _Program:
    """BPF program with named jump targets; all jumps go forward."""

    def __init__(self) -> None:
        self._lines: list[tuple[int, str, str, int]] = []
        self._labels: dict[str, int] = {}

    def load(self, offset: int) -> None:
        self._lines.append((_LOAD, "", "", offset))

    def label(self, name: str, offset: int) -> None:
        self._labels[name] = len(self._lines)
        self.load(offset)

    def test(self, kind: int, value: int, then: str) -> None:
        self._lines.append((kind, then, "", value))

    def unless_equal(self, value: int, otherwise: str) -> None:
        self._lines.append((_EQUAL, "", otherwise, value))

    def end(self, name: str, verdict: int) -> None:
        self._labels[name] = len(self._lines)
        self._lines.append((_RETURN, "", "", verdict))

    def bytes(self) -> bytes:
        return b"".join(
            struct.pack("<HBBI", kind, self._jump(at, then), self._jump(at, otherwise), value)
            for at, (kind, then, otherwise, value) in enumerate(self._lines)
        )

    def _jump(self, at: int, name: str) -> int:
        return self._labels[name] - at - 1 if name else 0
