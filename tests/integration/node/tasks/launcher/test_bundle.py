"""The bundle contains all modules that an executor needs."""

from __future__ import annotations

import marshal
import subprocess
import sys
from pathlib import Path

from node.tasks.launcher.bundle import ENTRY, MODULES

EXECUTOR = Path(__file__).parents[5] / "node/tasks/executor"


def test_a_bundle_imports_without_any_file_of_ours():
    """Each module is imported alone, in an interpreter that can only find the standard library."""
    code = """
import marshal, sys
modules = marshal.loads(sys.stdin.buffer.read())
exec(marshal.loads(modules['node.tasks.executor.importer'][1]))
use(modules)
for name in modules:
    __import__(name)
print(*sorted(name for name in sys.modules if name.split(".")[0] in ("ifaddr", "mesh", "node", "truststore")))
"""
    done = subprocess.run(
        [sys.executable, "-I", "-S", "-c", code], input=marshal.dumps(MODULES), capture_output=True, check=True
    )
    assert done.stdout.decode().split() == sorted(MODULES)
    assert {f"{ENTRY.rpartition('.')[0]}.{path.stem}" for path in EXECUTOR.glob("*.py")} <= {
        *MODULES,
        "node.tasks.executor.__init__",
    }
