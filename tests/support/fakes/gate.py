"""A home with a real repository and a gate in front of it."""

from __future__ import annotations

import os
import subprocess
from pathlib import Path

from node.hooks.gate.call import input_for
from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import read_compiled, write_compiled


class Gate:
    def __init__(self, root: Path) -> None:
        self.home = root / "ana"
        self.shop = self.home / "shop"
        self.data = self.home / ".local/share/hivemesh"
        self.dir = str(self.data / "gate")
        for name in ("shop/src", "shop/build", "shop/web", "shop/db/migrations", ".ssh"):
            (self.home / name).mkdir(parents=True)
        self.git("init", "-q", "-b", "main", "--template=")
        self.set()

    def set(self, *lines: str, **options) -> None:
        write_compiled(self.dir, lines, protected=[str(self.data)], **options)

    def git(self, *words: str) -> str:
        environment = {"PATH": os.environ["PATH"], "HOME": str(self.home), "GIT_CONFIG_NOSYSTEM": "1"}
        argv = ["git", "-c", "user.name=Ana", "-c", "user.email=ana@example.org", *words]
        return subprocess.run(
            argv, cwd=self.shop, env=environment, check=True, capture_output=True, text=True
        ).stdout.strip()

    def write(self, content: str | bytes, name: str = ".hivemesh/rules") -> Path:
        path = self.shop / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content.encode() if isinstance(content, str) else content)
        return path

    def commit(self) -> None:
        self.git("add", "-A")
        self.git("commit", "-q", "--allow-empty", "-m", "change")

    def check(
        self, subject, tool: str = "Bash", *, cwd=None, session: str = "s1", agent: str = "claude", **options
    ) -> dict:
        given = input_for(tool, subject) if isinstance(subject, str) else subject
        folder = str(cwd or self.shop)
        return check_call(
            self.dir,
            read_compiled(self.dir),
            agent=agent,
            session=session,
            cwd=folder,
            tool=tool,
            tool_input=given,
            **options,
        )

    def verdict(self, subject, tool: str = "Bash", **options) -> str:
        return self.check(subject, tool, **options)["verdict"]

    def other_than(self, verdict: str, lines) -> list[str]:
        """The lines that get another verdict, each with its reason."""
        return [f"{line}: {found['reason']}" for line in lines if (found := self.check(line))["verdict"] != verdict]


def corpus(name: str) -> list[str]:
    """The command lines of a file in tests/support/vectors; ⏎ stands for a line break."""
    lines = (Path(__file__).parents[1] / "vectors" / f"{name}.txt").read_text(encoding="utf-8").splitlines()
    return [line.replace("⏎", "\n") for line in lines if line and not line.startswith("## ")]
