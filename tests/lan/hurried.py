"""Runs ``hivemesh`` with shorter waits for people, which a test would otherwise sit out."""

from __future__ import annotations

import sys

from node.cli.entry import main
from node.machines.membership import pair
from node.web.push import service

FACTOR = 6
"""Each of the waits is divided by this."""

if __name__ == "__main__":
    pair.ADVISE_S /= FACTOR
    [_desk] = service._NEEDS_YOU
    _desk_s = int(_desk.pairs["for"].removesuffix("s"))
    service._NEEDS_YOU = (service._trigger("inbox", "any", _desk_s // FACTOR),)
    sys.exit(main())
