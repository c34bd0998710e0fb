import json
import subprocess
import sys

import pytest

PROBE = """
import json, os, socket, sys
from pathlib import Path
from query.server import jail
from query.server.jail import lock_up
version = int(sys.argv[3]) or jail._landlock_version(jail.ctypes.CDLL(None))
jail._landlock_version = lambda libc: version
home = Path(sys.argv[1])
held = (home / "held").open("r+")
reason = lock_up([home / "index"], [home / "grants.db", home / "not-there"])
def can(act):
    try:
        act()
    except OSError:
        return False
    return True
def connect():
    with socket.socket() as s:
        s.settimeout(1)
        s.connect(("127.0.0.1", int(sys.argv[2])))
print(json.dumps({
    "reason": reason,
    "index": can(lambda: (home / "index/p.db").read_bytes()),
    "index_write": can(lambda: (home / "index/p.db").write_bytes(b"")),
    "index_make": can(lambda: (home / "index/new").write_bytes(b"")),
    "grants": can(lambda: (home / "grants.db").open("r+").close()),
    "truncate": can(lambda: os.truncate(home / "node.key", 0)),
    "key": can(lambda: (home / "node.key").read_bytes()),
    "list": can(lambda: os.listdir(home)),
    "make": can(lambda: (home / "made").write_bytes(b"")),
    "passwd": can(lambda: Path("/etc/passwd").read_bytes()),
    "exec": can(lambda: os.posix_spawn("/bin/true", ["true"], {})),
    "connect": can(connect),
    "held": can(lambda: (held.write("x"), held.flush())),
    "import": can(lambda: __import__("wave")),
    "import_ours": can(lambda: __import__("mesh.base.clock")),
}))
"""


@pytest.mark.skipif(sys.platform != "linux", reason="Landlock is Linux only")
@pytest.mark.parametrize("version", [0, 2, 3])
def test_after_the_restriction_only_served_files_can_be_opened(tmp_path, version):
    """With the rules for this kernel (0) and for older ones."""
    import socket

    (tmp_path / "index").mkdir()
    for name in ("index/p.db", "grants.db", "node.key", "held"):
        (tmp_path / name).write_bytes(b"x")
    with socket.create_server(("127.0.0.1", 0)) as listener:
        done = subprocess.run(
            [sys.executable, "-c", PROBE, str(tmp_path), str(listener.getsockname()[1]), str(version)],
            capture_output=True,
            text=True,
            timeout=60,
        )
    assert done.returncode == 0, done.stderr
    found = json.loads(done.stdout)
    reason = found.pop("reason")
    if reason and "no sandbox" in reason:
        pytest.skip(reason)
    allowed = {name for name, can in found.items() if can}
    beyond = {"truncate"} if version in (1, 2) else set()
    assert bool(reason) == bool(beyond)
    if 0 < version < 4:
        beyond.add("connect")
    assert allowed == {"index", "grants", "held", "import", "import_ours"} | beyond


def test_an_unsupported_system_is_reported(monkeypatch):
    from query.server import jail

    monkeypatch.setattr(jail.sys, "platform", "elsewhere")
    assert jail.lock_up([], []) == "no sandbox: this system has no Landlock; this process could open other files"
