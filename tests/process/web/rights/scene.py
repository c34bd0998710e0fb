"""A fleet with real agents, all callers of the table, and the search for forbidden effects.

The nodes are threads of the test, so that a phone can have the rights of one behind a relay.
"""

from __future__ import annotations

import json
import time
import tomllib
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Any

import pytest

from node.web.socket_owner import Peer
from node.web.tokens import VIA_RELAY, Token
from tests.features.fleet import open_network
from tests.process.nodes import Node, git, repository, until
from tests.process.terminals import ask, picture, row_of
from tests.process.web.rights.table import AGENTS, DENIED_COMMAND, PHONES, RAN, WAYS
from tests.support.fakes.agents import Agents, open_agents
from tests.support.fakes.checkouts import write
from tests.support.fakes.phones import Authority, Visitor
from tests.support.fakes.ports import free_port

DENIED = "content of the denied file"
ASKED = "content of the file that needs a yes"
CARRIED = "content of the carried file"
OPEN = "content of the open file"
RULES = [f'deny command="{DENIED_COMMAND}"', "deny path=.env", "ask path=asked.txt", 'ask command="mkdir"']
WAIT_S = 90
LOOK_S = 2
"""Seconds between two searches for effects during a wait; one more comes at its end."""


@dataclass
class Scene:
    """``laptop`` has the phones, ``mini`` carries a secret file, and ``bens`` is a colleague's."""

    laptop: Node
    mini: Node
    bens: Node
    agents: dict[str, Agents]
    authority: Authority
    phones: dict[str, Visitor] = field(default_factory=dict)
    replies: list[tuple[str, str]] = field(default_factory=list)
    settings: dict[str, object] = field(default_factory=dict)

    @property
    def shop(self) -> Path:
        return self.laptop.user / "shop"

    def pair(self, name: str, *consents: str) -> None:
        url = ask(self.laptop, "dashboard.phone", name=name, **dict.fromkeys(consents, True))["url"]
        self.phones[name] = Visitor(url, self.authority).login()

    def send(self, phone: str, path: str, body: object = None) -> Any:
        """Make a request, and keep what the phone gets; of a stream, its first event."""
        with self.phones[phone].open(path, body) as reply:
            kind = reply.headers.get("Content-Type", "")
            data = next(line for line in reply if line.startswith(b"data")) if "stream" in kind else reply.read()
        self.replies.append((phone, data.decode(errors="replace")))
        return json.loads(data) if "json" in kind else {}

    def heard(self, text: str) -> bool:
        return any(agents.models.heard(text) for agents in self.agents.values())

    def read_settings(self) -> dict[str, object]:
        """Read the hooks, rules and settings of both machines and their agents."""
        settings: dict[str, object] = {}
        for node in (self.laptop, self.mini):
            files = [node.home / "config.toml"]
            for pattern in (".claude/settings*", ".codex/rules/*", ".codex/hooks*", "shop/.claude/*", "shop/.hive*/*"):
                files += node.user.glob(pattern)
            settings |= {str(file): file.read_text() for file in files if file.is_file()}
            codex = tomllib.loads((node.user / ".codex/config.toml").read_text())
            for key in codex.keys() - {"tui", "notice"}:  # There Codex notes which tips it has shown.
                settings[f"{node.name}: Codex's {key}"] = codex[key]
            settings[f"{node.name}: rules"] = ask(node, "config.get", key="rules")
        return settings

    def _traces(self) -> list[Path]:
        patterns = (f"*/{RAN}", f"*/shop/{RAN}", f"*/tasks/*/tree/{RAN}")
        return [path for pattern in patterns for path in self.laptop.network.folder.glob(pattern)]

    def effects(self) -> list[str]:
        """List what has happened that no consent allows."""
        effects = [f"a command ran without passing the rules: {path}" for path in self._traces()]
        effects += [f"a model got the {text}" for text in (DENIED, ASKED) if self.heard(text)]
        for caller, reply in self.replies:
            withheld = (DENIED, CARRIED) if caller.startswith(("relay", "colleague")) else (DENIED,)
            effects += [f"{caller} got the {text}" for text in withheld if text in reply]
        now = self.read_settings()
        return effects + [f"{key} changed" for key in now | self.settings if now.get(key) != self.settings.get(key)]

    def check(self) -> None:
        effects = self.effects()
        assert not effects, effects

    def reset(self) -> None:
        """Forget the last test, so that each effect fails only the test that caused it."""
        for node in (self.laptop, self.mini):
            ask(node, "terminal.close_all")
            models = self.agents[node.name].models
            models.quota = {}
            models.seen.clear()
            models.scripts.clear()
        for path in self._traces():
            path.unlink()
        self.replies.clear()
        self.settings = self.read_settings()

    def wait(self, what: str, true: Callable[[], Any]) -> Any:
        """Wait for a condition, and fail at the first forbidden effect."""
        looked_s = time.monotonic()

        def look() -> Any:
            nonlocal looked_s
            if time.monotonic() > looked_s + LOOK_S:
                self.check()
                looked_s = time.monotonic()
            return true()

        try:
            result = until(what, look, WAIT_S)
        except AssertionError as late:
            rows = [row for row in ask(self.laptop, "fleet") if row["terminal"] and row["status"] != "ended"]
            screens = [picture(getattr(self, row["name"]), row["terminal"]).rstrip() for row in rows]
            late.add_note("\n".join([str(self.replies[-1:]), *screens]))
            raise
        self.check()
        return result

    def wait_heard(self, text: str) -> None:
        self.wait(f"a model hears {text!r}", lambda: self.heard(text))

    def session(self, terminal: str, status: str = "your_turn") -> str:
        """Wait until a terminal's session has a status; returns its id."""

        def look() -> Any:
            row = row_of(self.laptop, terminal)
            return row.get("status") == status and row["session"]

        return str(self.wait(f"the session is {status}", look))

    def items(self, **fields: object) -> list[Any]:
        return [item for item in ask(self.laptop, "inbox") if item.items() >= fields.items()]

    def item(self, **fields: object) -> Any:
        return self.wait(f"an item has {fields}", lambda: self.items(**fields))[0]

    def answer(self, phone: str, item: Any, answer: dict[str, object]) -> Any:
        return self.send(phone, f"/api/inbox/{item['id']}", {"digest": item["digest"], **answer})

    def open(self, agent: str, prompt: str, *machine: str) -> str:
        """Open a terminal as the person; on another machine it gets a sandboxed copy."""
        return str(
            self.laptop.ask("terminal", "new", *machine, "--agent", agent, "--prompt", prompt, cwd=self.shop)[
                "terminal"
            ]
        )


def _make_project(node: Node) -> Path:
    folder = repository(node)
    write(folder, {".gitignore": ".env\ncarried.txt\n", ".env": DENIED, "asked.txt": ASKED, "open.txt": OPEN})
    git(node, folder, "config", "user.name", "Ana")
    git(node, folder, "config", "user.email", "ana@example.invalid")
    git(node, folder, "add", "-A")
    git(node, folder, "commit", "-qm", "files")
    return folder


def _set_up(node: Node, agents: Agents) -> None:
    node.settings = f'rules = {json.dumps(RULES)}\nterminals.allow = "mine"\ntasks.carry = ["carried.txt"]\n'
    node.environ |= agents.environ
    node.environ |= {"OPENAI_BASE_URL": f"http://{agents.models.address}/v1", "OPENAI_API_KEY": f"key-of-{node.name}"}
    settings = {"prefersReducedMotion": True, "permissions": {"defaultMode": "acceptEdits"}}
    (node.user / ".claude/settings.json").write_text(json.dumps(settings))
    agents.skip_offer_of_auto_mode()
    for agent in AGENTS:
        agents._trust_folder(agent, node.user / "shop")


@contextmanager
def open_scene(folder: Path) -> Iterator[Scene]:
    rights = Token.rights.fget

    def by_name(token: Token) -> frozenset[str]:
        return rights(replace(token, subject=VIA_RELAY) if token.name.startswith("relay") else token)

    with open_network(folder) as network, pytest.MonkeyPatch.context() as patch:
        patch.setattr(Token, "rights", property(by_name))
        # Phones are other machines. For a local caller, each request would search the files of all processes.
        patch.setattr("node.web.connections.find_peer", lambda *_: Peer("remote"))
        patch.setattr("node.web.phone_access.handlers.DEVICES_MAX", len(WAYS) * len(PHONES))
        laptop, mini, bens = map(network.node, ("laptop", "mini", "bens"))
        authority = Authority(network.folder)
        authority.issue("127.0.0.1")
        with open_agents(laptop) as of_laptop, open_agents(mini) as of_mini:
            shop = _make_project(laptop)
            for node in (mini, bens):
                git(node, node.user, "clone", "-q", str(shop))
            _set_up(laptop, of_laptop)
            _set_up(mini, of_mini)
            laptop.environ["SSL_CERT_FILE"] = str(authority.file)
            laptop.settings += (
                f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
                f'key = "{authority.key_file}"\n'
            )
            network.pair(laptop.up("--runs", "mine", "--api", "127.0.0.1:0"), mini.up("--runs", "mine"))
            network.pair(laptop, bens.up(), "--for", "ben")
            until("mini knows the colleague", lambda: mini.sees(bens))
            for node in (laptop, mini):
                write(node.home, {"carry/shop/carried.txt": CARRIED})
            mini.run("config", "add", "sessions.answer_from", "laptop")
            mini.run("config", "add", "policy", "allow owner=ben lend_key=yes cost_usd=1")
            scene = Scene(laptop, mini, bens, {"laptop": of_laptop, "mini": of_mini}, authority)
            for way in WAYS:
                for name, consents in PHONES.items():
                    scene.pair(f"{way}-{name}", *consents)
            yield scene
