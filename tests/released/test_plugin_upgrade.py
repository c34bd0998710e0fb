"""Plugins that 0.4.0 installed, with the real agents: no step of an update turns the rules off in silence."""

from __future__ import annotations

import json
import os
import pty
import subprocess
from pathlib import Path

from tests.process.nodes import START_S, Node, open_network, repository, until
from tests.released.installation import V0_4_0, Installation, build
from tests.support.fakes.agents import Agents, needs, open_agents
from tests.support.fakes.offline import open_offline

RULE = 'deny command="touch forbidden*"'


def is_denied(agents: Agents, agent: str, shop: Path) -> bool:
    """Let an agent try a denied command and another one."""
    options = ("--allowedTools", "Bash") if agent == "claude" else ()
    agents.headless(agent, shop, "DO touch forbidden\nDO touch allowed", *options)
    (shop / "allowed").unlink()
    ran = (shop / "forbidden").exists()
    (shop / "forbidden").unlink(missing_ok=True)
    return not ran


def type_upgrade(node: Node, answer: bytes) -> None:
    """Run ``init --upgrade`` on a terminal of its own, as a person does."""
    ours, theirs = pty.openpty()
    with open(ours, "r+b", 0) as keyboard, open(theirs, "r+b", 0) as terminal:
        keyboard.write(answer)
        subprocess.run(
            node.words("init", "--upgrade"),
            env=node.environ,
            stdin=terminal,
            stdout=subprocess.DEVNULL,
            stderr=terminal,
            timeout=START_S,
            check=True,
        )


def gaps(node: Node, line: str) -> list[str]:
    (machine,) = node.ask("rule", "add", line, "--everywhere")["machines"]
    return [gap["kind"] for gap in machine["gaps"]]


@needs("claude", "codex", "tmux")
def test_rules_hold_until_the_person_agrees_to_trust_the_plugin_again(tmp_path: Path) -> None:
    with open_offline() as namespace, open_network(tmp_path) as network:
        node = network.node("mini")
        node.namespace = namespace
        installation = Installation(tmp_path / "installed", V0_4_0)
        installation.given_to(node)
        with open_agents(node, namespace) as agents:
            shop = repository(node)
            node.run("init", "--yes")
            agents.trust_hooks()
            node.run("rule", "add", RULE)
            installation.install(build(tmp_path / "wheel"))
            node.up()
            assert gaps(node, "deny tool=A") in ([], ["unchecked"])
            assert [row["plugin"] for row in node.ask("doctor", "--agents")][:2] == ["ready", "ready"]
            until("the node has added its mod", (node.user / ".claude/skills/hivemesh/hooks/mod.js").exists)

            ran = node.run("init", "--upgrade", "--yes", "--json")
            answer = json.loads(ran.out)
            assert "Codex has to trust" in ran.err
            assert answer["changes"] == []
            assert [kept["agent"] for kept in answer["kept_trusted"]] == ["codex"]
            assert "--replace-trusted" in node.run("init", "--check").err
            type_upgrade(node, b"\n")
            assert (is_denied(agents, "claude", shop), is_denied(agents, "codex", shop)) == (True, True)

            type_upgrade(node, b"y\n")
            assert gaps(node, "deny tool=B") in (["broken_hooks"], ["unchecked"])
            until("status warns", lambda: "runs only 0 of" in str(node.ask("status")["warnings"]))
            node.run("down")
            assert node.end(None) == 0
            assert "runs only 0 of" in node.run("rule", "add", "deny tool=C").err
            agents.trust_hooks()
            assert is_denied(agents, "codex", shop)

            # Codex starts hooks in the session's folder, so none can start once that is gone.
            (gone := node.user / "gone").mkdir()
            call = json.dumps({"cmd": "touch forbidden", "workdir": str(shop)})
            agents.headless("codex", gone, f"DO rmdir {gone}\nTOOL exec_command {call}", "-s", "danger-full-access")
            assert (gone.exists(), "forbidden" in os.listdir(shop)) == (False, False)

            (tmp_path / "installed/bin/python").unlink()
            for agent in ("claude", "codex"):
                asked = len(agents.models.seen)
                assert not is_denied(agents, agent, shop)
                assert "undo of HiveMesh are off" in str(agents.models.seen[asked:])
