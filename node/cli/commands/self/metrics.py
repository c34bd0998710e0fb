"""``self metrics``: prints or serves the node's numbers for Prometheus, or prints a dashboard for Grafana."""

from __future__ import annotations

import argparse
import errno
import json
from functools import partial

from mesh.base.errors import NotRunning, OurFault, PortTaken, Usage
from node.base import replies
from node.cli.console import Console, shown

HOST, PORT = "127.0.0.1", 9464


def register(parser: argparse.ArgumentParser) -> None:
    """Declare the arguments of this command."""
    what = parser.add_mutually_exclusive_group()
    what.add_argument(
        "--serve",
        nargs="?",
        const=f"{HOST}:{PORT}",
        metavar="HOST:PORT",
        help=f"serve /metrics without a token, to this machine only; default: {HOST}:{PORT}",
    )
    what.add_argument("--grafana", action="store_true", help="print a dashboard that Grafana imports")
    parser.set_defaults(act=_metrics)


def _read(console: Console) -> str:
    return console.call(replies.SELF_METRICS)["text"]


def _metrics(arguments: argparse.Namespace, console: Console) -> int:
    if arguments.serve is not None:
        _serve(arguments.serve, console)
    elif arguments.grafana:
        from node.web.metrics.grafana import dashboard

        console.json(dashboard()) if console.as_json else console.output(
            "stdout", json.dumps(dashboard(), indent=2).encode() + b"\n"
        )
    else:
        console.json({"text": _read(console)}) if console.as_json else console.output("stdout", _read(console).encode())
    return 0


def _serve(address: str, console: Console) -> None:
    """Serve until interrupted, also across restarts of the node."""
    from node.base.config.addresses import Endpoint, is_loopback, parse_endpoint
    from node.base.system.port_owner import port_taken
    from node.web.metrics.exporter import Exporter

    wanted = parse_endpoint(HOST * address.startswith(":") + address, port=PORT)
    if not is_loopback(wanted.host):
        raise Usage(
            f"metrics without a token are served only on the loopback interface, not on {shown(wanted.host)}",
            hint="other machines use /metrics with a token: hivemesh help metrics",
        )
    try:
        _read(console)
    except NotRunning:
        console.warn("warning: no node runs, so scrapes fail until you start it: hivemesh up -d")
    try:
        exporter = Exporter(wanted.host, wanted.port, partial(_read, console))
    except OSError as error:
        if error.errno == errno.EADDRINUSE:
            raise PortTaken(
                port_taken(wanted.host, wanted.port).message,
                hint=f"choose another: hivemesh self metrics --serve {HOST}:PORT",
            ) from None
        raise OurFault(f"{wanted} cannot be used: {error.strerror}") from None
    with exporter:
        url = f"http://{Endpoint(wanted.host, exporter.port)}/metrics"
        console.show_line({"url": url}, f"serving {url} until Ctrl-C")
        console.flush()
        exporter.serve_forever(poll_interval=3600)
