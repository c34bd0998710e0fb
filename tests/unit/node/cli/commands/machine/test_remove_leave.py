"""Which machines stay when admins are removed."""

from __future__ import annotations

from types import SimpleNamespace

from node.cli.commands.machine.remove_leave import _ask_who_stays, _Removal


def test_a_no_to_a_machine_is_not_overruled_by_the_default_of_a_second_admin():
    guest = {"node": "guest", "label": "guest", "kept": False, "joined": "2027-01-05T10:00:00Z"}
    old = guest | {"node": "old", "kept": True}
    removals = [
        _Removal(name, {"keep": []}, {"issued": issued})
        for name, issued in (("mini", [guest]), ("boss", []), ("nas", [old]))
    ]
    _ask_who_stays(SimpleNamespace(asks_person=lambda: True, ask_without_default=lambda *_, **__: "no"), removals)
    # An empty list would keep all that have a certificate of that admin for a day.
    assert [removal.args["keep"] for removal in removals] == [["none"], ["none"], ["old"]]
