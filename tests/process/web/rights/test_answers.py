"""What a typed yes at the pairing adds to a phone's answers, and that no phone of 0.8.0 gains or loses one."""

from __future__ import annotations

import itertools
import json
import os
import shutil
import subprocess
import sys
from pathlib import Path

from node.web.tokens import DIRECT, ON_LAN, VIA_RELAY
from tests.process.web.rights import answers
from tests.process.web.rights.answers import permitted
from tests.released.installation import V0_8_0
from tests.released.wheels import built

RELEASED = ["say", "manage", "allow_asked", "start", "spend", "edits"]


def test_the_phones_of_0_8_0_can_give_exactly_the_answers_that_they_could(tmp_path: Path):
    subsets = [list(some) for count in range(7) for some in itertools.combinations(RELEASED, count)]
    phones = list(itertools.product((DIRECT, ON_LAN, VIA_RELAY), subsets))
    shutil.unpack_archive(built(V0_8_0), tmp_path, "zip")
    script = "from node import __file__ as at; assert '/packages/' in at; import runpy, sys; "
    script += "runpy.run_path(sys.argv[1], run_name='__main__')"
    ran = subprocess.run(
        [sys.executable, "-c", script, answers.__file__],
        input=json.dumps(phones),
        env={**os.environ, "PYTHONPATH": f"{tmp_path}/hivemesh/packages"},
        cwd="/",
        stdout=subprocess.PIPE,
        text=True,
        check=True,
    )
    assert [permitted(way, consents) for way, consents in phones] == json.loads(ran.stdout)


def test_through_a_relay_a_yes_adds_an_agents_choices_and_the_wait_for_a_quota():
    assert set(permitted(VIA_RELAY, ["choose"])) ^ set(permitted(VIA_RELAY, [])) == {
        "choose",
        "question: first choice",
        "question: second choice",
        "question of a task: first choice",
        "question of a task: second choice",
        "quota: allow",
        "quota: first choice",
    }
    assert permitted(VIA_RELAY, ["full"]) == permitted(VIA_RELAY, [])


def test_full_control_adds_the_agents_own_dialogs_and_raises_no_limit():
    full = set(permitted(ON_LAN, ["full"]))
    released = set(permitted(ON_LAN, RELEASED))
    calls = ("call", "dangerous call", "call that a rule asks about", "plan of Codex")
    assert full - released == {
        "full",
        "choose",
        *(f"{call}: {answer}" for call in calls for answer in ("auto mode", "agent's rule")),
        *(f"dialog: {answer}" for answer in ("words", "first choice", "second choice", "choice with words")),
    }
    assert released - full == {"spend", "allow_asked", "limit: allow"}
