"""Process of the egress proxy on macOS, where it listens on the machine's loopback.

It is a new interpreter with the executor's bundle, because macOS's resolver may crash in a process that was only
forked.
"""

from __future__ import annotations

import _thread
import os

LISTENING_FD, ALIVE_FD = 1, 3
"""Its socket, and a pipe whose other end only the executor holds."""


def main(
    order: tuple[tuple[str, ...], tuple[int, ...], bytes, dict[str, str], tuple[str, ...], tuple[str, ...]],
) -> None:
    """Run the proxy until the executor ends.

    Args:
        order: Allowed hosts, closed ports, credentials, proxy variables, domains and denied hosts, as in
            ``job.EgressRoute``.
    """
    _thread.start_new_thread(lambda: os._exit(len(os.read(ALIVE_FD, 1))), ())
    from node.tasks.executor.egress_proxy import run_egress_proxy

    run_egress_proxy(LISTENING_FD, *order)
