"""The job of an executor: the commands of one task with their sandboxes and limits.

An executor does not import this module, because loading :mod:`dataclasses` takes longer than starting a command. It
gets the same fields as objects of :class:`node.tasks.executor.received_job.Received`.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import dataclass, field, fields, is_dataclass
from pathlib import Path
from typing import Any

EGRESS_PORT = 907
"""Port of the egress proxy on the sandbox's loopback. It is below 1024, where test servers of a task do not listen."""


@dataclass(frozen=True, slots=True)
class EgressRoute:
    """Network access of a sandbox: an HTTP proxy on its loopback (see ``egress_proxy``).

    Attributes:
        allowed: Non-public hosts that the proxy may connect to: ``HOST`` or ``HOST:PORT``.
        closed_ports: Ports that the proxy never connects to, whatever the address.
        port: Port of the proxy on the sandbox's loopback.
        credentials: Service that the task uses with a key of this machine, from
            ``credential_proxy.encode_credentials``; or empty.
        forwarded: Ports of this machine's loopback that are also on the sandbox's, since programs use no proxy for
            ``localhost``.
        upstream: Proxy variables of this machine, which may hold a password.
        domains: The only public domains that it connects to; empty for all.
        denied: Hosts that it never connects to.
    """

    allowed: tuple[str, ...] = ()
    closed_ports: tuple[int, ...] = ()
    port: int = EGRESS_PORT
    credentials: bytes = field(default=b"", repr=False)
    forwarded: tuple[int, ...] = ()
    upstream: Mapping[str, str] = field(default_factory=dict, repr=False)
    domains: tuple[str, ...] = ()
    denied: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class SandboxLaunch:
    """Everything that ``bwrap`` needs to start a command in its sandbox.

    Attributes:
        program: Path of ``bwrap``.
        arguments: Arguments that ``bwrap`` reads from a descriptor.
        seccomp: Filter of system calls, read from another descriptor. Empty for ``sandbox-exec``, which takes its
            arguments on the command line and becomes the command.
        roots: Files and folders that have the same path and content inside and outside; commands are looked up there.
        moved: Files and folders with another path inside: pairs of the inner and the outer path.
        env: Environment inside.
        egress: Network access through a proxy, or None.
        without_links: Sources of mounts to which no link may lead.
    """

    program: str
    arguments: tuple[bytes, ...]
    seccomp: bytes
    roots: tuple[str, ...]
    env: Mapping[str, str]
    egress: EgressRoute | None = None
    moved: tuple[tuple[str, str], ...] = ()
    without_links: tuple[str, ...] = ()


@dataclass(frozen=True, slots=True)
class JobStep:
    """A further command of a task, run before or after the main one.

    Attributes:
        sandbox: Its sandbox; None runs the command without one.
    """

    argv: tuple[bytes, ...]
    env: Mapping[str, str]
    cwd: Path
    sandbox: SandboxLaunch | None = None
    stdin: bytes = b""


@dataclass(frozen=True, slots=True)
class JobSpec:
    """One command with everything its executor needs.

    Attributes:
        sandbox: Its sandbox; None runs the command without one.
        limits: Kernel limits of each process, by name.
        memory_bytes_max: Memory of all its processes together; 0 for no limit.
        processes_max: Processes and threads; 0 for no limit.
        disk_bytes_max: Size of everything the task writes; 0 for no limit.
        short_disk_bytes: If not 0, that limit holds only while the disk has less than this free.
        stdin: Input of the command, at most 60 KiB and without NUL.
        takes_input: The command gets its input from the requester while it runs.
        before: Step that runs first, with its output in the same log; if it fails, the command does not run.
        after: Step that runs when the command has ended or was ended; its standard output becomes the file ``result``.
            Its sandbox may be made as soon as the command starts.
        after_s: Time limit of the step ``after``.
        masked: Values to mask in the output.
        in_pane: The executor's standard output is a terminal, which the command and ``before`` get in place of pipes.
        tty_size: Columns and rows of a terminal that the executor makes for the command, or None; ``takes_input`` is
            then false.
        notice: Lines with which its standard error begins.
        caller_lease_s: Time for which a full log waits for a sign of the task's caller.
    """

    argv: tuple[bytes, ...]
    env: dict[str, str]
    cwd: Path
    timeout_s: float
    term_s: float
    grace_s: float
    output_bytes_max: int
    sandbox: SandboxLaunch | None = None
    limits: Mapping[str, int] = field(default_factory=dict)
    memory_bytes_max: int = 0
    processes_max: int = 0
    disk_bytes_max: int = 0
    short_disk_bytes: int = 0
    stdin: bytes = b""
    takes_input: bool = False
    before: JobStep | None = None
    after: JobStep | None = None
    after_s: float = 0.0
    masked: tuple[bytes, ...] = ()
    in_pane: bool = False
    tty_size: tuple[int, int] | None = None
    notice: bytes = b""
    caller_lease_s: float = 0.0


def packed(value: object) -> Any:
    """Convert a job to types that :mod:`marshal` can write: a dataclass becomes a list with a dictionary of
    its fields.
    """
    if is_dataclass(value):
        return [{one.name: packed(getattr(value, one.name)) for one in fields(value)}]
    if isinstance(value, Mapping):
        return dict(value)
    return os.fspath(value) if isinstance(value, Path) else value
