"""The ``access`` commands with a real node and a real server."""

import json
import os
import shlex
import subprocess
import sys
from datetime import UTC, datetime, timedelta

import pytest

from mesh.base.clock import read_clock
from tests.process.nodes import open_network
from tests.support.fakes.agents import needs
from tests.support.fakes.commands import call_here
from tests.support.fakes.grants import later
from tests.support.fakes.query_server import index_files, running

FACT = "Fill it with water."
ASK = {"question": "how do I get started?"}


@pytest.fixture
def node(tmp_path):
    with open_network(tmp_path) as network:
        node = network.node("mini").up()
        index_files(tmp_path / "repository", {"README.md": f"# Get started\n\n{FACT}\n"}, node.home / "index")
        yield node


def access(node, line, code=0, stdin=""):
    ran = call_here(node.home, "--json", "share", *shlex.split(line), stdin=stdin)
    assert ran.code == code, ran
    return json.loads(ran.out)


def shell(line, **environ):
    return subprocess.run(
        ["sh", "-c", line], env={"PATH": os.environ["PATH"], **environ}, capture_output=True, text=True, check=False
    ).stdout


def curl_line(text):
    (line,) = (line for line in text.splitlines() if line.startswith("curl "))
    return line


@needs("curl")
def test_seed_commands_a_grant_from_its_printed_commands_to_its_revocation_without_a_node(node):
    assert "did you mean kettle?" in node.run("share", "add", "--outsider", "ketle", "--label", "typo").err
    access(node, "remove --outsider typo")
    with running(node.home) as server:
        words = node.words(
            *shlex.split("share add --outsider kettle --label 'Acme review' --scope query --expires 30d")
        )
        said = subprocess.run(
            words, env=node.environ, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, check=True
        ).stdout
        (old,) = (line for line in said.splitlines() if line.startswith("hmq_"))
        assert FACT in shell(curl_line(said))
        assert (
            f"\nclaude mcp add --transport http kettle-docs http://127.0.0.1:{server.port}/mcp --header "
            f'"Authorization: Bearer {old}"\n' in said
        )
        assert [row["question"] for row in access(node, "audit 'acme review'")] == ["", ASK["question"]]

        words = node.words("share", "add", "--outsider", "kettle", "--scope", "docs")
        script = subprocess.run(
            ["sh", "-c", 'T=$("$@"); echo "$T"', "sh", *words],
            env=node.environ,
            capture_output=True,
            text=True,
            check=True,
        )
        assert "hmq_" not in script.stderr
        assert "README.md" in shell(curl_line(script.stderr), TOKEN=script.stdout.strip())
        apart = subprocess.run(words, env=node.environ, capture_output=True, text=True, check=True)
        assert (apart.stdout.strip() if sys.platform == "linux" else "$TOKEN") in curl_line(apart.stderr)

        end = f"{datetime.now(UTC) + timedelta(days=2):%Y-%m-%dT%H:%M:%S}.000Z"
        child = access(node, f"add --outsider --parent 'acme review' --label bob --expires {end}")
        assert (child["expires_at"], access(node, "show -", stdin=old)["children"]) == (end, [child["grant"]])
        assert "(Acme review)" in call_here(node.home, "share", "show", "bob").out
        assert [access(node, f"explain bob {more}")["reason"] for more in ("", "--scope docs", "--project pot")] == [
            None,
            "scope",
            "project",
        ]

        rotated = access(node, "rotate 'acme review' --overlap 0")
        assert rotated.keys() == child.keys()
        assert FACT in shell(rotated["curl"])
        assert server.ask(old, ASK)[0] == 404
        explained = access(node, "explain", stdin=old)
        assert (explained["reason"], explained["refusals"][0]["reason"]) == ("rotated", "rotated")
        assert node.fault("share", "rotate", "bob", code=5, CLAUDECODE="1")["reason"] == "agent_caller"

        server.register.revoke(apart.stdout[4:20], later(read_clock(), 86_400_000))
        assert "share reset-clock" in call_here(node.home, "share", "list", "--outsider").err
        assert "share reset-clock" in call_here(node.home, "--json", "status").out

        node.end()
        for refused in (("remove", "--outsider", "bob"), ("audit", "--accept"), ("reset-clock",)):
            assert node.fault("share", *refused, code=5, CLAUDECODE="1")["reason"] == "agent_caller"
        assert [bool(access(node, "reset-clock")["reset_from"]) for _ in range(2)] == [True, False]
        assert server.ask(child["token"], ASK)[0] == 200
        assert access(node, "remove --outsider -", stdin=rotated["token"])["state"] == "revoked"
        assert server.ask(child["token"], ASK)[0] == 404
        assert sorted(row["state"] for row in access(node, "list --outsider")) == ["active", *["revoked"] * 4]
        assert access(node, "audit --verify")["ok"]
    assert old.split("_")[2].encode() not in node.bytes_at_rest()
