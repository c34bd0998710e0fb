"""A link that 0.7.0 gave out answers after the update."""

from __future__ import annotations

import shutil
import subprocess
from pathlib import Path

import pytest

from tests.fakes.ports import free_port
from tests.process.nodes import PROGRAM, PYTHONPATH, git, open_network, repository, until
from tests.released.installation import V0_7_0, uncompiled


@pytest.mark.skipif(not shutil.which("curl"), reason="needs curl")
def test_the_pin_and_the_token_of_an_old_link_still_work(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        old = uncompiled(V0_7_0)
        laptop = old.given_to(network.node("laptop")).up()
        shop = repository(laptop)
        (shop / "README.md").write_text("# Shop\n\n## Get started\n\nPlug it in.\n")
        git(laptop, shop, "add", "-A")
        git(laptop, shop, "commit", "-qm", "documents")
        laptop.run("share", "index", "build", cwd=shop)
        laptop.run("config", "set", "query.serve", f"127.0.0.1:{free_port()}")
        given = laptop.ask("share", "add", "shop", "--outsider", "--rate", "6000")
        assert "--pinnedpubkey" in given["curl"]
        laptop.end()

        laptop.program = PROGRAM
        laptop.environ["PYTHONPATH"] = PYTHONPATH
        laptop.up(listen=laptop.facts["listen"][0])
        command = ["sh", "-c", f"{given['curl']} --noproxy '*'"]
        until("it answers", lambda: b"Plug it in." in subprocess.run(command, capture_output=True).stdout)
        assert laptop.ask("share", "add", "shop", "--outsider")["page"] == given["page"], "the same fingerprint"
