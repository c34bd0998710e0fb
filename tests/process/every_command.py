"""Runs command lines of ``hivemesh``, each in a forked process, which is ten times as fast as a new interpreter.

Reads a JSON list of ``[words, stdin]`` from the file that is its argument, and prints ``[exit code, stdout, stderr]``
for each. The code is null for a command that was still running after ``WAIT_S``.
"""

from __future__ import annotations

import gc
import json
import os
import select
import signal
import sys
import tempfile
import traceback
from contextlib import suppress
from importlib import import_module
from pathlib import Path

from node.cli.commands import COMMANDS
from node.cli.entry import main

WAIT_S = 90.0


def _become(words: list[str], stdin: str, out: int, err: int) -> None:
    code = 70
    try:
        os.setsid()
        os.dup2(out, 1)
        os.dup2(err, 2)
        if stdin == "closed":
            os.close(0)
            sys.stdin = None
        else:
            os.dup2(os.open(stdin, os.O_RDONLY), 0)
        sys.argv = ["hivemesh", *words]
        try:
            code = main()
        except SystemExit as leaving:
            code = int(leaving.code or 0)
        sys.stdout.flush()
    finally:
        if sys.exc_info()[0]:
            traceback.print_exc()
        sys.stderr.flush()
        os._exit(code)


def _run(words: list[str], stdin: str) -> list[object]:
    with tempfile.TemporaryFile() as out, tempfile.TemporaryFile() as err:
        if (pid := os.fork()) == 0:
            _become(words, stdin, out.fileno(), err.fileno())
        ended = bool(select.select([handle := os.pidfd_open(pid)], [], [], WAIT_S)[0])
        os.close(handle)
        with suppress(ProcessLookupError):
            os.killpg(pid, signal.SIGKILL)
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        return [
            code if ended else None,
            *(os.pread(file.fileno(), 1 << 22, 0).decode(errors="replace") for file in (out, err)),
        ]


if __name__ == "__main__":
    for _module in COMMANDS.values():
        import_module(f".{_module.partition(':')[0]}", "node.cli.commands")
    gc.freeze()  # A collection in a fork would copy every page.
    for _words, _stdin in json.loads(Path(sys.argv[1]).read_text()):
        print(json.dumps(_run(_words, _stdin)), flush=True)
