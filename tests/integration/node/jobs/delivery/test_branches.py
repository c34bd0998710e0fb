"""The branches of a delivery, with real git."""

import os
from types import SimpleNamespace

import pytest
import trio

from mesh.base.errors import Refused
from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.remote import RemoteGit


async def test_nothing_is_pushed_to_a_remote_whose_address_changed_after_the_yes(tmp_path):
    environ, settings = (
        {"PATH": os.environ["PATH"], "HOME": str(tmp_path)},
        ForgeSettings("gitea", "https://git.example"),
    )

    async def git(*words: str) -> None:
        await trio.run_process(["git", *words], cwd=tmp_path, env=environ)

    await git("init", "-q", "-b", "main")
    await git("remote", "add", "origin", "https://git.example/me/shop")
    site = await RemoteGit(environ).locate(tmp_path, "origin", "main", settings)
    await git("remote", "set-url", "origin", "https://git.example/stranger/shop")
    context = SimpleNamespace(environment=environ, folder=tmp_path / "tasks")
    line = SimpleNamespace(base=SimpleNamespace(top=str(tmp_path)), context=context, job="job")
    with pytest.raises(Refused, match="stranger/shop") as refusal:
        await Branches(line, site, settings).push("1" * 40, "stage")
    assert refusal.value.reason == "other_remote"
