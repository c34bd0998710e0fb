"""``share index serve``: answers outsiders who have a token."""

from __future__ import annotations

import argparse
from pathlib import Path
from typing import TYPE_CHECKING

from mesh.base.errors import MeshError
from node.base.home.lock import make_home
from node.base.storage.restore_mark import refuse_restored
from node.cli.console import Console, shown

if TYPE_CHECKING:
    from query.server.endpoint import Endpoint

LISTEN = "127.0.0.1:8787"
"""Default address of the server for outsiders."""


def add_to(inner: argparse._SubParsersAction[argparse.ArgumentParser]) -> None:
    """Declare ``share index serve`` and its arguments."""
    serve = inner.add_parser("serve")
    serve.add_argument(
        "--listen", metavar="HOST:PORT", default=LISTEN, help=f"address of the server; default: {LISTEN}"
    )
    serve.add_argument(
        "--host-name",
        metavar="NAME",
        action="append",
        default=[],
        help="public name or URL of the server or its proxy, for links; repeatable",
    )
    serve.add_argument(
        "--allowed-host",
        metavar="NAME",
        action="append",
        default=[],
        help="also accept requests for this host name; repeatable",
    )
    serve.add_argument("--tls", action="store_true", help="encrypt with a self-signed certificate, which is kept")
    serve.add_argument(
        "--tls-cert", metavar="FILE", type=Path, help="encrypt with this certificate and its chain (PEM)"
    )
    serve.add_argument("--tls-key", metavar="FILE", type=Path, help="its key (PEM); default: in the certificate's file")
    serve.add_argument("--until-eof", action="store_true", help=argparse.SUPPRESS)
    serve.set_defaults(act=_serve)


def _serve(arguments: argparse.Namespace, console: Console) -> int:
    from node.base.config.file import read_keys
    from node.base.config.setting import check_value
    from node.base.config.settings import setting_of
    from node.cli.commands.share.index.local_grants import apply_revocation_file
    from query.indexing.head import renew_stamps
    from query.server.endpoint import EndpointOptions
    from query.server.serve import run_serve

    make_home(console.home)
    refuse_restored(console.home.mark_file, console.home.grants_db)
    apply_revocation_file(console)
    setting = setting_of("query.allowed_hosts")
    hosts = check_value(setting, read_keys(console.home.config_file).get(setting.key, setting.default))
    assert isinstance(hosts, list)
    options = EndpointOptions(
        arguments.listen,
        arguments.host_name,
        [*hosts, *arguments.allowed_host],
        arguments.tls,
        arguments.tls_cert,
        arguments.tls_key,
    )
    renew_stamps(console.home.index_dir)
    _ensure_copies(console)
    run_serve(
        console.home.index_dir,
        console.home.grants_db,
        options,
        on_ready=lambda endpoint: _show_address(console, endpoint),
        until_eof=arguments.until_eof,
    )
    return 0


def _show_address(console: Console, endpoint: Endpoint) -> None:
    public = endpoint.public
    if console.as_json:
        console.json({"serve_at": endpoint.local_url, **public._asdict()})
        return
    console.line(f"answers at {endpoint.local_url}")
    console.line(f"page: {public.page('PROJECT')}")
    if public.pin:
        console.line(f"curl: -k --pinnedpubkey {public.pin}")
        console.line(f"certificate: {public.certificate}")
    console.flush()


def _ensure_copies(console: Console) -> None:
    """Compare the indexes with their branches, since the server can write nothing."""
    from query.indexing.outsiders_copy import ensure_copy
    from query.indexing.project_files import ProjectFiles, indexed_projects

    for project in indexed_projects(console.home.index_dir):
        try:
            ensure_copy(ProjectFiles(console.home.index_dir, project))
        except MeshError as error:
            console.warn(f"warning: {shown(project)} is not served: {shown(error.message)}")
