"""The base of a job, its merges and its ref, on real repositories."""

from __future__ import annotations

from pathlib import Path

import pytest

from mesh.base.errors import Refused
from node.jobs.branch.base import take_base
from node.jobs.state.actions import Inspect, Merge, MoveLine
from node.jobs.state.events import Done, Failed
from tests.support.fakes.job_lines import JOB, JobLine, make_context
from tests.support.fakes.ref_stores import store_of, stored_refs
from tests.support.fakes.trees import git, make_repository, write

TEXT = "".join(f"{number}\n" for number in range(20))


def seen(top: Path) -> list[str]:
    return [
        git(top, *words.split())
        for words in (
            "branch -av",
            "worktree list",
            "rev-parse HEAD",
            "status --porcelain",
            "ls-files -s",
            "stash list",
        )
    ]


async def test_steps_merge_as_objects_and_the_line_moves_by_compare_and_set(tmp_path):
    top = make_repository(tmp_path / "repo", {"a": TEXT})
    write(top, {"notes": "mine\n"})
    before = seen(top)
    job = await JobLine.start(top, tmp_path)
    base = job.end
    await job.step({"a": None, "b": TEXT})
    action = Merge(id="m", onto=job.end, old=base, new=job.result({"a": TEXT + "more\n"}, base), message="Add more")
    merged = await job.line.perform(action)
    assert await job.line.perform(action) == merged
    git(top, "gc", "-q", "--prune=now")
    await job.line.refs.lend()
    assert git(top, "show", f"{merged.commit}:b").endswith("more")
    assert git(top, "log", "-1", "--format=%P %s", merged.commit) == f"{job.end} Add more"
    assert isinstance(await job.line.perform(MoveLine(id="l", old=base, new=merged.commit)), Failed)
    for _ in range(2):
        assert await job.line.perform(MoveLine(id="l", old=job.end, new=merged.commit)) == Done(id="l")
    assert git(store_of(tmp_path, top), "rev-parse", f"refs/hivemesh/job/{JOB}/line") == merged.commit
    assert seen(top) == before
    git(top, "update-ref", "refs/hivemesh/" + "t" * 26, merged.commit)
    git(top, "update-ref", "refs/hivemesh/" + "u" * 26, "HEAD")
    await job.line.remove()
    assert stored_refs(tmp_path, top) == ["refs/hivemesh/" + "u" * 26]
    assert not list((tmp_path / "tasks").iterdir())


async def test_a_conflict_has_markers_and_no_hook_driver_or_attribute_applies(tmp_path):
    top = make_repository(tmp_path / "repo", {"a": "one\n", ".gitattributes": "* merge=own diff=own filter=own\n"})
    canary = f"touch {tmp_path}/ran"
    for name in ("merge.own.driver", "diff.own.textconv", "diff.own.command", "filter.own.clean", "filter.own.smudge"):
        git(top, "config", name, canary)
    write(top, {".git/hooks/reference-transaction": f"#!/bin/sh\n{canary}\n"})
    (top / ".git/hooks/reference-transaction").chmod(0o755)
    job = await JobLine.start(top, tmp_path)
    base = job.end
    await job.step({"a": "two\n", ".gitattributes": "* merge=union -diff\n"})
    merged = await job.merge({"a": "three\n"}, old=base)
    assert merged.conflicts == ("a",)
    assert git(top, "cat-file", "blob", f"{merged.commit}:a") == "<<<<<<< line\ntwo\n=======\nthree\n>>>>>>> step"
    assert (await job.line.perform(Inspect(id="i", old=job.end, new=merged.commit))).markers == ("a",)
    assert "+three" in await job.line.diff_text(job.end, merged.commit)
    assert (await job.line.diff_text(job.end, merged.commit, 120)).endswith("are not shown]\n")
    assert not (tmp_path / "ran").exists()


async def test_the_base_follows_the_rules_of_run(tmp_path):
    context = make_context(tmp_path)
    with pytest.raises(Refused, match="is in none"):
        await take_base(context, JOB, tmp_path)
    top = make_repository(tmp_path / "repo", {".gitignore": "private\n", ".hivemesh/setup": "true\n", "src/a": ""})
    write(top, {"private": "x", ".env": "x"})
    with pytest.raises(Refused, match=r"private: \.env") as refused:
        await take_base(context, JOB, top)
    assert refused.value.hint.endswith("or --keep: hivemesh task files --keep .env")
    with pytest.raises(Refused, match="setup script"):
        await take_base(context, JOB, top, yes=True)
    assert not stored_refs(tmp_path, top)
    taken = await take_base(context, JOB, top / "src", yes=True, setup_yes=True)
    assert (taken.base.branch, taken.base.folder, taken.notes) == (
        "main",
        "src",
        ("untracked files that the steps get too: .env",),
    )
    assert git(top, "ls-tree", "--name-only", taken.base.commit).split() == [".env", ".gitignore", ".hivemesh", "src"]


async def test_a_missing_commit_or_repository_fails_the_action_only(tmp_path):
    job = await JobLine.start(make_repository(tmp_path / "repo", {"a": ""}), tmp_path)
    assert isinstance(await job.line.perform(Inspect(id="i", old=job.end, new="1" * 40)), Failed)
    job.top.rename(tmp_path / "moved")
    assert (
        "no longer at"
        in (await job.line.perform(Merge(id="m", onto=job.end, old=job.end, new=job.end, message=""))).reason
    )
    await job.line.remove()
