"""The rights that follow from the settings and from the person's answers."""

from __future__ import annotations

import os
from pathlib import Path
from types import SimpleNamespace

import pytest

from mesh.base.errors import Usage
from mesh.base.names import NodeId, base32
from node.base.config.decided import Decided, open_decided
from node.base.config.live import LiveSettings
from node.base.config.setting import check_value
from node.base.config.settings import load_settings, setting_of
from node.base.config.shared_rules import SharedRules, read_shared, store_shared
from node.base.home.paths import find_home
from node.base.peers.rights import BY_TRUST

ADMIN, MINI, RENEWED = (NodeId(letter * 16) for letter in (b"a", b"m", b"r"))


@pytest.fixture
def live_with(tmp_path: Path):
    def make(text: str = "") -> LiveSettings:
        home = find_home(str(tmp_path), {})
        home.config_file.write_text(text)
        live = LiveSettings(home, load_settings(home, {}), {}, lambda *_: None)
        live.admins = lambda: [ADMIN]
        live.own_keys = lambda: [ADMIN, MINI]
        live.members = lambda: [SimpleNamespace(node=node, is_in_fleet=True) for node in (ADMIN, MINI)]
        live.decided.state = Decided(trusted={base32(node): list(BY_TRUST) for node in (ADMIN, MINI)})
        return live

    return make


def test_a_machine_has_no_right_before_a_yes(live_with):
    live = live_with()
    live.decided.state = Decided(trusted={base32(ADMIN): list(BY_TRUST)})
    lacking = {(right, MINI) for right in BY_TRUST}
    assert live.rights().must_ask == live.run_settings().rights.must_ask == lacking
    assert live.task_answerers() == (ADMIN,)


def test_if_every_machine_has_a_no_none_may_answer(live_with):
    live = live_with()
    live.decided.state = Decided(trusted={})
    assert live.task_answerers(), "an empty list stands for all machines"
    assert {ADMIN, MINI}.isdisjoint(live.task_answerers())


def test_a_new_key_does_not_end_a_no(live_with):
    live = live_with(f'[must_ask]\nruns = ["{base32(MINI)}"]')
    live.keys_of = lambda node: [MINI, RENEWED] if node in (MINI, RENEWED) else [node]
    assert live.must_ask() == {("runs", MINI), ("runs", RENEWED)}


async def test_the_answer_about_receiving_work_is_stored_gives_no_right_and_outlasts_a_key(live_with):
    live = live_with()
    live.decided.state = Decided(trusted={})
    live.keys_of = lambda node: [MINI, RENEWED] if node in (MINI, RENEWED) else [node]
    rights = live.rights()
    await live.note_recipient(MINI, True)
    assert (live.run_settings().recipients, live.rights()) == ({MINI: True, RENEWED: True}, rights)
    await live.note_recipient(RENEWED, False)
    assert open_decided(os.path.dirname(live.decided.path)).state.recipients == {base32(RENEWED): False}


def test_admins_manage_only_with_the_setting_in_its_fleet_and_until_a_no(live_with):
    assert live_with().managers() == set()
    assert live_with(f'managed = true\n[must_ask]\nruns = ["{base32(ADMIN)}"]').managers() == set()
    live = live_with("managed = true")
    assert (live.managers(), live.task_answerers()) == ({ADMIN}, (ADMIN,))
    live.managed_has_ended = True
    assert live.managers() == set()


def test_only_the_machines_that_a_person_has_listed_are_approvers(live_with):
    live = live_with(f'answer_from = ["{base32(ADMIN)}", "{base32(MINI)}"]')
    assert live.approvers() == set()
    live.filled.state = frozenset({base32(MINI)})
    assert live.approvers() == {ADMIN}


def test_no_task_is_shown_the_home_the_agents_folders_or_keys(live_with, tmp_path: Path):
    live = live_with()
    folders = (tmp_path, Path.home() / ".ssh", *live.current.agent_folders["claude"])
    assert {str(folder.resolve()) for folder in folders} <= set(live.run_settings().hidden_folders())


def test_a_stored_line_for_all_machines_allows_nothing(tmp_path: Path):
    store_shared(str(tmp_path), SharedRules().with_line("00", "allow tool=Bash").with_line("01", "deny tool=Edit"))
    assert read_shared(str(tmp_path)).texts == ["deny tool=Edit"]


def test_no_setting_shows_tasks_all_homes():
    assert check_value(setting_of("tasks.sandbox_read"), ["/opt/tools"]) == ["/opt/tools"]
    with pytest.raises(Usage):
        check_value(setting_of("tasks.sandbox_read"), ["/home"])
