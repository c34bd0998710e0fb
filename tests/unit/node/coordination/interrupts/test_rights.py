"""The table of who may interrupt whom."""

from __future__ import annotations

import itertools

import pytest

from node.coordination.interrupts.obey import BY_PERSON, lifted, ruling, source_of
from node.coordination.mail.message import INTERRUPTS
from node.coordination.roles.proven_caller import Party

SENDERS = ("person", "itself", "starter", "other")
OWN, ANOTHER, RULE = "mail:node:sender", "mail:node:another", "rule:7"


def rulings(kind: str, *pauses: str) -> str:
    return " ".join(ruling(kind, sender, BY_PERSON if sender == "person" else OWN, pauses) for sender in SENDERS)


@pytest.mark.parametrize("pauses", [(), (BY_PERSON,), (OWN,), (ANOTHER,), (RULE,)])
def test_agents_pause_stop_and_release_only_their_own(pauses: tuple[str, ...]) -> None:
    assert {kind: rulings(kind, *pauses) for kind in INTERRUPTS if kind not in ("resume", "unblocked")} == {
        "pause": "obey obey obey ask",
        "stop": "obey obey obey ask",
        "release": "obey obey ask ask",
        "compact": "obey obey obey tell",
        "input": "obey obey obey obey",
        "nudge": "tell tell tell tell",
        "reroute": "tell tell tell tell",
    }


@pytest.mark.parametrize("kind", ["resume", "unblocked"])
def test_a_pause_ends_only_by_who_set_it_or_a_person(kind: str) -> None:
    assert rulings(kind) == "tell tell tell tell"
    assert rulings(kind, OWN) == "obey obey obey obey"
    assert rulings(kind, BY_PERSON) == rulings(kind, ANOTHER) == "obey refuse refuse refuse"
    assert rulings(kind, RULE) == "refuse refuse refuse refuse"


def test_an_agent_lifts_nothing_but_its_own_pause() -> None:
    for count, sender in itertools.product(range(5), SENDERS[1:]):
        for pauses in itertools.combinations((BY_PERSON, OWN, ANOTHER, RULE), count):
            assert lifted(sender, OWN, pauses) == [OWN] * (OWN in pauses)
            assert lifted("person", BY_PERSON, pauses) == [one for one in pauses if one != RULE]


def test_no_agent_has_the_source_of_a_person_or_of_another_machine() -> None:
    parties = [
        Party("person", "a", "laptop"),
        Party("session", "a", "laptop", session="person"),
        Party("session", "b", "mini", session="person"),
    ]
    assert len({source_of(party) for party in parties}) == 3
