"""A host that Codex's rules deny is closed by the proxy, or the work is refused."""

import pytest

from mesh.base.errors import Refused
from node.base.agents.codex.rules import FORBIDDEN, as_rules, read_rules
from node.tasks.agent.denials import denial_lines
from node.tasks.agent.denied_hosts import denied_hosts

RULES = 'network_rule("Evil.test:443", "https", "deny")\nnetwork_rule("fd00::1", "http", "forbidden")'


def test_a_denied_host_needs_the_proxy():
    lines = denial_lines(as_rules(read_rules(RULES)[0][FORBIDDEN]))
    assert denied_hosts(lines, has_proxy=True) == ("evil.test", "fd00::1")
    with pytest.raises(Refused, match=r"evil\.test"):
        denied_hosts(lines, has_proxy=False)


def test_a_plain_rule_for_a_web_site_binds_only_calls():
    assert denied_hosts(["deny url=example.org"], has_proxy=False) == ()
