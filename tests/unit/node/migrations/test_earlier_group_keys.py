"""Versions 0.1.0 and 0.2.0 gave the group key to every role. Both ends name such a machine, and the way out."""

from __future__ import annotations

import re
from types import SimpleNamespace
from typing import Any

from mesh.base.ports import Member
from node.base.peers.record_readers import warnings
from tests.unit.node.base.peers.test_trust import machine

LAPTOP, MINI = machine("laptop", "admin", "member"), machine("mini", "member")
OLD_WORKER, NEW_WORKER = machine("box", "worker"), machine("vm", "worker")


def said_on(me: Member) -> list[str]:
    keyring: Any = SimpleNamespace(
        has_group_key=lambda: me != NEW_WORKER, joined_keyless=lambda node: node == NEW_WORKER.node
    )
    others = [one for one in (LAPTOP, MINI, OLD_WORKER, NEW_WORKER) if one != me]
    replica: Any = SimpleNamespace(me=me, members=lambda: others)
    return warnings(keyring, replica)


def test_an_admin_is_told_of_the_worker_with_the_key_and_how_to_replace_it():
    (advice,) = said_on(LAPTOP)
    remove, *rest = re.findall(r"hivemesh ([^;]+)", advice)
    assert remove.startswith("machine remove 'box~")
    assert rest == ["invite --role worker", "machine leave --yes", "join -"]


def test_only_a_worker_with_the_key_warns_of_itself():
    (advice,) = said_on(OLD_WORKER)
    assert advice.startswith("this machine is neither member nor viewer")
    assert said_on(NEW_WORKER) == []
