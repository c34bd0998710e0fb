"""A machine that is paired beside 0.5.0 gets no right without a person's yes."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.phones import Authority, Visitor
from tests.fakes.ports import free_port
from tests.features.machines.test_introductions import add, only_item, speakers
from tests.process.nodes import open_network, until
from tests.process.terminals import ask
from tests.released.installation import V0_5_0, Installation


def test_an_old_machine_grants_nothing_and_passes_on_no_yes_of_its_phone(tmp_path: Path) -> None:
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        old = Installation(tmp_path / "released", V0_5_0).given_to(network.node("old"))
        authority = Authority(network.folder)
        authority.issue("127.0.0.1")
        old.environ["SSL_CERT_FILE"] = str(authority.file)
        old.settings += (
            f'[phone]\ninterface = "lo"\nport = {free_port()}\ncertificate = "{authority.certificate_file}"\n'
            f'key = "{authority.key_file}"\n'
        )
        network.pair(laptop, old.up("--api", "127.0.0.1:0"))
        until("mini sees the old machine", lambda: mini.sees(old))
        mini.run("machine", "trust", "old", "--terminals", "mine", "--sessions", "yes")
        third = add(laptop, "third")
        item = only_item(old, "May third")

        url = ask(old, "phone", name="phone", say=True, manage=True, start=True, allow_asked=True)["url"]
        phone = Visitor(url, authority).login()
        with phone.open(f"/api/inbox/{item['id']}", {"digest": item["digest"], "answer": "allow"}) as reply:
            assert b"a device cannot give this answer" in reply.read()
        assert speakers(mini) == {old.id}

        old.run("allow", item["id"])
        assert speakers(mini) == {old.id, third.id}
        assert speakers(old) == set()
