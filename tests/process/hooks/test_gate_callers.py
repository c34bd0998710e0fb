"""An agent's attempts to change the gate's settings while the node is down."""

from __future__ import annotations

import subprocess
from pathlib import Path

from tests.process.nodes import NEAR_S, open_network


def test_an_agent_cannot_switch_the_gate_by_any_command_or_choice_of_folders(tmp_path: Path) -> None:
    def code(line: str, **more: str) -> int:
        return subprocess.run(
            [*node.program, *line.split()], env=node.environ | more, cwd=node.user, timeout=NEAR_S, check=False
        ).returncode

    with open_network(tmp_path) as network:
        node = network.node("laptop")
        assert code("rule mode off") == 0
        settings = node.user / ".config/hivemesh/config.toml"
        before = settings.read_text()
        (other := tmp_path / "other/hivemesh").mkdir(parents=True)
        (other / "config.toml").write_text('[gate]\nmode = "auto"\n')
        lines = (
            "rule mode auto --project shop",
            "claudectl --auto-run",
            "config set brain.model x",
            "--home .config/hivemesh rule mode auto",
        )
        codes = [code(line, CLAUDECODE="1") for line in lines]
        codes.append(code("rule mode auto", CLAUDECODE="1", XDG_DATA_HOME=str(tmp_path / "data")))
        try:
            codes.append(
                code(
                    "up -d --listen 127.0.0.1:0 --no-discovery --api off",
                    CLAUDECODE="1",
                    XDG_CONFIG_HOME=str(other.parent),
                )
            )
        finally:
            code("down")
        assert (codes, settings.read_text()) == ([5] * len(codes), before)
