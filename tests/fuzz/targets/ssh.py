"""What ssh and the other machine print during a login."""

from __future__ import annotations

from node.base.system.ssh import SshTarget
from node.machines.ssh.failures import explain_login_untrusted
from tests.fuzz.target import Target


def explain(data: bytes) -> None:
    for code in (None, 2, 255):
        assert "\x1b" not in explain_login_untrusted(data, code, SshTarget("box"), has_agent=False).message


TARGETS = {
    "node.machines.ssh.failures.explain_login_untrusted": Target(
        explain, (b"ana@box: Permission denied (publickey).\r\n", b"ssh: connect to host box port 22: timed out\r\n")
    )
}
