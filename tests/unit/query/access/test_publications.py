"""The grants that a host takes from a source."""

import sqlite3
from contextlib import closing
from dataclasses import replace
from unittest.mock import AsyncMock, Mock

import pytest
import trio

from mesh.base.codec import encode
from mesh.base.crypto import Context, SigningKey
from mesh.base.errors import Refused
from node.base.messages.publishing import GRANTS_BYTES_MAX, SignedGrants, signed_bytes
from node.machines.access.publishing.host import Host
from query.access.grant_store import Register
from query.access.messages import GRANTS_MAX, GrantCopies, GrantCopy
from query.access.publications import NO_VERIFIER, Publication
from query.access.token import find_untrusted

HOSTED = Publication("p", "hosted", bytes(16), "laptop")


@pytest.fixture
def host(tmp_path):
    with closing(Register(tmp_path / "host.db")) as host:
        host.store_publication(HOSTED)
        yield host


def test_an_earlier_list_revives_no_token(register, host, noon):
    row, old = register.grant("p", ["query"], now=noon)
    first = register.copies("p")
    new = register.rotate(row.grant, 0, noon)[1]
    second = register.copies("p")
    for copies, works in ((first, [old]), (second, [new]), (first, [new]), ((), []), (second, [])):
        host.take_copies(HOSTED, copies, noon)
        assert [one for one in (old, new) if not host.predict(find_untrusted(one.encode()), "p", None, noon)] == works
    assert host.unpublished() == ([], [])


@pytest.mark.parametrize("field", ["grant", "parent"])
def test_a_source_can_neither_replace_nor_charge_a_grant_of_the_host(register, host, noon, field):
    own, _ = host.grant("own", ["query"], now=noon)
    register.grant("p", ["query"], now=noon)
    with pytest.raises(Refused):
        host.take_copies(HOSTED, [replace(register.copies("p")[0], **{field: own.grant})], noon)
    assert host.list() == [own]


def test_the_longest_list_fits_one_message():
    id, key, ms = bytes(10), bytes(32), 1 << 45
    copy = GrantCopy(id, ("project.query", "project.docs"), ms, ms, 6_000, 1_000_000, id, key, key, ms, ms)
    assert len(encode(GrantCopies((copy,) * GRANTS_MAX))) <= GRANTS_BYTES_MAX


def test_a_token_without_a_verifier_works_only_after_a_rotation(register, host, noon, tmp_path):
    row, old = register.grant("p", ["query"], now=noon)
    with closing(sqlite3.connect(tmp_path / "grants.db")) as db, db:
        db.execute("DELETE FROM verifier")
    assert register.copies("p")[0].verifier == NO_VERIFIER
    host.take_copies(HOSTED, register.copies("p"), noon)
    assert host.predict(find_untrusted(old.encode()), "p", None, noon).reason == "bad_secret"
    new = register.rotate(row.grant, 60, noon)[1]
    host.take_copies(HOSTED, register.copies("p"), noon)
    assert [one for one in (old, new) if not host.predict(find_untrusted(one.encode()), "p", None, noon)] == [new]


def test_grants_signed_with_another_key_or_nonce_are_refused(register, host, noon, tmp_path):
    register.grant("p", ["query"], now=noon)
    content, source = encode(GrantCopies(register.copies("p"))), SigningKey(bytes(32))
    node = Mock(home=Mock(index_dir=tmp_path, grants_db=tmp_path / "host.db"))
    node.get().grants, node.replica.member().public_key = host, source.public
    node.identity.mesh = node.replica.me.node = bytes(16)

    def send(key, nonce=None):
        async def reply(_):
            data = signed_bytes(bytes(16), nonce or talk.send.call_args.args[0].nonce, "p", content)
            return SignedGrants(content, key.sign(Context.GRANTS, bytes(16), data), "")

        talk = AsyncMock(expect=reply)
        trio.run(Host(node, Mock())._receive_grants, talk, HOSTED)

    for wrong in ((SigningKey(b"x" * 32),), (source, bytes(16))):
        with pytest.raises(Refused, match="signature"):
            send(*wrong)
    assert not host.list()
    send(source)
    assert host.list()


def test_a_host_makes_no_token_for_a_hosted_project_and_keeps_none_after_its_end(register, host, noon):
    row, token = register.grant("p", ["query"], now=noon)
    host.take_copies(HOSTED, register.copies("p"), noon)
    with pytest.raises(Refused, match="serves p for laptop"):
        host.grant("p", ["query"], now=noon)
    with pytest.raises(Refused, match="serves p for laptop"):
        host.rotate(row.grant, 0, noon)
    host.end_publication("p")
    with pytest.raises(Refused, match="no longer serves"):
        host.take_copies(HOSTED, register.copies("p"), noon)
    assert host.predict(find_untrusted(token.encode()), "p", None, noon).reason == "unknown"


def test_a_revocation_reaches_the_host(register, host, noon):
    _, token = register.grant("p", ["query"], label="ben", now=noon)
    host.take_copies(HOSTED, register.copies("p"), noon)
    register.revoke("ben", noon)
    host.take_copies(HOSTED, register.copies("p"), noon)
    assert host.predict(find_untrusted(token.encode()), "p", None, noon).reason == "revoked"
