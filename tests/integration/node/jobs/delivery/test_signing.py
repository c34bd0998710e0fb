"""The commits of a delivery, signed and compared with real git."""

from __future__ import annotations

import pytest
import trio

from node.jobs.delivery.branches import Branches
from node.jobs.delivery.find_forge import ForgeSettings
from node.jobs.delivery.remote import RemoteGit
from tests.support.fakes.job_home import refused
from tests.support.fakes.trees import git
from tests.unit.node.jobs.delivery.test_forge_trust import SITE, job

__all__ = ["job"]  # a fixture


@pytest.fixture
def branches(job):
    return Branches(job.line, SITE, ForgeSettings())


async def test_commits_are_signed_once_with_the_persons_key_and_a_later_stage_moves_on_top_unsigned(
    job, branches, tmp_path
):
    key, signers = tmp_path / "key", tmp_path / "signers"
    await trio.run_process(["ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key])
    signers.write_text(f"* {key.with_suffix('.pub').read_text()}")
    (tmp_path / ".gitconfig").write_text(f"[commit]\ngpgsign = true\n[gpg]\nformat = ssh\n[user]\nsigningkey = {key}\n")
    first = job.result({"a": "first"})
    second = job.result({"b": "second"}, first)

    signed = await branches.signer.rewrite(first, [job.end], signs=True)
    moved = await branches.signer.rewrite(second, [job.end], signs=False)

    log = git(job.top, "-c", f"gpg.ssh.allowedSignersFile={signers}", "log", "--format=%H %G?", f"{job.end}..{moved}")
    assert log.splitlines() == [f"{moved} N", f"{signed} G"]
    assert git(job.top, "diff", second, moved) == ""
    assert await branches.others(moved, job.end) == []
    line = await branches.signer.with_key("the command")
    assert line.startswith("ssh-agent -a ")
    assert f"ssh-add -- {key} && the command" in line


async def test_only_files_that_both_sides_changed_differently_conflict(job, branches):
    ours, theirs = job.result({"a": "ours", "b": "same"}), job.result({"a": "theirs", "b": "same", "c": "new"})
    assert await branches.conflicts(ours, theirs, job.end) == ["a"]


async def test_a_remote_that_cannot_be_read_is_not_taken_for_one_without_the_branch(job):
    settings = ForgeSettings(url="https://forge.localhost")
    site = await RemoteGit(job.line.context.environment).locate(job.top, "origin", "main", settings)
    with refused("git"):
        await Branches(job.line, site, settings).fetch("stage")
