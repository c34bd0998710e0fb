"""What Apple's kernel does otherwise than Linux, applied to one process. ``tests/process/as_on_macos.py`` puts it into
a copy of the package.

The rules are read from xnu-11417 (macOS 15), and were not compared with a real Mac:

    kqueue and poll report a named FIFO only while it holds bytes, never its end    vfs_vnops.c, filt_vnode_common
    TIOCNOTTY is unknown on a terminal's own device                                 bsd/kern/tty.c, tty_tty.c
    LOCAL_PEERPID fails once the other end has closed                               bsd/kern/uipc_usrreq.c
    an IPv6 socket cannot join an IPv4 multicast group                              bsd/netinet6/ip6_output.c
    a process is named after its program, with links resolved                       tests/support/fakes/mac.py

A name's look-up in a process that was forked without ``exec`` crashes only sometimes on a Mac. Here it always does.
An executor loads this module from its bundle, so it imports nothing of the tests.
"""

import _socket
import errno
import fcntl
import os
import select
import socket
import stat
import struct
import sys
import termios
import time

_ONLY_LINUX = (
    "pidfd_open",
    "O_PATH",
    "O_TMPFILE",
    "sched_getaffinity",
    "memfd_create",
    "pipe2",
    "posix_fallocate",
    "fdatasync",
    "eventfd",
)
_F_FULLFSYNC, _KERN_PROCARGS2, _LOCAL_PEERCRED = 51, 49, 1
_IOCTLS = {0xC0206911: 0x8913}  # SIOCGIFFLAGS
_ioctl, _fcntl, _poll, _getaddrinfo = fcntl.ioctl, fcntl.fcntl, select.poll, _socket.getaddrinfo
_fsync = os.fsync


def _read(path):
    try:
        with open(path, "rb") as file:
            return file.read()
    except OSError:
        return b""


def name_of(pid):
    try:
        return os.path.basename(os.readlink(f"/proc/{pid}/exe"))
    except OSError:
        return os.fsdecode(_read(f"/proc/{pid}/comm").strip())


def _kinfo_proc(pid):
    head, _, tail = _read(f"/proc/{pid}/stat").rpartition(b")")
    if not head:
        return b""
    fields, raw = tail.split(), bytearray(648)
    boot_s = int(_read("/proc/stat").partition(b"btime ")[2].split()[0])
    device, ticks = int(fields[4]), int(fields[19])
    struct.pack_into("<qi", raw, 0, boot_s + ticks // 100, ticks % 100 * 10_000)
    struct.pack_into("<b3xi", raw, 36, {b"T": 4, b"Z": 5}.get(fields[0], 2), pid)
    struct.pack_into("16s", raw, 243, os.fsencode(name_of(pid)))
    struct.pack_into("<i8xi", raw, 560, int(fields[1]), 16 << 24 | os.minor(device) if device else -1)
    return bytes(raw)


def _sysctl(name):
    if isinstance(name, bytes):
        return _read("/proc/sys/kernel/random/boot_id").strip() + b"\0"
    if name[1] == _KERN_PROCARGS2:
        words = _read(f"/proc/{name[2]}/cmdline")
        return words and struct.pack("<i", words.count(b"\0")) + b"/program\0\0" + words + _read(
            f"/proc/{name[2]}/environ"
        )
    return (
        _kinfo_proc(name[3])
        if name[2]
        else b"".join(_kinfo_proc(int(one)) for one in os.listdir("/proc") if one.isdigit())
    )


class Libc:
    """The two ``sysctl`` functions of the C library, answered from ``/proc``."""

    def sysctl(self, numbers, _count, *rest):
        return self.sysctlbyname(tuple(numbers), *rest)

    def sysctlbyname(self, name, buffer, size, *_):
        value = _sysctl(name)
        if len(value) > len(buffer):
            return -1
        buffer[: len(value)] = value
        size._obj.value = len(value)
        return 0


def import_psutil():
    """Return psutil, which names processes as it does on macOS."""
    import psutil

    psutil._pslinux.Process.name = lambda process: name_of(process.pid)
    return psutil


def local_option(connection, option, size=0):
    """Answer ``getsockopt`` at the level SOL_LOCAL."""
    pid, uid, _ = struct.unpack("iii", connection.getsockopt(_socket.SOL_SOCKET, _socket.SO_PEERCRED, 12))
    if option == _LOCAL_PEERCRED:
        return struct.pack("II68x", 0, uid)
    closed = _poll()
    closed.register(connection.fileno(), 0)
    if closed.poll(0):
        raise OSError(errno.ENOTCONN, "Socket is not connected")
    return pid


def _is_empty_fifo(fd):
    is_named = stat.S_ISFIFO(os.fstat(fd).st_mode) and not os.readlink(f"/proc/self/fd/{fd}").startswith("pipe:")
    return is_named and not any(_ioctl(fd, termios.FIONREAD, bytes(4)))


class _Poll:
    def __init__(self):
        self._real = _poll()
        self.register, self.modify, self.unregister = self._real.register, self._real.modify, self._real.unregister

    def poll(self, timeout_ms=None):
        while True:
            events = self._real.poll(timeout_ms)
            shown = [(fd, mask) for fd, mask in events if not (mask & select.POLLHUP and _is_empty_fifo(fd))]
            if shown or not events:
                return shown
            time.sleep(0.02)
            if timeout_ms is not None:
                timeout_ms = max(0, timeout_ms - 20)
                if not timeout_ms:
                    return []


def _apple_ioctl(fd, request, *rest):
    if request == termios.TIOCNOTTY:
        raise OSError(errno.ENOTTY, "Inappropriate ioctl for device")
    return _ioctl(fd, _IOCTLS.get(request, request), *rest)


def _apple_setsockopt(connection, level, option, *value):
    if (connection.family, level, option) == (socket.AF_INET6, socket.IPPROTO_IP, socket.IP_ADD_MEMBERSHIP):
        raise OSError(errno.EINVAL, "Invalid argument")
    return _socket.socket.setsockopt(connection, level, option, *value)


def apply():
    """Change the standard library of this process."""
    for name in _ONLY_LINUX:
        vars(os).pop(name, None)
    if "tempfile" in sys.modules:  # It has looked for O_TMPFILE already.
        sys.modules["tempfile"]._O_TMPFILE_WORKS = False
    vars(time).pop("CLOCK_BOOTTIME", None)
    select.poll, fcntl.ioctl, fcntl.F_FULLFSYNC = _Poll, _apple_ioctl, _F_FULLFSYNC
    fcntl.fcntl = lambda fd, command, *rest: _fsync(fd) if command == _F_FULLFSYNC else _fcntl(fd, command, *rest)
    socket.socket.setsockopt = _apple_setsockopt
    executed = os.getpid()
    _socket.getaddrinfo = lambda *words, **named: (
        _getaddrinfo(*words, **named) if os.getpid() == executed else os._exit(139)
    )


def as_kqueue(wait_readable):
    """Return trio's ``wait_readable`` as it is with kqueue."""
    import trio

    async def wait(fd):
        await wait_readable(fd)
        while _is_empty_fifo(fd if isinstance(fd, int) else fd.fileno()):  # noqa: ASYNC110 - epoll would report the end again at once
            await trio.sleep(0.02)

    return wait
