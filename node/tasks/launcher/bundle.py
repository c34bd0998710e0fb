"""The bundle of an executor: compiled code of all modules that it and its children import, sent to it together with its
job.

So an executor reads no file of the installation. An update of HiveMesh, which removes and replaces those files,
therefore breaks no running task, and none that the node still starts before it is restarted.
"""

from __future__ import annotations

import marshal
import sys
from importlib.machinery import SourceFileLoader
from importlib.util import find_spec
from types import CodeType
from typing import Any

from mesh.base import tls_client
from node.tasks.executor.importer import start_code

ENTRY = "node.tasks.executor.main"
IMPORTER = "node.tasks.executor.importer"
FORK_SERVER = "node.tasks.executor.fork_server"
_LOADERS = ("node.base.agents.record", "node.base.agents.registry")
"""Modules that import only types, and load agents' parts by name; a bundle lists the parts that it needs."""
_LIBRARIES = {
    "node.tasks.executor.egress_proxy": ("ifaddr._posix", "ifaddr._shared"),
    # It has loaded only the modules that work on this system.
    tls_client.__name__: tuple(name for name in list(sys.modules) if name.startswith("truststore.")),
}
"""Modules of libraries, by the module of ours that needs them."""

CODE = start_code(ENTRY)
"""First code that an executor's interpreter runs."""
PANE_CODE = (
    "import _socket, fcntl, os, sys; node = _socket.socket(_socket.AF_UNIX); node.connect(sys.argv[1]); "
    "sent = memoryview(node.recvmsg(1, 256)[1][0][2]).cast('i'); node.close(); "
    "[*map(os.dup2, [fcntl.fcntl(fd, fcntl.F_DUPFD_CLOEXEC, 16) for fd in sent], (0, 2, 3, 4, 5))]; "
) + CODE
"""First code of an executor that tmux starts: it fetches its descriptors from the socket that its argument names."""
FORK_SERVER_CODE = start_code(FORK_SERVER)
"""First code that the fork server's interpreter runs."""


def collect(*entries: str) -> dict[str, tuple[bool, bytes]]:
    """Compile modules and all modules of ours that they import, including imports inside functions.

    Args:
        entries: Names of modules.

    Returns:
        For each module name, a flag that marks packages, and the marshalled code.
    """
    found: dict[str, tuple[bool, bytes]] = {}
    rest = set(entries)
    while rest:
        name = rest.pop()
        spec = find_spec(name)
        assert spec is not None
        assert isinstance(spec.loader, SourceFileLoader)
        code = spec.loader.get_code(name)
        assert code is not None
        found[name] = spec.submodule_search_locations is not None, marshal.dumps(code)
        imported = () if name in _LOADERS else _imported(code)
        rest |= {name.rpartition(".")[0], *imported, *_LIBRARIES.get(name, ())} - {"", *found}
    return found


def _imported(code: CodeType) -> set[str]:
    """List the modules of ours that a code object names; only module names contain a dot."""
    names = {name for name in code.co_names if name.startswith(("mesh.", "hive.", "node."))}
    # In ``from package import module``, the module's name is in a tuple among the constants.
    listed = {one for value in code.co_consts if isinstance(value, tuple) for one in value if one in code.co_names}
    for package in [name for name in names if (spec := find_spec(name)) and spec.submodule_search_locations]:
        names.update(f"{package}.{one}" for one in listed if one.isidentifier() and find_spec(f"{package}.{one}"))
    return names.union(*(_imported(inner) for inner in code.co_consts if isinstance(inner, CodeType)))


MODULES = collect(ENTRY, FORK_SERVER, IMPORTER)
"""Modules of an executor, collected when the node starts so that they belong to its own version."""


def bundled(order: Any) -> bytes:
    """Serialize the bundle and a job, as :data:`CODE` expects them."""
    return marshal.dumps((MODULES, order))
