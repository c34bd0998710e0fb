"""Invites for one's own and another person's machine, their list and their revocation."""

from __future__ import annotations

from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.features.fleet import open_network
from tests.process.coordination import operate
from tests.process.nodes import Network, Node, until


@pytest.fixture(scope="module")
def network(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Network]:
    with open_network(tmp_path_factory.mktemp("pairing")) as found:
        yield found


@pytest.fixture(scope="module")
def laptop(network: Network) -> Node:
    """The machine that founded the mesh the others join."""
    return network.node("laptop").up()


@pytest.fixture(scope="module")
def spare(network: Network) -> Node:
    """A machine alone in its own mesh, for joins that must fail."""
    return network.node("spare").up()


def test_another_persons_machine_makes_its_own_owner_key_and_keeps_it_as_an_admin(
    network: Network, laptop: Node
) -> None:
    ben = network.node("ben").up()
    joined = network.pair(laptop, ben, "--for", "ben")
    assert joined["owner"] == "ben"
    assert ben.ask("machine", "key", "show")["holds_owner_key"] is True
    assert (laptop.peer(ben)["mine"], laptop.peer(ben)["owner"]) == (False, "ben")
    assert ben.peer(laptop)["mine"] is False
    assert ben.ask("lesson", "list") == []

    own_key = (ben.home / "identity/owner.key").read_bytes()
    assert laptop.ask("machine", "key", "promote", "ben", "--yes")["owner_key"] is False
    until("it is an admin", lambda: "admin" in ben.ask("machine", "key", "show")["roles"])
    assert (ben.home / "identity/owner.key").read_bytes() == own_key


def test_open_invites_are_listed_and_can_be_revoked(network: Network, laptop: Node, spare: Node) -> None:
    """A link sent to the wrong person ends at once, with its code; the other invites stay open."""
    kept, wrong, coded = (
        laptop.ask("invite", "--trust", "--uses", "3"),
        laptop.ask("invite", "--for", "ben"),
        laptop.ask("invite", "--code"),
    )
    listed = {row["id"]: row for row in laptop.ask("invite", "list")}
    assert {kept["id"], wrong["id"], coded["id"]} <= set(listed)
    assert (listed[wrong["id"]]["owner"], listed[kept["id"]]["uses_left"], listed[kept["id"]]["joined"]) == (
        "ben",
        3,
        [],
    )
    assert wrong["link"] not in laptop.run("invite", "list").out
    for invite in (wrong, coded):
        assert laptop.ask("invite", "revoke", invite["id"][:10])["id"] == invite["id"]
    assert "no open invite" in laptop.fault("invite", "revoke", wrong["id"], code=2)["message"]
    assert laptop.fault("invite", "revoke", "", code=2)
    assert set(listed) - {row["id"] for row in laptop.ask("invite", "list")} == {wrong["id"], coded["id"]}
    assert spare.fault("join", wrong["link"], code=5)["reason"] == "used"
    assert spare.fault("join", coded["code"], code=5)["reason"] == "no_open_code"


def test_an_invite_for_a_second_person_of_my_own_name_warns(laptop: Node) -> None:
    owner = laptop.ask("machine", "key", "show")["owner"]
    assert "leave out --for" in laptop.run("invite", "--for", owner).err


def test_an_approval_counts_only_for_the_key_that_waits_and_a_no_keeps_it_out(laptop: Node, spare: Node) -> None:
    invite = operate(laptop, "invite", code=True, approve=True)
    with ThreadPoolExecutor(1) as pool:
        joining = pool.submit(spare.run, "join", invite["code"], code=5)
        key = until("it asks", lambda: operate(laptop, "invite.state", id=invite["id"])["asks"])["fingerprint"]
        assert not operate(laptop, "invite.answer", id=invite["id"], fingerprint="another key", allow=True)["counted"]
        assert operate(laptop, "invite.answer", id=invite["id"], fingerprint=key, allow=False)["counted"]
        assert f"shown there as spare with the key {key}" in joining.result().err
    assert not laptop.peer(spare)
