"""Runs ``hivemesh`` with a shorter wait for an answer at the desk, which a test would otherwise sit out."""

from __future__ import annotations

import sys

from node.cli.entry import main
from node.web.push import service

FACTOR = 6
"""The wait is divided by this."""

if __name__ == "__main__":
    [_desk] = service._NEEDS_YOU
    _desk_s = int(_desk.pairs["for"].removesuffix("s"))
    service._NEEDS_YOU = (service._trigger("inbox", "any", _desk_s // FACTOR),)
    sys.exit(main())
