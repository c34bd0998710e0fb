"""Runs ``hivemesh`` with shorter times than its own: ``constants.py MODULE:NAME=NUMBER,... WORD...``."""

from __future__ import annotations

import importlib
import sys

from node.cli.entry import main


def with_constants(*changes: str) -> tuple[str, str]:
    """Make the ``through`` of ``Node.up`` for changes of the form ``MODULE:NAME=NUMBER``."""
    return __file__, ",".join(changes)


if __name__ == "__main__":
    for change in sys.argv.pop(1).split(","):
        place, number = change.split("=")
        module, name = place.split(":")
        holder = importlib.import_module(module)
        assert hasattr(holder, name), place
        setattr(holder, name, int(number))
    sys.exit(main())
