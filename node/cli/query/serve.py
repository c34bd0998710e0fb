"""``query serve``: answers outsiders who have a token."""

from __future__ import annotations

import argparse

from node.cli.console import Console
from node.daemon.restore_mark import refuse_restored
from node.home.lock import make_home

LISTEN = "127.0.0.1:8787"
"""Default address of the server for outsiders."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``query serve`` and its arguments."""
    serve = inner.add_parser("serve", help="answer outsiders who have a token, until stopped")
    serve.add_argument("--listen", metavar="HOST:PORT", default=LISTEN, help=f"address of the server; default: {LISTEN}")
    serve.add_argument("--allowed-host", metavar="NAME", action="append", default=[], help="also accept requests for this host name, such as that of a TLS proxy; repeatable")
    serve.set_defaults(act=_serve)


def _serve(arguments: argparse.Namespace, console: Console) -> int:
    from node.config.file import read_keys
    from node.config.setting import check_value
    from node.config.settings import setting_of
    from query.server.serve import run_serve

    make_home(console.home)
    refuse_restored(console.home.mark_file, console.home.grants_db)
    setting = setting_of("query.allowed_hosts")
    hosts = check_value(setting, read_keys(console.home.config_file).get(setting.key, setting.default))
    assert isinstance(hosts, list)
    run_serve(
        console.home.index_dir,
        console.home.grants_db,
        arguments.listen,
        on_ready=lambda address: _show_address(console, address),
        allowed_hosts=[*hosts, *arguments.allowed_host],
    )
    return 0


def _show_address(console: Console, address: str) -> None:
    if console.as_json:
        console.json({"serve_at": address})
    else:
        console.line(f"answers at {address}")
        console.flush()
