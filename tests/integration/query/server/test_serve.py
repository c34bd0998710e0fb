import subprocess
import sys

import pytest

from mesh.base.errors import Usage
from query.server.endpoint import EndpointOptions
from query.server.serve import run_serve

LOADED = """
import sys
import query.server.serve
names = [name for name in sys.modules if name.split(".")[0] in ("query", "mesh", "node", "hive", "subprocess", "markdown_it", "ast")]
print(" ".join(sorted(names)))
"""  # noqa: E501


def test_the_server_imports_no_git_no_parser_and_only_the_base_of_the_mesh():
    done = subprocess.run([sys.executable, "-c", LOADED], capture_output=True, text=True, check=True, timeout=60)
    names = done.stdout.split()
    ours = {name for name in names if name.split(".")[0] in ("query", "mesh", "node", "hive")}
    assert "query.server.service" in ours
    assert not {name for name in ours if name.startswith(("node", "hive"))}
    assert not {
        name
        for name in ours
        if name.startswith("mesh") and name not in ("mesh", "mesh.base") and not name.startswith("mesh.base.")
    }
    assert not {name for name in ours if name.startswith("query.indexing")}


@pytest.mark.parametrize("listen", ["", "8787", "127.0.0.1", "127.0.0.1:x", "127.0.0.1:99999", ":8787"])
def test_an_address_needs_a_host_and_a_port(tmp_path, listen):
    with pytest.raises(Usage):
        run_serve(tmp_path / "index", tmp_path / "grants.db", EndpointOptions(listen), on_ready=print)
