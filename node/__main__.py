"""Launcher of ``hivemesh``: imports the command from its own packages, never from ``PYTHONPATH``, the current directory
or another package.

In the wheel it is ``hivemesh/__main__.py``, next to the directory ``packages`` with ``mesh``, ``node``, ``hive`` and
``query``, so that these names cannot collide with other packages in site-packages. An editable install has a copy
there, and uses the packages in the repository. Except during an update, it imports only modules that Python has loaded
before it runs a program.
"""

import os
import sys


def main() -> int:
    """Run one command; this is the console script.

    Returns:
        The exit code of the command.
    """
    _ignore_python_path()
    _ignore_relative_path()
    if not sys.flags.safe_path:
        # The directory of the script, or with ``python -m`` the current directory.
        del sys.path[0]
    here = os.path.dirname(os.path.abspath(__file__))
    words = _hook_arguments(sys.argv[1:])
    if words is None and os.path.exists(f"{here}/.update/plan.json"):
        _end_update(here)
    # Last the directory of this installation: with ``pip install --target`` it has the dependencies, and only
    # PYTHONPATH names it.
    sys.path[:] = [_find_packages(here), *sys.path, os.path.dirname(here)]
    if words is not None:
        # As with -I: compiling at every call would take several times as long as the hook.
        sys.dont_write_bytecode = False
        from node.hooks.program import Hook

        Hook(words).run()
    try:
        from node.cli.entry import main as run_command

        code = run_command()
    except KeyboardInterrupt:  # Ctrl-C while Python still imports the command.
        return 130
    if "threading" not in sys.modules:
        # Python's own clean-up takes a tenth of a short command's time, and nothing is left to clean up.
        try:
            sys.stdout.flush()
            sys.stderr.flush()
        except (OSError, ValueError):
            return code
        os._exit(code & 0xFF)
    return code


def _end_update(here: str) -> None:
    """Wait for the end of an update's trial; if its process was killed, finish the update or take it back. Then start
    again.
    """
    import fcntl

    if not os.access(f"{here}/.update", os.W_OK) or os.stat(here).st_uid != os.getuid():
        return
    lock = os.open(here, os.O_RDONLY)
    try:
        fcntl.flock(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)
    except BlockingIOError:
        import signal

        signal.signal(signal.SIGINT, signal.SIG_DFL)
        print("hivemesh: a new version is being tried; waiting for the result, two minutes at most", file=sys.stderr)
        fcntl.flock(lock, fcntl.LOCK_EX)
    if os.path.exists(f"{here}/.update/plan.json") and os.path.exists(swap := f"{here}/.update/swap.py"):
        if os.spawnv(os.P_WAIT, sys.executable, [sys.executable, "-I", swap]):
            sys.exit(1)
    elif os.path.exists(f"{here}/.update/plan.json"):
        sys.path[:] = [f"{here}/packages", *sys.path, os.path.dirname(here)]
        from node.machines.update.trial import take_back

        take_back()
    os.execv(sys.executable, [sys.executable, "-E", "-P", f"{here}/__main__.py", *sys.argv[1:]])


def _hook_arguments(words: list[str]) -> list[str] | None:
    """Return the arguments of ``hook EVENT``, which has no time to load the argument parser; None for anything else."""
    first = words[0] if words else ""
    at = 2 if first == "--home" else 1 if first.startswith("--home=") else 0
    if (
        len(words) < at + 2
        or words[at] != "hook"
        or words[at + 1].startswith("-")
        or "-h" in words
        or "--help" in words
        or os.isatty(0)
    ):
        return None
    return words[:at] + words[at + 1 :]


def _ignore_python_path() -> None:
    """Restart Python without ``PYTHONPATH`` if it is set, because modules from there may already be loaded.

    The process and its environment stay the same, since tasks and other commands of the user may need the variable.
    """
    if os.environ.get("PYTHONPATH") and not sys.flags.ignore_environment:
        # Not -I, which also disables the user's site-packages, the target of ``pip install --user``.
        os.execv(sys.executable, [sys.executable, "-E", "-P", os.path.abspath(__file__), *sys.argv[1:]])


def _ignore_relative_path() -> None:
    """Remove directories from PATH that depend on the current directory: ``git`` and other programs would come from the
    user's project.
    """
    if path := os.environ.get("PATH"):
        os.environ["PATH"] = ":".join(folder for folder in path.split(":") if folder.startswith("/")) or "/usr/bin:/bin"


def _find_packages(here: str) -> str:
    """Find the directory of the four packages: next to this file, above it, or on the module path if this file is a
    copy.
    """
    places = (os.path.join(here, "packages"), os.path.dirname(here), *sys.path)
    return next(place for place in places if os.path.exists(os.path.join(place, "node", "cli", "entry.py")))


if __name__ == "__main__":
    sys.exit(main())
if os.path.basename(sys.argv[0]) == "hivemesh":
    # Here and not only in main(): the console script of pip before 25.0 imports ``re`` before it calls main(), possibly
    # from PYTHONPATH.
    _ignore_python_path()
