"""Joining with codes and phrases, and the messages if that fails."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.join.short_code import address_payload, read_code_untrusted, write_code
from tests.features.fleet import open_network
from tests.process.nodes import Network, Node, until


def another(code: str) -> str:
    """A well-formed code for the same machine with another password."""
    found = read_code_untrusted(code)
    assert found.address is not None
    host, _, port = found.address.rpartition(":")
    return write_code(address_payload(host, int(port), int.from_bytes(found.password, "big") ^ 1), long=True)


def two(network: Network) -> tuple[Node, Node]:
    nodes = [network.node("studio"), network.node("mini")]
    for node in nodes:
        node.up(wait=False)
    for node in nodes:
        node.facts = node.first_line()
    return nodes[0], nodes[1]


@pytest.mark.parametrize("form", ["code", "words"])
def test_a_machine_joins_by_a_code_or_a_phrase(tmp_path: Path, form: str):
    with open_network(tmp_path) as network:
        studio, mini = two(network)
        made = studio.ask("invite", f"--{form}")
        assert [made[name] is not None for name in ("code", "words", "code_expires_at")] == [
            form == "code",
            form == "words",
            True,
        ]
        # A phrase is typed as it was printed: words with spaces between them, not in quotes.
        ran = (
            mini.run("--json", "join", "-", stdin=made[form].lower())
            if form == "code"
            else mini.run("--json", "join", *made[form].split())
        )
        assert '"via": "studio"' in ran.out.replace('":"', '": "')
        assert studio.facts["fingerprint"] in ran.err, "the person sees who invites before anything is settled"
        until("both see each other", lambda: studio.sees(mini) and mini.sees(studio))
        third = network.node("late").up()
        assert "code is open" in third.fault("join", made[form], code=5)["message"]


def test_what_does_not_go_together_is_said(tmp_path: Path):
    with open_network(tmp_path) as network:
        studio = network.node("studio").up()
        assert "one machine" in studio.fault("invite", "--code", "--uses", "2", code=2)["message"]
        assert studio.run("invite", "--code", "--words", code=2).err
        assert studio.fault("invite", "--code", "--approve", code=5)["reason"] == "needs_terminal"
        assert "machine key promote MACHINE" in studio.run("invite", "--code", "--role", "admin").err
        assert studio.run("invite", "--qr").out.startswith("hmi_")
