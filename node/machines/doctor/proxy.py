"""The check of the HTTP proxy that tasks use. It asks the proxy for nothing, so it cannot try a password."""

from __future__ import annotations

from collections.abc import Mapping

import trio

from mesh.base.errors import Unreachable
from mesh.link.http_proxy import read_proxy
from node.base.operations.checks import Check
from node.tasks.executor.upstream_proxy import connect_to_proxy


async def check_proxies(environ: Mapping[str, str]) -> list[Check]:
    """Connect to each proxy that the node's variables name."""
    proxies = {one.url: one for scheme in ("http", "https") if (one := read_proxy(environ, scheme=scheme))}
    checks = []
    for proxy in proxies.values():
        try:
            (await trio.to_thread.run_sync(connect_to_proxy, proxy)).close()
        except Unreachable as fault:
            mend = (
                f"unset {proxy.variable} or set it to http://[USER:PASSWORD@]HOST:PORT, then restart the node; "
                "for a service: hivemesh self service install"
            )
            checks.append(Check("proxy", "warn", fault.message, mend, "proxy"))
        else:
            checks.append(Check("proxy", "ok", f"tasks use the proxy {proxy.address}"))
    return checks
