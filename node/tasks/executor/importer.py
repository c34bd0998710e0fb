"""Importer of an executor: loads modules from the bundle that the node sent along (``node.tasks.launcher.bundle``)."""

from __future__ import annotations

import marshal
import sys
from _frozen_importlib import ModuleSpec

TYPE_CHECKING = False
if TYPE_CHECKING:
    from types import ModuleType


def start_code(entry: str) -> str:
    """Return code for ``python -c`` that reads a bundle and an order from standard input, and calls ``main`` of a
    module with the order.
    """
    return (
        "import marshal, os; modules, order = marshal.loads(b''.join(iter(lambda: os.read(0, 1 << 20), b''))); "
        f"exec(marshal.loads(modules['node.tasks.executor.importer'][1])); use(modules); from {entry} import main; "
        "main(order)"
    )


class BundleImporter:
    """Imports modules from memory.

    Args:
        modules: For each module name, a flag that marks packages, and the marshalled code.
    """

    def __init__(self, modules: dict[str, tuple[bool, bytes]]) -> None:
        self._modules = modules

    def bundled(self, order: tuple[tuple[str, ...], tuple[int, ...], bytes]) -> bytes:
        """Serialize the modules and the order of an egress proxy, as :func:`start_code` expects them."""
        return marshal.dumps((self._modules, order))

    def find_spec(self, name: str, path: object = None, target: object = None) -> ModuleSpec | None:
        """Return the import spec of a module, or None if it is not in the bundle."""
        return ModuleSpec(name, self, is_package=self._modules[name][0]) if name in self._modules else None  # type: ignore[arg-type]

    def create_module(self, spec: ModuleSpec) -> None:
        """Let Python create the module."""

    def exec_module(self, module: ModuleType) -> None:
        """Run the module's code."""
        exec(marshal.loads(self._modules[module.__name__][1]), module.__dict__)


def use(modules: dict[str, tuple[bool, bytes]]) -> None:
    """Import modules from a bundle first, before the file system."""
    sys.meta_path.insert(0, BundleImporter(modules))
