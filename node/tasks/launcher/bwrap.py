"""Builds the sandbox of a task: the files of this machine that it can see, as arguments for ``bwrap``.

A task sees the system's programs, read-only; a few files in ``/etc`` that programs need; and its own folders, at the
same paths as outside. It sees no home, no ``/run``, no socket of this machine and no process except its own. It can
write only to its own folder and to small memory file systems that end with it (docs/internals/threats.md, "Sandbox").

``bwrap`` reads its arguments from a descriptor and has an empty environment itself. So no value appears on a command
line, and no variable of a task reaches a program outside its sandbox.
"""

from __future__ import annotations

import os
from collections.abc import Callable, Collection, Iterable, Mapping
from dataclasses import dataclass, field

from node.base.config.sandbox_paths import is_below
from node.tasks.executor.job import EgressRoute, SandboxLaunch
from node.tasks.launcher.mounts import Bind, without_needless_links
from node.tasks.launcher.system_links import SYSTEM_FILES, linked_binds

NETWORK_OFF, NETWORK_ON, NETWORK_HOST = "off", "on", "host"
_PROXIED = (
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "YARN_HTTP_PROXY",
    "YARN_HTTPS_PROXY",
)
_DIRECT = "localhost,127.0.0.1,::1"

SYSTEM_FOLDERS = ("/usr", "/bin", "/sbin", "/lib", "/lib32", "/lib64", "/libx32", "/nix/store")
NETWORK_FILES = ("/etc/resolv.conf",)
SHARED_FOLDERS = (("tmp", "/tmp"), ("tmp", "/var/tmp"), ("run", "/run"), ("shm", "/dev/shm"))


@dataclass(frozen=True, slots=True)
class Sandbox:
    """The sandbox that this machine can make, as found by the probe.

    Attributes:
        program: Path of ``bwrap``, on macOS of ``sandbox-exec``; empty if no sandbox can be made.
        seccomp: Filter of system calls.
        options: Options that this version of ``bwrap`` supports beyond the oldest usable one.
        links: System folders that are links here, each with its target: a link is faster to make than a mount.
        reason: Explanation for users why there is no sandbox, or what limits it; else empty.
        mend: Instruction for users how to fix that.
        is_blocked: ``bwrap`` is installed but cannot make a sandbox, so that its user may believe tasks to be isolated.
    """

    program: str = ""
    seccomp: bytes = b""
    options: tuple[str, ...] = ()
    links: tuple[tuple[str, str], ...] = ()
    reason: str = ""
    mend: str = ""
    is_blocked: bool = False

    @property
    def works(self) -> bool:
        """True if a sandbox can be made."""
        return bool(self.program)

    @property
    def is_seatbelt(self) -> bool:
        """True for the sandbox of macOS."""
        return self.program.endswith("/sandbox-exec")

    def is_used(self, setting: str) -> bool:
        """Return whether tasks run in it, by ``tasks.sandbox``; that of macOS refuses some tasks, so ``auto`` does not
        choose it.
        """
        return self.works and (setting == "require" if self.is_seatbelt else setting != "off")


def sandbox_label(setting: str, network: str, found: Sandbox) -> str:
    """Name the sandbox of a task for users and for approval digests: ``none``, or the program and the network inside.

    Args:
        setting: Setting ``tasks.sandbox``.
        network: Setting ``tasks.network``.
        found: The sandbox that this machine can make.
    """
    return (
        f"{'sandbox-exec' if found.is_seatbelt else 'bwrap'}, network {network}" if found.is_used(setting) else "none"
    )


@dataclass(frozen=True, slots=True)
class SandboxSpec:
    """Everything that the processes of one command can reach.

    Attributes:
        binds: Files and folders mounted in addition to the system.
        env: The whole environment inside.
        cwd: Folder in which the command starts, as seen inside.
        network: ``off`` (only its own loopback), ``on`` (also a proxy to public addresses) or ``host`` (this machine's
            network, with all its listening ports).
        egress: Exceptions of the proxy: non-public hosts to allow and ports to block.
        zone_file: File of its time zone; empty for this machine's.
    """

    binds: tuple[Bind, ...]
    env: Mapping[str, str]
    cwd: str
    network: str = NETWORK_OFF
    egress: EgressRoute = field(default_factory=EgressRoute)
    zone_file: str = ""


def task_binds(folder: str, *, names: Iterable[str] = ("tree", "repo", "home", "tmp")) -> tuple[Bind, ...]:
    """List the mounts for a task's own folders: its work tree, its temporary repository, its home and its folder for
    temporary files.

    The log, the exit status and the lock beside them belong to the executor and stay hidden. All these folders are on
    disk, not in memory, so their size counts for the disk limit.

    Args:
        folder: The task's folder, absolute.
        names: Names of folders below it; missing ones are skipped.

    Returns:
        The mounts, writable; ``tmp`` is also mounted as ``/tmp`` and ``/var/tmp``, ``run`` as ``/run``, and ``shm`` as
        ``/dev/shm``.
    """
    own = tuple(Bind(f"{folder}/{name}", writable=True, optional=True) for name in names)
    return (*(Bind(f"{folder}/{name}", inside, writable=True) for name, inside in SHARED_FOLDERS), *own)


def read_binds(paths: Iterable[str]) -> tuple[Bind, ...]:
    """List read-only mounts for further files and folders of this machine; missing ones are skipped."""
    return tuple(Bind(path, optional=True) for path in paths)


def is_system(path: str) -> bool:
    """Check whether a path lies in the system's folders, which every sandbox shows."""
    return any(is_below(path, folder) for folder in SYSTEM_FOLDERS)


def inside_path(path: str, roots: Iterable[str], exists: Callable[[str], bool], partial: Collection[str] = ()) -> str:
    """Filter PATH for the entries that exist in the sandbox.

    Args:
        path: Folders separated by colons.
        roots: Files and folders visible in the sandbox.
        exists: Checks whether a folder exists.
        partial: Folders of which only some files are visible.

    Returns:
        The entries that are absolute, visible and existing, without duplicates.
    """
    seen = tuple(roots)
    # Nix's profiles are links into its store, and lie in folders that no task sees.
    entries = (
        real if "/nix/store" in seen and is_below(real := os.path.realpath(entry), "/nix/store") else entry
        for entry in path.split(":")
        if entry.startswith("/")
    )
    starts = tuple(f"{root.rstrip('/')}/" for root in seen)
    kept = [entry for entry in entries if entry in partial or f"{os.path.normpath(entry)}/".startswith(starts)]
    return ":".join(dict.fromkeys(entry for entry in kept if exists(entry)))


def roots_of(binds: Iterable[Bind]) -> tuple[str, ...]:
    """List the files and folders that have the same path inside and outside."""
    return (*SYSTEM_FOLDERS, *SYSTEM_FILES, *(bind.source for bind in binds if bind.target == bind.source))


def proxy_variables(port: int) -> dict[str, str]:
    """Return the variables that send programs to the egress proxy."""
    return {
        **dict.fromkeys(_PROXIED, f"http://127.0.0.1:{port}"),
        "NO_PROXY": _DIRECT,
        "no_proxy": _DIRECT,
        "NODE_USE_ENV_PROXY": "1",
    }


def build_launch(sandbox: Sandbox, spec: SandboxSpec) -> SandboxLaunch:
    """Build the ``bwrap`` call that runs a command in a sandbox.

    Args:
        sandbox: A working sandbox.
        spec: Everything that the command can reach.

    Returns:
        The call; the command and its arguments follow after ``--`` on the command line.
    """
    words = [*_NAMESPACES, *sandbox.options]
    env = dict(spec.env)
    if spec.network != NETWORK_HOST:
        words.append("--unshare-net")
    if spec.network == NETWORK_ON:
        env |= proxy_variables(spec.egress.port)
    words += _system(spec.network, dict(sandbox.links), spec.zone_file)
    binds = without_needless_links((*linked_binds(), *spec.binds), (*SYSTEM_FOLDERS, *SYSTEM_FILES))
    for bind in sorted(binds, key=lambda bind: (bind.target.split("/"), bind.is_in_tree, bind.writable)):
        kind = ("" if bind.writable else "ro-") + "bind" + ("-try" if bind.optional else "")
        if bind.is_device:
            kind = "dev-bind-try"
        words += ["--symlink", bind.link, bind.target] if bind.link else [f"--{kind}", bind.source, bind.target]
    words += ["--remount-ro", "/dev", "--remount-ro", "/", "--chdir", spec.cwd]
    for name, value in env.items():
        words += ["--setenv", name, value]
    egress = spec.egress if spec.network == NETWORK_ON else None
    # The executor takes the first match, so a mount stands before one around it.
    moved = tuple(
        sorted(((bind.target, bind.source) for bind in spec.binds if bind.target != bind.source), reverse=True)
    )
    in_tree = tuple({bind.source: None for bind in spec.binds if bind.is_in_tree})
    arguments = tuple(map(os.fsencode, words))
    return SandboxLaunch(sandbox.program, arguments, sandbox.seccomp, roots_of(spec.binds), env, egress, moved, in_tree)


_NAMESPACES = (
    "--unshare-user",
    "--unshare-pid",
    "--unshare-ipc",
    "--unshare-uts",
    "--unshare-cgroup-try",
    "--die-with-parent",
    "--new-session",
    "--cap-drop",
    "ALL",
)


def _system(network: str, links: dict[str, str], zone_file: str) -> list[str]:
    """Mount the system read-only, with the sandbox's own devices and processes."""
    words: list[str] = []
    if zone_file:
        links["/etc/localtime"] = zone_file
    for path in (*SYSTEM_FOLDERS, *SYSTEM_FILES, *(NETWORK_FILES if network == NETWORK_HOST else ())):
        if zone_file and path == "/etc/timezone":  # Java would prefer it.
            continue
        words += ["--symlink", links[path], path] if path in links else ["--ro-bind-try", path, path]
    # /proc must be read-only: there the kernel lets uid 0 change its settings without a capability. Some of them name
    # programs that it runs outside of every sandbox, and one line can remove a whole disk.
    return [*words, "--proc", "/proc", "--remount-ro", "/proc", "--dev", "/dev"]
