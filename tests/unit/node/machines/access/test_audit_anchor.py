"""Records in the mesh outlast a restore of all files of the grants."""

from contextlib import closing
from dataclasses import replace

from mesh.base.clock import read_clock
from mesh.base.codec import encode
from mesh.records.kinds import AUDIT_HEAD, GRANT_REVOCATION
from mesh.records.schemas import AboutBody
from node.machines.access.audit_anchor import AuditAnchor
from node.machines.access.handlers import AccessHandlers
from query.access.grant_store import Register
from tests.support.fakes.grants import grant, outcome
from tests.support.fakes.overlays import founder, open_machine, until


async def test_the_mesh_shows_a_cut_log_and_ends_a_rotated_secret_again(tmp_path):
    path, now = tmp_path / "grants.db", read_clock()
    async with (
        open_machine(tmp_path / "one", founder()) as one,
        open_machine(tmp_path / "two", await one.invited("two")) as two,
    ):
        with closing(Register(path)) as register:
            row, old = register.rotate(grant(register, now)[0].grant, 0, now)
        backup = {file: file.read_bytes() for file in tmp_path.glob("grants.*")}
        with closing(Register(path)) as register:
            new = register.rotate(row.grant, 0, now)[1]
            await AccessHandlers(one.replica, register, one.sealer).publish()
            await AuditAnchor(one.replica, register, one.sealer).check(is_due=True)
        replayed = replace(row.rotation, rotated_ms=now.wall_ms + 1000)
        await until(lambda: two.replica.entries(AUDIT_HEAD))
        await two.replica.publish(GRANT_REVOCATION, b"replay", encode(AboutBody(one.id, encode(replayed))))
        await until(lambda: len(one.replica.entries(GRANT_REVOCATION)) == 2)
        for file, content in backup.items():
            file.write_bytes(content)
        with closing(Register(path)) as register:
            assert (await outcome(register, old, now), register.verify_audit(now).cuts) == ("ok", [])
            await AccessHandlers(one.replica, register, one.sealer).publish()
            await AccessHandlers(one.replica, register, one.sealer).apply()
            assert [await outcome(register, token, now) for token in (old, new)] == ["rotated", "ok"]
            for _ in range(2):
                await AuditAnchor(one.replica, register, one.sealer).check(is_due=False)
            assert [cut.question for cut in register.verify_audit(now).cuts] == [
                "row 3, known from the mesh, was missing"
            ]
