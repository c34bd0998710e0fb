import os
import subprocess
import sys
from contextlib import closing

import apsw
import pytest
import trio

from mesh.base.codec import Malformed, decode_untrusted, encode
from mesh.base.errors import OurFault
from query.access import grant_store
from query.access.grant_store import Register
from query.access.messages import RevocationBody
from query.access.revocation_file import merge_revocation_file
from tests.released.installation import V0_1_0
from tests.released.wheels import built
from tests.support.fakes.commands import call_here
from tests.support.fakes.grants import attempt, grant, later, outcome


def edit(folder, statement):
    with closing(apsw.Connection(str(folder / "grants.db"))) as raw, raw:
        raw.execute(statement)


@pytest.fixture
async def token(register, noon):
    """The token of a grant whose log has five rows."""
    token = grant(register, noon, label="ana")[1]
    for _ in range(4):
        await outcome(register, token, noon)
    return token


@pytest.mark.parametrize("kept", [4, 0])
async def test_a_cut_tail_shows_also_after_the_log_has_grown_again(tmp_path, register, token, noon, kept):
    edit(tmp_path, f"DELETE FROM audit WHERE number > {kept}")
    for _ in range(6):
        assert await outcome(register, token, noon) == "ok"
    ran = call_here(tmp_path, "share", "audit", "--verify")
    assert (ran.code, ran.out.count("row 5, known from grants.head, was missing")) == (1, 1)
    register.accept_cuts(noon)
    assert call_here(tmp_path, "share", "audit", "--verify").code == 0


async def test_a_removed_anchor_shows_and_an_older_one_shows_by_a_printed_head(tmp_path, register, token, noon):
    older = (tmp_path / "grants.head").read_bytes()
    await outcome(register, token, noon)
    head = call_here(tmp_path, "share", "audit", "--verify").out.split()[-1]
    assert [call_here(tmp_path, "share", "audit", "--head", one).code for one in (head, "5" + head[1:])] == [0, 2]
    edit(tmp_path, "DELETE FROM audit WHERE number > 5")
    (tmp_path / "grants.head").write_bytes(older)
    assert "row 6, known from --head" in call_here(tmp_path, "share", "audit", "--head", head).out
    (tmp_path / "grants.head").unlink()
    assert "grants.head was missing" in call_here(tmp_path, "share", "audit", "--verify").out


@pytest.mark.parametrize(
    "statement", ["DELETE FROM audit WHERE number < 3", "UPDATE audit SET at_ms = 'x', link = 1 WHERE number = 3"]
)
async def test_a_cut_start_and_values_of_other_types_break_the_chain(tmp_path, register, token, noon, statement):
    edit(tmp_path, statement)
    assert register.verify_audit(noon).broken_at == 3
    assert register.audit_json(9)


async def test_an_outsider_forges_no_line_and_leaves_no_secret(tmp_path, register, token, noon):
    hostile = "a\r\n1 0.0 forged x\x1b[2J\x9b\u202e\u2028\0\ud800"
    await outcome(register, token, noon, question=hostile)
    await outcome(register, token, noon, project=hostile, question=f"is {token} valid?")
    await outcome(register, "", noon, project=token, question=token.replace("_", "%5F"), refusal="token_in_url")
    lines = call_here(tmp_path, "share", "audit").out.split("\n")
    assert len(lines) == 1 + 8 + 1
    assert all(line.isprintable() for line in lines)
    assert register.audit_json(3)[0]["question"] == hostile
    assert not any(token[21:40] in repr(row) for row in register.audit_rows(9))
    assert register.verify_audit(noon).broken_at is None


async def test_the_quotes_of_an_answer_join_its_row(register, token, noon, monkeypatch):
    monkeypatch.setattr(grant_store, "UPKEEP_S", 0)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(register.run_upkeep)
        await trio.testing.wait_all_tasks_blocked()
        register.note_answer(
            await register.authorise_and_charge_untrusted(attempt(token), noon), "c0ffee", ["a1", "b2"], 1.26
        )
        while (row := register.audit_json(1)[0])["spans"] is None:
            await trio.lowlevel.checkpoint()
        nursery.cancel_scope.cancel()
    assert (row["label"], row["spans"], row["index_commit"], row["took_ms"]) == ("ana", ["a1", "b2"], "c0ffee", 1.3)


async def test_the_revocation_file_ends_the_tokens_that_a_backup_would_revive(tmp_path, noon):
    path, kept = tmp_path / "grants.db", tmp_path / "revoked"
    with closing(Register(path)) as register:
        (row, first), (_, revoked) = grant(register, noon), grant(register, noon, label="gone")
    backup = path.read_bytes()
    with closing(Register(path)) as register:
        register.revoke("gone", noon)
        second = register.rotate(row.grant, 0, noon)[1]
        merge_revocation_file(register, kept, noon)
        row, third = register.rotate(row.grant, 0, noon)
        merge_revocation_file(register, kept, later(noon, 7_200_000))  # A clock that is ahead must drop nothing.
    path.write_bytes(backup)
    with closing(Register(path)) as register:
        merge_revocation_file(register, kept, noon)
        assert [await outcome(register, one, noon) for one in (revoked, first, second, third)] == [
            "revoked",
            "bad_secret",
            "rotated",
            "ok",
        ]
        assert kept.read_text().count("\n") == 2
    with pytest.raises(Malformed):
        decode_untrusted(RevocationBody, encode(row.rotation), bytes_max=450)


async def test_a_server_whose_database_was_replaced_misses_no_revocation(tmp_path, noon):
    path = tmp_path / "grants.db"
    with closing(Register(path)) as register:
        token = grant(register, noon, label="ana")[1]
    backup = path.read_bytes()
    with closing(Register(path, serving=True)) as server:
        assert await outcome(server, token, noon) == "ok"
        for file in tmp_path.glob("grants.db*"):
            file.unlink()
        path.write_bytes(backup)
        with closing(Register(path)) as register:
            register.revoke("ana", noon)
        with pytest.raises(OurFault, match="replaced"):
            await outcome(server, token, noon)


OLD_SERVER = """
import sys, trio
from pathlib import Path
from mesh.base.clock import Now
from query import grants, permits
from query.register import Register
register, now = Register(Path("grants.db")), Now(int(sys.argv[1]), 0.0)
tokens = [register.grant("p", ["query"], label=label, life_s=3600, per_day=3, now=now)[1] for label in ("kept", "gone")]
register.revoke(tokens[1][4:20], now)
attempt = permits.Attempt(grants.open_untrusted("Bearer " + tokens[0]), "p", "project.query", "caf\\xe9", "")
trio.run(register.authorise_and_charge_untrusted, attempt, now)
print(*tokens, flush=True)
input()
trio.run(register.authorise_and_charge_untrusted, attempt, now)
"""


def test_a_released_database_opens_whole_even_under_its_running_server(tmp_path, noon):
    wheel = built(V0_1_0)
    words, pipe = [sys.executable, "-c", OLD_SERVER, str(noon.wall_ms)], subprocess.PIPE
    with subprocess.Popen(
        words, cwd=tmp_path, env=os.environ | {"PYTHONPATH": str(wheel)}, stdin=pipe, stdout=pipe, text=True
    ) as old:
        kept, gone = old.stdout.readline().split()
        with closing(Register(tmp_path / "grants.db", serving=True)) as register:
            old.communicate("\n")
            assert [trio.run(outcome, register, one, noon) for one in (gone, kept, kept)] == ["revoked", "ok", "budget"]
            verdict = register.verify_audit(noon)
    assert (old.returncode, verdict.rows, verdict.broken_at, verdict.cuts) == (0, 8, None, [])
    with closing(apsw.Connection(str(tmp_path / "grants.db.version-2"))) as copy:
        assert copy.execute("SELECT count(*) FROM audit").fetchall() == [(4,)]


def test_an_anchor_that_is_a_link_is_not_opened(tmp_path):
    (tmp_path / "grants.head").symlink_to(tmp_path / "elsewhere")
    with pytest.raises(OurFault, match=r"grants\.head cannot be opened"):
        Register(tmp_path / "grants.db").close()
    assert not (tmp_path / "elsewhere").exists()
