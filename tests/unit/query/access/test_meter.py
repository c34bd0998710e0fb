import os
import random
import signal
import subprocess
import sys
from collections import Counter
from dataclasses import replace

import pytest
import trio

from mesh.base.errors import OurFault, Refused, Usage
from query.access.grant_store import PARENTS_MAX
from query.access.grants import Denied
from query.access.meter import DENIED_PER_MIN, FREE_PER_MIN
from query.access.token import DAY_MS, Token, mint
from tests.effort import soak_only
from tests.process.nodes import ROOT
from tests.support.fakes.grants import attempt, grant, later, outcome


def traced(register):
    statements = []
    for connection in (register._database._writer, register._database.reader):
        connection.exec_trace = lambda _, sql, __: statements.append(sql) is None
    return statements


async def test_revoked_unknown_and_foreign_requests_run_the_same_statements_in_the_same_order(register, noon):
    """Also when the client has been refused so often that its refusals are only counted."""
    parent, revoked = grant(register, noon, label="gone")
    child, expired = grant(register, noon, parent=parent.grant)[1], grant(register, noon, life_s=60)[1]
    row, rotated = grant(register, noon)
    valid = register.rotate(row.grant, 0, noon)[1]
    register.revoke("gone", noon)
    cases = [
        (revoked, "p", "revoked"),
        (child, "p", "revoked"),
        (valid, "never-existed", "project"),
        (mint(os.urandom).text(), "p", "unknown"),
        ("", "p", "unknown"),
        (Token(row.grant, "A" * 43).text(), "p", "bad_secret"),
        (expired, "p", "expired"),
        (rotated, "p", "rotated"),
    ]
    statements, now = traced(register), later(noon, 60_000)
    for count in (9, 8):
        runs = set()
        for token, project, reason in cases:
            statements.clear()
            assert await outcome(register, token, now, project=project) == reason
            runs.add(tuple(statements))
        assert [len(run) for run in runs] == [count]
        for token, project, _ in cases * DENIED_PER_MIN:
            await outcome(register, token, now, project=project)


async def test_requests_that_arrive_together_share_one_commit_and_its_failure(register, noon):
    token, found = grant(register, noon, per_day=10)[1], []
    statements = traced(register)

    async def ask():
        try:
            found.append(await outcome(register, token, noon))
        except OurFault:
            found.append("fault")

    for is_read_only in (1, 0):
        register._database._writer.pragma("query_only", is_read_only)
        async with trio.open_nursery() as nursery:
            for _ in range(16):
                nursery.start_soon(ask)
    assert sorted(found) == ["budget"] * 6 + ["fault"] * 16 + ["ok"] * 10
    assert statements.count("COMMIT") == 1


async def test_a_free_request_is_not_charged_but_limited(register, noon):
    _, token = grant(register, noon, per_day=1, rate_per_min=1)
    found = [
        await outcome(register, token, noon, is_free=True, project=None, scope=None) for _ in range(FREE_PER_MIN + 1)
    ]
    assert found == ["ok"] * FREE_PER_MIN + ["rate"]
    assert await outcome(register, token, noon) == "ok"


async def test_uncharged_requests_add_few_rows_a_day_and_hide_no_other_refusal(register, noon):
    token, revoked = grant(register, noon)[1], grant(register, noon, label="gone")[1]
    register.revoke("gone", noon)
    for second in range(300):
        now = later(noon, second * 1000)
        await outcome(register, "", now)
        await outcome(register, "", now, remote=f"2001:db8::{second}")
        await outcome(register, token, now, project="other")
        register.note_answer(
            await register.authorise_and_charge_untrusted(replace(attempt(token), is_free=True), now), "c0ffee", [], 1
        )
    assert [await outcome(register, one, now) for one in (revoked, token)] == ["revoked", "ok"]
    logged = Counter(row.reason for row in register.audit_rows(2000) if row.operation == "ask")
    assert logged == {"unknown": 250, "project": 100, "revoked": 1, "": 100 + 1}
    assert sum(row.quiet for row in register.audit_rows(2000)) == 4 * 300 - 450


async def test_children_share_the_budget_of_their_parent_and_end_with_it(register, noon):
    parent, token = grant(register, noon, label="firm", per_day=3)
    child, first = register.grant("p", ["query"], parent=parent.grant, now=noon)
    grandchild, second = register.grant("p", ["query"], parent=child.grant, now=noon)
    assert (child.expires_ms, child.budget.per_day) == (parent.expires_ms, 3)
    assert await outcome(register, token, noon) == "ok"
    assert (await register.authorise_and_charge_untrusted(attempt(second), noon)).as_json()["remaining"] == 1
    assert [await outcome(register, one, noon) for one in (first, second, token)] == ["ok", "parent_budget", "budget"]
    assert register.predict(child.grant, None, None, noon) == Denied("parent_budget", 43_200)
    assert {row.grant: row.uses for row in register.list()} == {parent.grant: 3, child.grant: 2, grandchild.grant: 1}
    register.revoke("firm", noon)
    assert [await outcome(register, one, noon) for one in (first, second)] == ["revoked"] * 2
    with pytest.raises(Refused, match="is revoked"):
        register.grant("p", ["query"], parent=child.grant, now=noon)


def test_a_child_allows_no_more_than_its_parent(register, noon):
    parent, _ = grant(register, noon)
    for more in (
        {"project": "q"},
        {"scopes": ["query", "docs"]},
        {"life_s": 3601},
        {"rate_per_min": 61},
        {"per_day": 101},
    ):
        with pytest.raises(Usage, match="more than its parent"):
            register.grant(**{"project": "p", "scopes": ["query"], **more}, parent=parent.grant, now=noon)
    for _ in range(PARENTS_MAX):
        parent, _ = grant(register, noon, parent=parent.grant)
    with pytest.raises(Refused, match="above it"):
        grant(register, noon, parent=parent.grant)


async def test_a_rotated_token_shares_the_budget_until_its_overlap_ends(register, noon):
    row, first = grant(register, noon)
    second = register.rotate(row.grant, 600, noon)[1]
    assert [await outcome(register, one, noon) for one in (first, second)] == ["ok", "ok"]
    assert register.list()[0].budget.used == 2
    third = register.rotate(row.grant, 30, noon)[1]
    assert [await outcome(register, one, later(noon, 29_999)) for one in (first, second, third)] == [
        "bad_secret",
        "ok",
        "ok",
    ]
    assert [await outcome(register, second, at) for at in (later(noon, 30_000), noon)] == ["rotated"] * 2
    with pytest.raises(Usage, match="24 hours"):
        register.rotate(row.grant, 86_401, noon)


async def test_a_clock_that_goes_back_refills_no_budget_and_revives_no_token(register, noon):
    _, token = grant(register, noon, per_day=1, life_s=3 * 86_400)
    midnight = later(noon, DAY_MS // 2)
    found = [await outcome(register, token, later(midnight, ms)) for ms in (-1, 0, -1, 1, -DAY_MS, 3 * DAY_MS, DAY_MS)]
    assert found == ["ok", "ok", "budget", "budget", "budget", "expired", "expired"]


async def test_the_owner_is_told_of_a_clock_that_was_ahead_and_can_reset_it(register, noon):
    short, (row, old) = grant(register, noon)[1], grant(register, noon, life_s=300 * 86_400, rate_per_min=1, per_day=2)
    ahead = later(noon, 200 * DAY_MS)
    new, made_ahead = register.rotate(row.grant, 600, ahead)[1], grant(register, ahead)[1]
    assert [await outcome(register, new, ahead, is_free=free) for free in (False, True)] == ["ok", "ok"]
    assert register.clock_warning(ahead) is None
    assert [await outcome(register, one, noon) for one in (short, new)] == ["expired", "rate"]
    assert "hivemesh share reset-clock" in register.clock_warning(noon)

    assert [register.reset_clock(noon) for _ in range(2)] == [ahead.wall_ms, None]
    assert register.clock_warning(noon) is None
    assert [await outcome(register, one, noon) for one in (short, new, made_ahead, old)] == [
        "ok",
        "ok",
        "ok",
        "rotated",
    ]
    assert await outcome(register, new, noon, is_free=True) == "ok"
    assert [await outcome(register, one, later(noon, 3_600_000)) for one in (new, made_ahead)] == ["budget", "expired"]
    assert await outcome(register, new, later(noon, DAY_MS)) == "ok"


CHARGERS = """
import os, sys, trio
from pathlib import Path
from mesh.base.clock import Now
from mesh.base.errors import OurFault
from tests.support.fakes.grants import Register, outcome

async def charge(token, answers):
    register, found = None, "ok"
    while found == "ok":
        try:
            register = register or Register(Path(sys.argv[1]), serving=True)
            found = await outcome(register, token, Now(int(sys.argv[2]), 0.0))
        except OurFault as fault:
            assert "locked" in fault.message
            continue
        os.write(answers, f"{os.getpid()} {found}\\n".encode())

for line in sys.stdin:
    if not os.fork():
        try:
            trio.run(charge, line.strip(), 1)
        except BaseException as error:
            os.write(1, f"0 {type(error).__name__}\\n".encode())
        os._exit(0)
"""
"""Forks a process for each token on stdin. None is waited for, so that its id stays its own until the end."""


@pytest.mark.parametrize(("budget", "kills"), [(500, 8), *soak_only((5000, 0), (5000, 200))])
def test_the_budget_is_exact_with_eight_processes_and_random_kills(tmp_path, register, noon, budget, kills):
    parent, token = grant(register, noon, rate_per_min=6000, per_day=budget)
    child, other = grant(register, noon, rate_per_min=6000, per_day=budget, parent=parent.grant)
    moments, answered, killed, ended = set(random.sample(range(1, budget // 2), kills)), 0, set(), set()
    words, pipe = [sys.executable, "-c", CHARGERS, str(tmp_path / "grants.db"), str(noon.wall_ms)], subprocess.PIPE
    with subprocess.Popen(
        words, stdin=pipe, stdout=pipe, text=True, bufsize=1, cwd=ROOT, start_new_session=True
    ) as forks:
        try:
            forks.stdin.write(f"{token}\n{other}\n" * 4)
            while len(ended - killed) < 8:
                pid, found = forks.stdout.readline().split()
                if found != "ok":
                    assert found.endswith(("budget", "rate"))
                    ended.add(pid)
                    continue
                answered += 1
                if answered in moments and pid not in killed:
                    os.kill(int(pid), signal.SIGKILL)
                    killed.add(pid)
                    forks.stdin.write(f"{random.choice((token, other))}\n")
        finally:
            os.killpg(forks.pid, signal.SIGKILL)
    assert bool(killed) == bool(kills)
    assert budget - len(killed) <= answered <= budget, "a kill loses at most the one answer that was charged already"
    logged = [row.grant for row in register.audit_rows(2 * budget) if (row.operation, row.outcome) == ("ask", "done")]
    assert len(logged) == budget
    assert {row.grant: row.budget.used for row in register.list()} == {
        parent.grant: budget,
        child.grant: logged.count(child.grant),
    }
    verdict = register.verify_audit(noon)
    assert (verdict.broken_at, verdict.cuts) == (None, [])
