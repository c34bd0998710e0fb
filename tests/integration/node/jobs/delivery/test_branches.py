"""The branches of a delivery, with real git."""

import os
from types import SimpleNamespace
from unittest.mock import AsyncMock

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
    line = SimpleNamespace(base=SimpleNamespace(top=str(tmp_path)), context=context, job="job", refs=AsyncMock())
    with pytest.raises(Refused, match="stranger/shop") as refusal:
        await Branches(line, site, settings).push("1" * 40, "stage")
    assert refusal.value.reason == "other_remote"


@pytest.mark.parametrize("place", ["plain", "linked", "local", "global", "not executable", "elsewhere"])
async def test_a_hook_counts_exactly_when_git_itself_would_run_it(tmp_path, place):
    environ, top = {"PATH": os.environ["PATH"], "HOME": str(tmp_path)}, tmp_path / "shop"

    async def git(*words: str) -> int:
        words = ("git", "-c", "user.name=a", "-c", "user.email=a@example.com", *words)
        return (await trio.run_process(words, cwd=top, env=environ, check=False)).returncode

    top.mkdir()
    await git("init", "-q", "-b", "main")
    await git("init", "-q", "--bare", "../remote")
    await git("commit", "-qm", "one", "--allow-empty")
    hook = {"local": top / ".husky", "global": tmp_path / "hooks"}.get(place, top / ".git/hooks") / "pre-push"
    hook.parent.mkdir(exist_ok=True)
    hook.write_text("#!/bin/sh\nexit 1\n")
    hook.chmod(0o644 if place == "not executable" else 0o755)
    if place in ("local", "elsewhere"):
        await git("config", "core.hooksPath", ".husky")
    if place == "global":
        await git("config", "--global", "core.hooksPath", "~/hooks")
    if place == "linked":
        await git("worktree", "add", "-q", "../linked")
        top = tmp_path / "linked"
    context = SimpleNamespace(environment=environ, folder=tmp_path / "tasks")
    line, site = (
        SimpleNamespace(base=SimpleNamespace(top=str(top)), context=context),
        SimpleNamespace(repository="me/shop"),
    )
    is_refused = await git("push", "-q", "../remote", "main") != 0
    assert is_refused == (place not in ("not executable", "elsewhere"))
    assert await Branches(line, site, ForgeSettings()).must_run_hook() == is_refused
