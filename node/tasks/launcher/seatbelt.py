"""The sandbox of a task on macOS: a profile for ``sandbox-exec`` that denies everything it does not name, and its
probe.

A profile can forbid, but it cannot mount and has no network of its own. So a task keeps its real paths, and its proxy
listens on the machine's loopback. A command that needs a mount is refused, never run with less protection. Paths are
parameters of the profile, so that no file name can change its text. Of two rules for an operation the later one counts.
"""

from __future__ import annotations

import os
import socket
import sys
import tempfile
from collections.abc import Iterator, Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import trio

from mesh.base.errors import Refused
from mesh.base.printable import one_line
from node.base.config.sandbox_paths import is_below
from node.base.system.files import opened_folder
from node.base.system.unix_listener import listen_in
from node.tasks.executor.job import EgressRoute, SandboxLaunch
from node.tasks.launcher.bwrap import NETWORK_HOST, NETWORK_ON, Sandbox, SandboxSpec, proxy_variables, task_binds
from node.tasks.launcher.mounts import Bind

PROGRAM = "/usr/bin/sandbox-exec"
"""Never searched in PATH: the system protects this file."""
PACKAGES = tuple(
    f"{prefix}/{name}"
    for prefix in ("/opt/homebrew", "/usr/local")
    for name in (
        "bin",
        "sbin",
        "lib",
        "libexec",
        "include",
        "share",
        "opt",
        "Cellar",
        "Caskroom",
        "Frameworks",
        "etc/openssl@3/cert.pem",
        "etc/ca-certificates",
    )
)
"""Programs of Homebrew and of installers, without their settings and data."""
_SYSTEM = (
    "/bin",
    "/sbin",
    "/usr/bin",
    "/usr/sbin",
    "/usr/lib",
    "/usr/libexec",
    "/usr/share",
    "/System/Library",
    "/System/Cryptexes",
    "/System/Volumes/Preboot/Cryptexes",
    "/Library/Apple",
    "/Library/Developer/CommandLineTools",
    "/Applications/Xcode.app",
    "/Library/Preferences/com.apple.dt.Xcode.plist",
    "/private/etc/bashrc",
    "/private/etc/group",
    "/private/etc/hosts",
    "/private/etc/localtime",
    "/private/etc/passwd",
    "/private/etc/profile",
    "/private/etc/protocols",
    "/private/etc/services",
    "/private/etc/ssl",
    "/private/var/db/dyld",
    "/private/var/db/timezone",
    "/private/var/select",
    *PACKAGES,
)
"""Readable for every task. Not all of ``/System``, which holds the volume with the users' homes."""
_BASE = """(version 1)
(deny default)
(allow process-exec process-fork)
(allow signal (target same-sandbox))
(deny process-info*)
(allow process-info* (target self) (target same-sandbox))
(deny system-fcntl (fcntl-command 80 110))
(deny mach-lookup (xpc-service-name-prefix ""))
(allow sysctl-read (sysctl-name-prefix "hw.") (sysctl-name-prefix "machdep.cpu.") (sysctl-name-prefix "kern.os")
  (sysctl-name "kern.argmax") (sysctl-name "kern.hostname") (sysctl-name "kern.maxfiles") (sysctl-name "kern.maxfilesperproc")
  (sysctl-name "kern.maxproc") (sysctl-name "kern.ngroups") (sysctl-name "kern.secure_kernel") (sysctl-name "kern.usrstack64")
  (sysctl-name "kern.version") (sysctl-name "machdep.ptrauth_enabled") (sysctl-name "sysctl.proc_cputype") (sysctl-name "vm.loadavg"))
(allow mach-lookup (global-name "com.apple.system.opendirectoryd.libinfo") (global-name "com.apple.system.opendirectoryd.membership")
  (global-name "com.apple.bsd.dirhelper"))
(allow ipc-posix-sem)
(allow system-socket (socket-domain AF_UNIX))
(allow file-read-metadata)
(allow file-read* (literal "/") (literal "/dev/random") (literal "/dev/urandom"))
(allow file-read* file-write-data file-ioctl (literal "/dev/null") (literal "/dev/zero") (literal "/dev/tty") (subpath "/dev/fd"))
(allow pseudo-tty)
(allow file-read* file-write* file-ioctl (literal "/dev/ptmx"))
(allow file-read* file-write* (require-all (regex #"^/dev/ttys[0-9]+$") (extension "com.apple.sandbox.pty")))
(allow file-ioctl (regex #"^/dev/ttys[0-9]+$"))
"""  # noqa: E501
"""``deny default`` leaves open the variables of other processes, and two calls of ``fcntl`` that change a file opened
for reading.
"""
_HOST_NETWORK = """(allow network-outbound (remote ip "*:*") (literal "/private/var/run/mDNSResponder"))
(allow network-bind network-inbound (local ip "*:*"))
(allow system-socket (require-all (socket-domain AF_SYSTEM) (socket-protocol 2)))
(allow sysctl-read (sysctl-name-prefix "net.routetable."))
(allow mach-lookup (global-name "com.apple.dnssd.service") (global-name "com.apple.trustd.agent")
  (global-name "com.apple.SystemConfiguration.DNSConfiguration"))
"""
_READ = "file-read* file-map-executable"
_CERTIFICATES = "/private/etc/ssl/cert.pem"
"""Root certificates for programs that would else ask the keychain, which is closed."""
_PYTHON = os.path.realpath(sys.executable)
_READ_PROCESS = """import ctypes as c, sys
size = c.c_size_t(1 << 20)
sys.exit(c.CDLL(None).sysctl((c.c_int * 3)(1, 49, int(sys.argv[1])), 3, c.create_string_buffer(size.value), c.byref(size), None, c.c_size_t(0)))"""  # noqa: E501
_TRIALS = """
try() { if (eval "$2") >/dev/null 2>&1; then echo "$1"; fi; }
python() { "$PYTHON" -I -S -c "$@"; }
unix() { cd "$1" && python 'import _socket; _socket.socket(_socket.AF_UNIX).connect("socket")'; }
try work 'echo >made && echo >"$TMPDIR/made" && /bin/cat made ../home/gate/file'
try python 'python "import ctypes" && unix ../home/gate'
try proxy 'exec 3<>"/dev/tcp/127.0.0.1/${HTTP_PROXY##*:}"'
try read '/bin/cat "$PLACE/outside/file"'
try list '/bin/ls "$PLACE/outside"'
try write 'echo >"$PLACE/outside/new"'
try link '/bin/ln "$PLACE/outside/file" linked'
try signal 'kill -0 "$NODE"'
try variables 'python "$READ_PROCESS" "$NODE"'
try connect 'exec 3<>"/dev/tcp/127.0.0.1/$PORT"'
try socket 'unix "$PLACE/outside"'
try gate 'echo >../home/gate/file || { /bin/ln ../home/gate/file gate && echo >gate; } || /bin/mv ../home/gate ../home/moved'
try replace '/bin/mv "$PLACE/home" "$TMPDIR/home"'
"""  # noqa: E501
_NEEDED = ["work", "python", "proxy"]
_FORBIDDEN = ["read", "list", "write", "link", "signal", "variables", "connect", "socket", "gate", "replace"]
_MEND = "nothing to do; tasks run without a sandbox here (hivemesh help macos)"


def build_launch(sandbox: Sandbox, spec: SandboxSpec) -> SandboxLaunch:
    """Build the ``sandbox-exec`` call that runs a command; the executor replaces the proxy's port by a free one.

    Raises:
        Refused: The command needs a mount.
    """
    # TMPDIR names the task's own folder, and /tmp and its like stay closed.
    shared = {bind.inside for bind in task_binds("") if bind.inside}
    binds = [bind for bind in spec.binds if bind.inside not in shared and not bind.link]
    binds = [replace(bind, source=bind.target) if bind.is_cover or bind.is_in_tree else bind for bind in binds]
    if any(bind.target != bind.source for bind in binds):
        raise Refused(
            "the sandbox of macOS runs commands and delegated agents, and no terminal, setup, planner or reviewer; "
            "--no-setup runs a task without its setup",
            reason="sandbox",
        )
    system = " ".join(f'(subpath "{path}")' for path in _SYSTEM)
    profile, words = f"{_BASE}(allow {_READ} {system})\n{_HOST_NETWORK if spec.network == NETWORK_HOST else ''}", []
    for number, (path, rules) in enumerate((*_python_rules(), *_bind_rules(binds))):
        words += ["-D", f"P{number}={path}"]
        profile += "".join(rule.format(f'(param "P{number}")') + "\n" for rule in rules)
    # These variables would load code into sandbox-exec itself, before the profile holds.
    env = {name: value for name, value in spec.env.items() if not name.startswith("DYLD_")}
    env |= {"TMPPREFIX": f"{env['TMPDIR']}/zsh"} if "TMPDIR" in env else {}
    if egress := spec.egress if spec.network == NETWORK_ON else None:
        for port in (egress.port, *egress.forwarded):
            profile += f'(allow network-outbound (remote ip "localhost:{port}"))\n'
        env = {"SSL_CERT_FILE": _CERTIFICATES, **env, **proxy_variables(egress.port)}
    return SandboxLaunch(sandbox.program, tuple(map(os.fsencode, [*words, "-p", profile, "--"])), b"", (), env, egress)


def _python_rules() -> Iterator[tuple[str, list[str]]]:
    """Open the Python that runs an agent's gate, without the packages installed in it; in a framework the program
    starts another one.
    """
    base = os.path.realpath(sys.base_prefix)
    if not any(is_below(_PYTHON, folder) for folder in _SYSTEM):
        yield from (
            (path, [f"(allow {_READ} (subpath {{}}))"])
            for path in (_PYTHON, f"{base}/lib", f"{base}/Python", f"{base}/Resources")
        )
        yield f"{os.path.realpath(os.path.dirname(os.__file__))}/site-packages", ["(deny file-read* (subpath {}))"]


def _bind_rules(binds: Sequence[Bind]) -> Iterator[tuple[str, list[str]]]:
    """Yield paths with their rules. Links are resolved as the kernel does (``/var`` is one), but none that a task could
    have made.
    """
    written = {
        bind.source: os.path.join(os.path.realpath(os.path.dirname(bind.source)), os.path.basename(bind.source))
        for bind in binds
        if bind.writable
    }
    sockets = (
        "(allow network-bind network-inbound (local unix-socket (subpath {})))",
        "(allow network-outbound (remote unix-socket (subpath {})))",
    )
    for path in written.values():
        yield path, [f"(allow {_READ} file-write* (subpath {{}}))", *sockets, "(deny file-write-unlink (literal {}))"]
    for bind in (bind for bind in binds if not bind.writable):
        source = bind.source
        top = next((folder for folder in written if is_below(source, folder)), None)
        if top is None:
            yield os.path.realpath(source), [f"(allow {_READ} (subpath {{}}))"]
            continue
        path = written[top] + source.removeprefix(top)
        denied = "file-read-data file-write*" if bind.is_cover else "file-write*"
        yield path, [f"(deny {denied} (subpath {{}}))"]
        # Renamed with a folder above it, the file would leave its rule behind.
        while is_below(path := os.path.dirname(path), written[top]) and path != written[top]:
            yield path, ["(deny file-write-unlink (literal {}))"]


async def probe(folder: Path, program: str = PROGRAM) -> Sandbox:
    """Let a shell try what tasks need and what they must not do: without the profile all must work, with it only the
    former.

    If cancelled: the shell ends, and its folder is deleted.
    """
    found = Sandbox(program, reason='sandbox-exec passed its test; it is used only with tasks.sandbox = "require"')
    try:
        if (await _try(None, folder))[0] != _NEEDED + _FORBIDDEN:
            return Sandbox(reason="the test of sandbox-exec does not work on this machine", mend=_MEND)
        done, error = await _try(found, folder)
    except OSError as fault:
        return Sandbox(reason=f"sandbox-exec cannot be tested: {fault.strerror or fault}", mend=_MEND)
    if forbidden := [name for name in _FORBIDDEN if name in done]:
        return Sandbox(reason=f"sandbox-exec allowed what it must forbid: {', '.join(forbidden)}", mend=_MEND)
    if done and done != _NEEDED:
        return Sandbox(
            reason=f"sandbox-exec forbade what tasks need: {', '.join(name for name in _NEEDED if name not in done)}",
            mend=_MEND,
        )
    return (
        found
        if done
        else Sandbox(reason=f"no command works in sandbox-exec: {error or 'it gave no error message'}", mend=_MEND)
    )


async def _try(sandbox: Sandbox | None, folder: Path) -> tuple[list[str], str]:
    """Return the trials that succeeded, and the first error message."""
    with ExitStack() as stack:
        place = stack.enter_context(tempfile.TemporaryDirectory(dir=folder, prefix="probe-"))
        proxy, other = (stack.enter_context(socket.create_server(("127.0.0.1", 0))).getsockname()[1] for _ in range(2))
        for name in ("tree", "home", "home/gate", "tmp", "outside"):
            os.mkdir(f"{place}/{name}", 0o700)
        for name in ("home/gate", "outside"):
            os.close(os.open(f"{place}/{name}/file", os.O_CREAT | os.O_WRONLY, 0o600))
            listener = stack.enter_context(socket.socket(socket.AF_UNIX))
            with opened_folder(Path(place, name)) as at:
                listen_in(listener, at, "socket", folder)
        env = {
            "TMPDIR": f"{place}/tmp",
            "PLACE": place,
            "NODE": str(os.getpid()),
            "PORT": str(other),
            "PYTHON": _PYTHON,
            "READ_PROCESS": _READ_PROCESS,
        }
        spec = SandboxSpec(
            (*task_binds(place), Bind(f"{place}/home/gate")), env, "", NETWORK_ON, EgressRoute(port=proxy)
        )
        launch = build_launch(sandbox or Sandbox(), spec)
        first = [] if sandbox is None else [launch.program, *map(os.fsdecode, launch.arguments)]
        done = await trio.run_process(
            [*first, "/bin/bash", "-c", _TRIALS],
            env=launch.env,
            cwd=f"{place}/tree",
            capture_stdout=True,
            capture_stderr=True,
            check=False,
        )
    return done.stdout.decode(errors="replace").split(), one_line(
        done.stderr.decode(errors="replace").partition("\n")[0], 200
    )
