"""Agents' instruction files in an index of 0.6.0 stop reaching outsiders with the update, also on their host."""

from __future__ import annotations

import json
import urllib.request
from pathlib import Path

from tests.fakes.ports import free_port
from tests.process.nodes import PROGRAM, PYTHONPATH, git, open_network, repository, until
from tests.released.installation import V0_6_0, uncompiled

FILES = {
    "README.md": "# Export\n\nThe export writes a table.\n",
    "CLAUDE.md": "# Export\n\nThe export is faked.\n",
    "web/AGENTS.md": "# Export\n\nThe export goes to staging.\n",
    "docs/agents.md": "# Export\n\nThe export can be started by agents.\n",
    ".gitattributes": "*.md query-include\n",
}


def test_the_update_withholds_them_until_one_is_named(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        old = uncompiled(V0_6_0)
        laptop, mini = (old.given_to(network.node(name)).up() for name in ("laptop", "mini"))
        network.pair(laptop, mini)
        shop = repository(laptop)

        def build(files: dict[str, str]) -> str:
            for name, text in files.items():
                (shop / name).parent.mkdir(exist_ok=True)
                (shop / name).write_text(text)
            git(laptop, shop, "add", "-A")
            git(laptop, shop, "commit", "-qm", "documents")
            return laptop.run("share", "index", "build", "docs", "--yes", cwd=shop).err

        def served() -> set[str]:
            headers = {"Authorization": f"Bearer {token}", "Content-Type": "application/json"}
            request = urllib.request.Request(
                f"http://{address}/v1/projects/shop/ask", b'{"question": "export"}', headers
            )
            try:
                with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=30) as reply:
                    return {answer["citation"]["path"] for answer in json.load(reply)["answers"]}
            except OSError:
                return set()

        def warnings() -> str:
            return " ".join(laptop.ask("status")["warnings"])

        build(FILES)
        address = f"127.0.0.1:{free_port()}"
        laptop.run("config", "set", "query.tls", "false")
        laptop.run("config", "set", "query.serve", address)
        token = laptop.ask("share", "add", "shop", "--outsider", "--rate", "6000")["token"]
        mini.run("share", "index", "accept", "shop", "--from", "laptop")
        laptop.run("share", "index", "publish", "shop", "--to", "mini")
        assert "CLAUDE.md" in served()
        mini.end()
        laptop.end()

        laptop.program = PROGRAM
        laptop.environ["PYTHONPATH"] = PYTHONPATH
        laptop.up(listen=laptop.facts["listen"][0])
        [item] = until("it asks about mini", lambda: [one for one in laptop.ask("inbox") if "Trust" in one["what"]])
        laptop.run("allow", item["id"])
        [notice] = until("it says that it is the only admin", lambda: laptop.ask("inbox"))
        assert "machine key promote mini" in notice["command"]
        laptop.run("deny", notice["id"])
        laptop.end()
        laptop.up(listen=laptop.facts["listen"][0])
        assert until("it serves", served) == {"README.md", "docs/agents.md"}
        assert "faked" in laptop.run("share", "index", "ask", "shop", "export").out
        until("it warns of the host", lambda: "mini may serve shop with an old index" in warnings())
        mini.program = PROGRAM
        mini.environ["PYTHONPATH"] = PYTHONPATH
        mini.up(listen=mini.facts["listen"][0])
        until("mini has the new index", lambda: b"fake" not in (mini.home / "index/shop.db").read_bytes())

        assert "the whole repository" in build({"web/.gitattributes": "AGENTS.md query-include\n"})
        assert served() == {"README.md", "docs/agents.md", "web/AGENTS.md"}
        assert laptop.ask("inbox") == []
        laptop.run("share", "remove", "--outsider", "shop", "--yes")
        assert "docs/ (1), web/ (1)\n  README.md\n" in laptop.run("share", "add", "shop", "--outsider").err
