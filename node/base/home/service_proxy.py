"""The proxy of a node that runs as a service. It may have a password, and everybody can read a service's definition,
so it is kept in the node's home.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from mesh.link.http_proxy import proxy_variables_in
from node.base.home.lock import make_home, write_note
from node.base.home.paths import Home
from node.base.system.user_service import read_file, remove_file


def _file(home: Home) -> Path:
    return Path(home.data_dir, "proxy.env")


def load_proxy(home: Home) -> dict[str, str]:
    """Return the stored variables."""
    lines = os.fsdecode(read_file(_file(home)) or b"").splitlines()
    return dict(line.split("=", 1) for line in lines if "=" in line)


def store_proxy(home: Home, environ: Mapping[str, str]) -> bool:
    """Replace the stored variables by those of an environment; returns whether they have changed."""
    before = load_proxy(home)
    found = {name: value.replace("\n", " ") for name, value in proxy_variables_in(environ).items()}
    if found:
        make_home(home)
        write_note(str(_file(home)), "".join(f"{name}={value}\n" for name, value in found.items()))
    else:
        remove_file(_file(home))
    return load_proxy(home) != before
