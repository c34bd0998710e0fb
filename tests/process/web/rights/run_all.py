"""Runs commands of ``hivemesh`` one after the other, with the rights of whoever started it; each argument is one.

Each is a process of its own. They are forked, since a new interpreter costs far more than most commands.
"""

import importlib
import os
import shlex
import sys

from node.cli.commands import COMMANDS
from node.cli.entry import main
from tests.process.preloaded import NOT_PRELOADED

if __name__ == "__main__":
    for module in COMMANDS.values():
        if not module.startswith(NOT_PRELOADED):
            importlib.import_module(f".{module.partition(':')[0]}", "node.cli.commands")
    for line in sys.argv[1:]:
        if (pid := os.fork()) == 0:
            sys.argv = shlex.split(line)
            code = main()
            sys.stdout.flush()
            os._exit(code)
        os.waitpid(pid, 0)
