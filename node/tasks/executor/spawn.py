"""Starts a task's command as a child of its executor, within its limits and in its sandbox if it has one.

For a sandbox the child is ``bwrap``, with an empty environment. It reads the sandbox's arguments and the task's
environment from two descriptors. The program is looked up beforehand, because ``bwrap`` does not report why a command
could not start.

An executor imports this module at its start, so it imports little.
"""

from __future__ import annotations

import errno
import fcntl
import os
import resource
import select

from node.base.system.optional_calls import memory_file
from node.base.system.processes import LINUX

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Mapping, Sequence

    from node.tasks.executor.job import EgressRoute, JobSpec, JobStep, SandboxLaunch

_IGNORED = (1, 2, 3, 13, 22, 25)
"""Signals that Python or the executor may ignore, and a command must not: HUP, INT, QUIT, PIPE, TTOU and XFSZ."""
_TAKE_TTY = (b"setsid", b"-c")
"""Words before a command in a sandbox, where ``bwrap`` leads the session and takes no controlling terminal."""
_ARGUMENTS_FD, _SECCOMP_FD, _INFO_FD, _BLOCK_FD, _HOLD_FD = 3, 4, 5, 6, 7
_HOLD = (b"/bin/sh", b"-c", b'echo >&7 && read -r hivemesh_go <&7 && exec "$@" 7<&-', b"sh")
"""Words before a command in a sandbox: its process reports that it exists, and waits for a line. ``--block-fd`` cannot
do this: it waits before that process exists, and also goes on when the executor has died.
"""
_PR_SET_PDEATHSIG, _SIGKILL = 1, 9
_CLOSED_FDS = 1 << 16
_LINE_BYTES_MAX = 256
"""Bytes read of a script's first line, which names its interpreter, before it is started in a sandbox."""
_UNLIMITED = -1
_LAST_CPU_S = 5


def search(command: bytes, path: bytes) -> list[bytes]:
    """List the files that a command's name may refer to, in order; relative entries of PATH are ignored."""
    if b"/" in command:
        return [command]
    return [entry + b"/" + command for entry in path.split(b":") if entry.startswith(b"/")]


def uses_bwrap(command: JobSpec | JobStep) -> bool:
    """Check whether a command runs in the sandbox of Linux."""
    return command.sandbox is not None and bool(command.sandbox.seccomp)


def spawn(
    command: JobSpec | JobStep,
    limits: Mapping[str, int],
    out: int,
    err: int,
    stdin: int = -1,
    *,
    on_tty: bool = False,
    hold: int = -1,
) -> tuple[int, int, int]:
    """Start a command in a process group of its own.

    Args:
        command: The command.
        limits: Kernel limits of each process by name (``nofile``), soft and hard.
        out: Descriptor for its standard output.
        err: Descriptor for its standard error.
        stdin: Descriptor for its standard input; -1 for the input in the job, or none.
        on_tty: All three are a terminal, in whose foreground it runs.
        hold: Socket that a command in ``bwrap`` needs; it sends a line there, and begins when it gets one back.

    Returns:
        The pid of the command, the pid of its egress proxy or 0, and 0. If it did not start: 0, 0 and the error number.
    """
    try:
        os.chdir(command.cwd)
        return _spawn(command, limits, out, err, stdin, on_tty, hold)
    except OSError as error:
        return 0, 0, error.errno or 1


def _spawn(
    command: JobSpec | JobStep, limits: Mapping[str, int], out: int, err: int, stdin: int, on_tty: bool, hold: int
) -> tuple[int, int, int]:
    files = search(command.argv[0], os.fsencode(command.env.get("PATH", "")))
    sandbox = command.sandbox
    worst = _look_inside(command, sandbox, files) if sandbox and sandbox.seccomp else 0
    if worst:
        return 0, 0, worst
    filled = filled_pipe(command.stdin) if command.stdin else -1
    streams = {0: stdin if filled < 0 else filled, 1: out, 2: err}
    try:
        if sandbox is not None and not sandbox.seccomp:
            return _spawn_with_profile(command, sandbox, limits, streams, on_tty)
        if sandbox is not None:
            return _spawn_sandboxed(command, sandbox, limits, streams | {_HOLD_FD: hold}, _TAKE_TTY if on_tty else ())
        pid, worst = _fork(limits, files, list(command.argv), command.env, streams, on_tty)
        return pid, 0, worst
    finally:
        if filled >= 0:
            os.close(filled)


def filled_pipe(content: bytes) -> int:
    """Make a pipe that holds the whole input and then ends; the caller closes the reading end.

    Raises:
        OSError: The input does not fit into a pipe.
    """
    reading, writing = os.pipe()
    os.set_blocking(writing, False)
    try:
        if os.write(writing, content) < len(content):
            raise OSError(errno.EMSGSIZE, "the input does not fit into a pipe")
    except OSError:
        os.close(reading)
        raise
    finally:
        os.close(writing)
    return reading


def _spawn_sandboxed(
    command: JobSpec | JobStep,
    sandbox: SandboxLaunch,
    limits: Mapping[str, int],
    fds: dict[int, int],
    first: Sequence[bytes],
) -> tuple[int, int, int]:
    # The mount would show the task whatever file of this machine such a link names.
    if any(os.path.realpath(path) != path for path in sandbox.without_links):
        os.write(fds[2], b"hivemesh: a path that the agent may not write has become a link\n")
        return 0, 0, errno.ELOOP
    opened = [memory_file(b"".join(word + b"\0" for word in sandbox.arguments)), memory_file(sandbox.seccomp)]
    program = os.fsencode(sandbox.program)
    argv = [program, b"--args", b"%d" % _ARGUMENTS_FD, b"--seccomp", b"%d" % _SECCOMP_FD]
    fds = {**fds, _ARGUMENTS_FD: opened[0], _SECCOMP_FD: opened[1]}
    proxy = 0
    if sandbox.egress is not None:
        info, info_writing = os.pipe()
        block, ready = os.pipe()
        # Fork the proxy first, so that it starts while the sandbox is made.
        proxy = _fork_egress_proxy(sandbox.egress, info, ready, fds[2])
        os.close(info)
        os.close(ready)
        opened += [info_writing, block]
        fds |= {_INFO_FD: info_writing, _BLOCK_FD: block}
        argv += [b"--info-fd", b"%d" % _INFO_FD, b"--block-fd", b"%d" % _BLOCK_FD]
    pid, worst = _fork(limits, [program], [*argv, b"--", *_HOLD, *first, *command.argv], {}, fds)
    for fd in opened:
        os.close(fd)
    if worst and proxy:
        os.waitpid(proxy, 0)
        proxy = 0
    return pid, proxy, worst


def _spawn_with_profile(
    command: JobSpec | JobStep, sandbox: SandboxLaunch, limits: Mapping[str, int], fds: dict[int, int], on_tty: bool
) -> tuple[int, int, int]:
    """Start ``sandbox-exec``, whose last arguments are the profile and ``--``; both it and the variables get the
    proxy's real port.
    """
    program, (*words, profile, last), env, proxy = os.fsencode(sandbox.program), sandbox.arguments, command.env, 0
    if (route := sandbox.egress) is not None:
        proxy, port = _start_loopback_proxy(route)
        profile = profile.replace(b'"localhost:%d"' % route.port, b'"localhost:%d"' % port)
        env = {
            name: f"http://127.0.0.1:{port}" if value == f"http://127.0.0.1:{route.port}" else value
            for name, value in env.items()
        }
    pid, worst = _fork(limits, [program], [program, *words, profile, last, *command.argv], env, fds, on_tty)
    if worst and proxy:
        os.kill(proxy, _SIGKILL)
        os.waitpid(proxy, 0)
    return pid, 0 if worst else proxy, worst


def _start_loopback_proxy(route: EgressRoute) -> tuple[int, int]:
    """Start an egress proxy on a free port of this machine's loopback, and return its pid and the port.

    It ends with the executor, which alone holds the other end of its pipe. The executor keeps the socket, so that no
    other program can take the port that the task may reach.
    """
    import _socket
    import sys

    from node.tasks.executor.importer import start_code
    from node.tasks.executor.loopback_proxy import ALIVE_FD, LISTENING_FD

    listener = _socket.socket(_socket.AF_INET, _socket.SOCK_STREAM)
    listener.bind(("127.0.0.1", 0))
    listener.listen()
    port, listening, (alive, _), (reading, writing) = listener.getsockname()[1], listener.detach(), os.pipe(), os.pipe()
    argv = [*map(os.fsencode, (sys.executable, "-I", "-S", "-c", start_code("node.tasks.executor.loopback_proxy")))]
    pid, error = _fork({}, argv[:1], argv, os.environ, {0: reading, LISTENING_FD: listening, ALIVE_FD: alive})
    os.close(reading)
    os.close(alive)
    with open(writing, "wb") as order:
        if error:
            raise OSError(error, "the egress proxy cannot be started")
        arguments = route.allowed, route.closed_ports, route.credentials, route.upstream, route.domains, route.denied
        order.write(__spec__.loader.bundled(arguments))  # type: ignore[union-attr]
    return pid, port


def _fork_egress_proxy(route: EgressRoute, info: int, ready: int, err: int) -> int:
    """Fork the process of a sandbox's egress proxy; the command starts when that process is ready or has ended."""
    pid = os.fork()
    if pid == 0:
        try:
            _run_egress_proxy(route, info, ready, err)
        finally:
            os._exit(1)
    return pid


def _run_egress_proxy(route: EgressRoute, info: int, ready: int, err: int) -> None:
    """Run the egress proxy in the forked process, which closes all files of the executor and dies with it.

    It reports a failure to start on ``err``, the command's standard error.
    """
    import ctypes

    ctypes.CDLL(None).prctl(_PR_SET_PDEATHSIG, _SIGKILL, 0, 0, 0)
    os.setpgid(0, 0)
    info, ready, err = os.dup(info), os.dup(ready), os.dup(err)
    os.dup2(info, 0)
    os.dup2(ready, 1)
    err = os.dup2(err, 3)
    os.closerange(4, _CLOSED_FDS)
    from node.tasks.executor.netns import listen_in_sandbox, read_sandbox_pid

    sandbox = read_sandbox_pid(0)
    try:
        listening = listen_in_sandbox(sandbox, route.port)
        forwarded = {listen_in_sandbox(sandbox, port): port for port in route.forwarded}
    except (FileNotFoundError, ProcessLookupError):  # The sandbox has ended, and bwrap says why.
        return
    except OSError as error:
        os.write(err, f"hivemesh: the sandbox has no network, because its proxy did not start: {error}\n".encode())
        return
    os.close(err)
    os.write(1, b"g")
    os.close(1)
    # Loading the proxy takes as long as starting the command, and many commands never connect.
    first = select.poll()
    for fd in (listening, *forwarded):
        first.register(fd, select.POLLIN)
    first.poll()
    from node.tasks.executor.egress_proxy import run_egress_proxy

    run_egress_proxy(
        listening,
        route.allowed,
        route.closed_ports,
        route.credentials,
        route.upstream,
        route.domains,
        route.denied,
        forwarded,
    )


def _look_inside(command: JobSpec | JobStep, sandbox: SandboxLaunch, files: list[bytes]) -> int:
    """Return the error number that explains why a command cannot start in its sandbox, or 0."""
    worst = errno.ENOENT
    for file in files:
        path = _outside(os.path.normpath(os.path.join(command.cwd, os.fsdecode(file))), sandbox)
        if any(root.startswith(path.rstrip("/") + "/") for root in sandbox.roots):
            worst = errno.EACCES
        real = _outside(os.path.realpath(path), sandbox)
        if not (_is_seen(path, sandbox.roots) and _is_seen(real, sandbox.roots)):
            continue
        found = _fault_of(real, sandbox)
        if not found:
            return 0
        if found != errno.ENOENT:
            worst = found
    return worst


def _is_seen(path: str, roots: Sequence[str]) -> bool:
    return any(path == root or path.startswith(root + "/") for root in roots)


def _outside(path: str, sandbox: SandboxLaunch) -> str:
    """Translate a path in the sandbox to the path outside."""
    if _is_seen(path, sandbox.roots):
        return path
    return next((outside + path[len(inside) :] for inside, outside in sandbox.moved if _is_seen(path, [inside])), path)


def _fault_of(path: str, sandbox: SandboxLaunch) -> int:
    if not os.path.exists(path):
        return errno.ENOENT
    if not os.path.isfile(path) or not os.access(path, os.X_OK):
        return errno.EACCES
    try:
        with open(path, "rb") as file:
            line = file.readline(_LINE_BYTES_MAX)
    except OSError:
        return 0
    if not line.startswith((b"#!", b"\x7fELF")):
        # bwrap would run such a file with a shell, unlike execve.
        return errno.ENOEXEC
    words = line[2:].split() if line.startswith(b"#!") else []
    interpreter = _outside(os.fsdecode(words[0]), sandbox) if words else ""
    if interpreter and not (_is_seen(interpreter, sandbox.roots) and os.path.lexists(interpreter)):
        return errno.ENOENT
    return 0


def _fork(
    limits: Mapping[str, int],
    files: list[bytes],
    argv: list[bytes],
    env: Mapping[str, str],
    fds: dict[int, int],
    on_tty: bool = False,
) -> tuple[int, int]:
    """Fork and execute the first of the files that can be executed; descriptor -1 stands for empty input."""
    reading, writing = os.pipe()
    pid = os.fork()
    if pid == 0:
        _exec_child(limits, files, argv, env, fds, writing, on_tty)
    os.close(writing)
    error = os.read(reading, 16)
    os.close(reading)
    if not error:
        return pid, 0
    os.waitpid(pid, 0)
    return 0, int(error)


def _exec_child(
    limits: Mapping[str, int],
    files: list[bytes],
    argv: list[bytes],
    env: Mapping[str, str],
    fds: dict[int, int],
    writing: int,
    on_tty: bool,
) -> None:
    """Run in the forked child: replace it by the command, or report the error and exit."""
    import _signal  # type: ignore[import-not-found]

    worst = errno.ENOENT
    try:
        _take_terminal(fds[0]) if on_tty else os.setpgid(0, 0)
        for place, fd in _apart(fds).items():
            os.dup2(fd, place)
        for number in _IGNORED:
            _signal.signal(number, _signal.SIG_DFL)
        _limit(limits)
        for file in files:
            try:
                os.execve(file, argv, env)
            except (FileNotFoundError, NotADirectoryError):
                continue
            except OSError as error:
                worst = error.errno or 1
    except OSError as error:
        worst = error.errno or 1
    finally:
        os.write(writing, b"%d" % worst)
        os._exit(127)


def _take_terminal(tty: int) -> None:
    """Become the foreground of a terminal: as a process group if it is the executor's controlling terminal, else as a
    new session.
    """
    import _signal
    import termios

    try:
        os.tcgetpgrp(tty)
    except OSError:
        os.setsid()
        fcntl.ioctl(tty, termios.TIOCSCTTY, 0)
    else:
        os.setpgid(0, 0)
        _signal.signal(_signal.SIGTTOU, _signal.SIG_IGN)  # The call would stop a process of the background.
        os.tcsetpgrp(tty, os.getpid())


def _apart(fds: dict[int, int]) -> dict[int, int]:
    """Duplicate descriptors that would otherwise be overwritten while the others are moved into place."""
    opened = {place: os.open(os.devnull, os.O_RDONLY) if fd < 0 else fd for place, fd in fds.items()}
    return {
        place: fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, max(fds) + 1) if fd in fds else fd for place, fd in opened.items()
    }


def _limit(limits: Mapping[str, int]) -> None:
    """Set kernel limits for this process and its children; lower limits of the machine stay in force."""
    for name, wanted in limits.items():
        if not LINUX and name in ("nproc", "data"):
            continue
        kind = getattr(resource, f"RLIMIT_{name.upper()}")
        soft, hard = resource.getrlimit(kind)
        most = wanted if hard == _UNLIMITED else min(wanted, hard)
        if name == "cpu":
            # The soft limit sends SIGXCPU, which explains the end; a program that ignores it is killed at the hard
            # limit.
            soft, most = most, most + _LAST_CPU_S if hard == _UNLIMITED else min(most + _LAST_CPU_S, hard)
        elif name == "nofile" and soft != _UNLIMITED:
            # Keep a lower soft limit: some programs loop over all possible descriptors and would become slow.
            soft = min(soft, most)
        else:
            soft = most
        resource.setrlimit(kind, (soft, most))
