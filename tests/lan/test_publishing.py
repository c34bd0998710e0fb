"""A laptop behind a NAT publishes its index to a relay, which is all that the partner can reach."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Any

import pytest

from tests.lan.internet import Host, open_internet
from tests.process.nodes import git, until
from tests.process.query.test_mcp import FACT, QUESTION
from tests.support.fakes.query_server import index_files

PRIVATE = "The margin is 61 percent."
FILES = {
    "README.md": f"# Kettle\n\n## Get started\n\nPlug it in.\n\n## Descale the kettle\n\n{FACT}\n",
    "margin.md": f"# Margin\n\n{PRIVATE}\n",
    ".queryignore": "margin.md\n",
}


@dataclass
class World:
    laptop: Host
    vps: Host
    partner: Host
    pin: str

    def grant(self, *options: str) -> dict[str, Any]:
        return self.laptop.ask("share", "add", "kettle", "--outsider", "--rate", "6000", *options)

    def curl(self, path: str, *words: str) -> str:
        """Return the body of an answer, or an empty text for status 404."""
        words += ("-sk", "--pinnedpubkey", self.pin, "--path-as-is", "-w", "%{http_code}")
        out = self.partner.lab.run("partner", "curl", f"https://{self.vps.address}:8787{path}", *words).stdout
        assert out[-3:] in ("200", "404"), out
        return out[:-3] if out.endswith("200") else ""

    def get(self, grant: dict[str, Any], path: str, *words: str) -> str:
        return self.curl(f"/v1/projects/{path}", "-H", f"Authorization: Bearer {grant['token']}", *words)

    def ask(self, grant: dict[str, Any], question: str = QUESTION, project: str = "kettle") -> str:
        return self.get(grant, f"{project}/ask", "--json", json.dumps({"question": question}))


@pytest.fixture(scope="module")
def published(tmp_path_factory: pytest.TempPathFactory) -> Iterator[World]:
    with open_internet(tmp_path_factory.mktemp("publish")) as net:
        home = net.site("home")
        laptop, vps, partner = net.host("laptop", home).up(), net.host("vps").up(), net.host("partner")
        net.add_server(laptop, home, vps, "--role", "relay")
        index_files(laptop.user / "kettle", FILES, laptop.home / "index")
        index_files(vps.user / "own", {"README.md": FILES["margin.md"]}, vps.home / "index", "own")
        laptop.run("share", "index", "build", "--follow", cwd=laptop.user / "kettle")
        server = vps.begin(
            "--json", "share", "index", "serve", "--listen", "0.0.0.0:8787", "--tls", "--host-name", vps.address
        )
        pin = json.loads(server.stdout.readline())["pin"]
        refusal = laptop.fault("share", "index", "publish", "kettle", "--to", "vps", code=5)
        assert "accept kettle --from" in refusal["hint"]
        assert FACT.encode() not in vps.bytes_at_rest()
        vps.run("share", "index", "accept", "kettle", "--from", "laptop")
        assert "vps can read the whole index" in laptop.run("share", "index", "publish", "kettle", "--to", "vps").out
        yield World(laptop, vps, partner, pin)


@pytest.fixture
def world(published: World) -> World:
    if published.laptop.process.poll() is not None:
        published.laptop.up()
    until("the laptop is linked", lambda: published.laptop.sees(published.vps), 120)
    return published


def test_the_partner_is_answered_while_the_laptop_is_off_and_gets_a_commit_at_its_return(world: World) -> None:
    laptop, grant, ended, folder = world.laptop, world.grant(), world.grant(), world.laptop.user / "kettle"
    laptop.end()
    assert world.pin in grant["curl"]
    answer = json.loads(world.partner.lab.run("partner", "sh", "-c", grant["curl"]).stdout)
    assert answer["stale"] is False
    assert laptop.ask("share", "index", "verify", "-", "--repo", str(folder), stdin=json.dumps(answer))["checked"]
    assert FACT in world.get(grant, "kettle/docs/README.md")
    form = ("-d", f"token={grant['token']}", "--data-urlencode", f"question={QUESTION}")
    page = world.curl("/p/kettle", "-L", "-b", "", "-H", f"Origin: {grant['serve_at']}", *form)
    assert "vinegar for 37 minutes" in page
    assert "README.md" in page

    assert "vps was not reached" in laptop.run("share", "remove", "--outsider", ended["grant"]).err
    (folder / "README.md").write_text(FILES["README.md"] + "\nThen rinse it twice.\n")
    git(laptop, folder, "commit", "-qam", "Rinse")
    laptop.up()
    back_s = time.monotonic()
    until("the commit is served", lambda: "rinse it twice" in world.ask(grant))
    print(f"served {time.monotonic() - back_s:.1f} s after the laptop's return")
    assert not world.ask(ended)


def test_rotation_and_revocation_hold_at_the_next_request(world: World) -> None:
    laptop, old = world.laptop, world.grant()
    child = world.grant("--parent", old["grant"])
    assert FACT in world.ask(child)
    assert laptop.ask("share", "show", child["grant"])["uses"] == 1
    assert world.vps.ask("share", "audit", child["grant"])[-1]["question"] == QUESTION
    new = laptop.ask("share", "rotate", old["grant"], "--overlap", "0")
    assert [FACT in world.ask(one) for one in (old, new)] == [False, True]
    assert "vps refuses the token" in laptop.run("share", "remove", "--outsider", old["grant"]).out
    assert world.ask(new) == world.ask(child) == ""
    assert laptop.ask("share", "show", child["grant"])["uses"] == 1

    other = world.grant()
    world.vps.run("share", "remove", other["grant"], "--outsider")
    until("the source knows", lambda: laptop.ask("share", "show", other["grant"])["state"] == "revoked")
    assert not world.ask(other)


def test_no_token_reaches_another_project_or_a_file_that_is_not_indexed(world: World) -> None:
    vps, grant = world.vps, world.grant()
    own, foreign = (machine.ask("share", "add", "--outsider", "own") for machine in (vps, world.laptop))
    assert PRIVATE in world.ask(own, "margin", "own")
    assert world.ask(own) == world.ask(foreign) == world.ask(foreign, "margin", "own") == ""
    assert not world.ask(grant, "margin", "own")
    assert PRIVATE not in world.ask(grant, "what is in margin.md?")
    for path in ("margin.md", "../../own/docs/README.md", "..%2fown.db", str(vps.user / "own/README.md")):
        assert not world.get(grant, f"kettle/docs/{path}")
    assert vps.fault("share", "index", "accept", "own", "--from", "laptop", code=5)["reason"] == "taken"
    for words in (
        ("share", "add", "--outsider", "kettle"),
        ("share", "rotate", grant["grant"]),
        ("share", "index", "build", str(vps.user / "own"), "--project", "kettle", "--replace"),
    ):
        assert vps.fault(*words, code=5)["reason"] == "hosted"


def test_a_host_that_was_away_is_named_and_catches_up(world: World) -> None:
    laptop, vps, kept, ended = world.laptop, world.vps, world.grant(), world.grant()
    vps.end()
    assert "vps was not reached" in laptop.run("share", "remove", "--outsider", ended["grant"]).err
    assert "vps was not reached" in laptop.run("share", "index", "unpublish", "kettle", code=1).err
    vps.up()
    until("it is removed", lambda: "published_to" not in laptop.ask("share", "index", "status", "kettle"), 120)
    assert not world.ask(kept)
    assert FACT.encode() not in vps.bytes_at_rest()
    vps.run("share", "index", "accept", "kettle", "--from", "laptop")
    laptop.run("share", "index", "publish", "kettle", "--to", "vps")
    assert [FACT in world.ask(one) for one in (kept, ended)] == [True, False]


def test_another_machine_can_revoke_while_the_laptop_is_off_but_cannot_publish(world: World) -> None:
    laptop, net, grant = world.laptop, world.laptop.network, world.grant()
    mini = net.host("mini").up()
    mini.ask("join", laptop.ask("invite", "--trust")["link"])
    until("it knows the grant", lambda: grant["grant"] in mini.run("--json", "share", "list", "--outsider").out)
    until("it is linked", lambda: mini.sees(world.vps))
    laptop.end()
    index_files(mini.user / "kettle", FILES, mini.home / "index")
    assert mini.fault("share", "index", "publish", "kettle", "--to", "vps", code=5)["reason"] == "not_accepted"
    assert (
        mini.fault("share", "index", "publish", "kettle", "--to", "vps", code=5, CLAUDECODE="1")["reason"]
        == "agent_caller"
    )
    assert FACT in world.ask(grant)
    mini.run("share", "remove", "--outsider", grant["grant"])
    until("the token has ended", lambda: not world.ask(grant))
