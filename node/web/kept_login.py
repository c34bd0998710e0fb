"""Decides whether a browser may keep a page's token for all its tabs.

Whoever answers at an origin serves the script that can read its storage. So a token is kept only under an origin at
which nobody else can answer for as long as the token is valid: the very address on which this node listens, as seen by
a browser on this machine. Behind a forwarded port the origin is on another machine, and can change hands while the node
runs. No request shows that a port was forwarded, so the program that holds the connection must be known as a browser.
"""

from __future__ import annotations

import ipaddress
import re
from collections.abc import Collection

from node.base.config.addresses import Endpoint
from node.base.system.processes import LINUX
from node.web.listener_rules import Entrance

_BROWSER = re.compile(
    r"(google |ungoogled-)?chrom(e|ium)\b|(firefox|librewolf|brave|msedge|microsoft edge|opera|vivaldi)\b"
    r"|headless_shell|(com\.apple\.)?webkit\.?network",
    re.IGNORECASE,
)
"""Starts of the names of the processes that hold browsers' connections, on Linux and macOS."""


def keeping_origin(entrance: Entrance, accepted_at: Endpoint, programs: Collection[str]) -> str | None:
    """Return the only origin under which a page's token may be kept, or None.

    Args:
        entrance: Rules of the listener.
        accepted_at: The node's end of the connection.
        programs: Names of this user's processes that hold the other end.
    """
    # Outside Linux, another program can bind one address of a port on which the node listens with all.
    is_exclusive = ipaddress.ip_address(accepted_at.host).is_loopback and (LINUX or not entrance.any_address)
    is_browser = bool(programs) and all(map(_BROWSER.match, programs))
    return f"http://{accepted_at}" if is_exclusive and is_browser else None
