"""The size of the pipes for a command's input and output."""

from node.base.system.processes import LINUX

PIPE_BYTES = 1 << 20
_F_SETPIPE_SZ = 1031


def widen(pipe: int) -> None:
    """Enlarge a pipe to one megabyte where the system allows it; otherwise it keeps its usual 64 KiB."""
    if not LINUX:
        return
    import fcntl

    try:
        fcntl.fcntl(pipe, _F_SETPIPE_SZ, PIPE_BYTES)
    except OSError:
        return
