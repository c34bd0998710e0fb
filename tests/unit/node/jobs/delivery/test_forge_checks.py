"""A forge's checks of a commit, and the request that opens a draft."""

from __future__ import annotations

import json
from types import SimpleNamespace
from typing import Any

import pytest
from msgspec.structs import replace

from node.jobs.delivery.forge import Check, Forge, Gitea, GitHub, verdict_of
from tests.unit.node.jobs.delivery.test_forge_trust import SITE, pull


def forge_of(kind: type[Forge], replies: dict[str, object]) -> tuple[Forge, list[Any]]:
    """Make a forge that answers by a part of the request; the list gets the bodies that it is sent."""
    sent = []

    async def request(method: str, path: str, body: bytes | None) -> tuple[int, bytes]:
        sent.extend([json.loads(body)] if body else [])
        reply = next(one for part, one in replies.items() if part in f"{method} {path}")
        return 200, reply if isinstance(reply, bytes) else json.dumps(reply).encode()

    site = replace(SITE, kind=kind.__name__.lower(), address="https://github.com/ana/shop")
    return kind(site, SimpleNamespace(request=request)), sent


@pytest.mark.parametrize(
    ("states", "verdict"),
    [
        ("", "none"),
        ("success skipped", "green"),
        ("success failure", "red"),
        ("failure pending", "pending"),
        ("success cancelled", "stopped"),
        ("action_required timed_out", "red"),
    ],
)
def test_checks_are_red_only_when_all_have_ended_and_green_only_when_none_has_stopped(states, verdict):
    assert verdict_of([Check("unit", state) for state in states.split()]) == verdict


async def test_only_the_newest_run_of_a_check_counts_for_each_workflow_and_event():
    runs = [(2, "success", 1, "push"), (1, "failure", 1, "push"), (3, "stale", 1, "pull_request"), (4, None, 2, "push")]
    checks = [
        {"id": id_, "name": "unit", "conclusion": end, "check_suite": {"id": id_}, "output": {"title": f"run {id_}"}}
        for id_, end, _, _ in runs
    ]
    workflows = [{"check_suite_id": id_, "workflow_id": workflow, "event": event} for id_, _, workflow, event in runs]
    forge, _ = forge_of(
        GitHub, {"/status": {}, "/check-runs": {"check_runs": checks}, "/actions/runs": {"workflow_runs": workflows}}
    )
    assert await forge.checks("abc") == [
        Check("unit", "success", "run 2", 2),
        Check("unit", "stale", "run 3", 3),
        Check("unit", "pending", "run 4", 4),
    ]


async def test_a_red_check_gets_the_log_of_its_own_run():
    jobs = [{"id": 7, "name": "unit", "head_sha": "abc"}, {"id": 8, "name": "unit", "head_sha": "other"}]
    replies = {"/jobs/7/logs": b"error: seven", "/jobs/9/logs": b"error: nine", "/jobs?": {"jobs": jobs}}
    checks = [
        Check("lint", "success"),
        Check("CI / unit (push)", "failure"),
        Check("build", "failure", "", 9),
        Check("outside", "error", "see there"),
    ]
    found = await forge_of(Gitea, replies)[0].failures("abc", checks)
    assert [one.words for one in found] == ["error: seven", "error: nine", "see there"]


@pytest.mark.parametrize(("kind", "title", "draft"), [(GitHub, "Title", True), (Gitea, "WIP: Title", None)])
async def test_a_draft_is_opened_in_the_way_of_its_forge(kind, title, draft):
    forge, sent = forge_of(kind, {"GET": [], "POST": pull(1, 1)})
    await forge.open("stage", "main", "Title", "", is_draft=True)
    assert [(one["title"], one.get("draft")) for one in sent] == [(title, draft)]


async def test_a_fork_is_a_reason_for_doubt():
    forge, _ = forge_of(GitHub, {"GET": {"full_name": "ana/shop", "fork": True, "permissions": {"push": True}}})
    (doubt,) = await forge.check()
    assert doubt.startswith("ana/shop is a fork")
