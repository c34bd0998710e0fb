"""Keys, models, stored records and the terms of idle work."""

from __future__ import annotations

import os

import msgspec
import pytest
from msgspec.structs import replace

from mesh.base.errors import OurFault, PeerFault, Usage
from node.base.agents.roles import ROLES
from node.base.config.settings import load_settings, set_setting
from node.base.home.paths import find_home
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.plan.profile_keys import check_value, model_rows, override, parse_profile_untrusted, read_typed
from node.jobs.profile import store
from node.jobs.profile.idle import Facts, IdleState, IdleTerms, parse_terms_untrusted, why_held, why_no_new_job
from node.jobs.profile.model_handlers import ask_agents, parse_choices_untrusted
from node.jobs.profile.record import Record, Version
from node.jobs.profile.remote import parse_copy_untrusted
from tests.support.fakes import ci_files
from tests.support.fakes.agents import PLACES

OLD_TABLE = """\
[models.implementer.small]
model = "claude:claude-sonnet-5"
effort = "low"
fallback = "codex:default"      # the model Codex is set to use

[models.reviewer]
model = "codex:gpt-6-sol"
effort = "high"

[models.helpers.triage]         # one helper; the others follow [models.helpers]
model = "claude:claude-haiku-4-5"

[models.brainstorm]             # the design flow's two brainstormers
first = "claude:claude-opus-5-5"
second = "codex:default"
"""


def test_the_table_of_anthrex_is_read_and_a_new_name_replaces_the_whole_row(tmp_path):
    home = find_home(str(tmp_path), {})
    home.config_file.write_text(OLD_TABLE)
    settings = load_settings(home, {})
    assert settings.warnings == ()
    assert model_rows(settings.models) == {
        "writer.small": ModelRow(Choice("claude", "claude-sonnet-5", "low"), Choice("codex")),
        "reviewer": ModelRow(Choice("codex", "gpt-6-sol", "high")),
        "helper": ModelRow(Choice("claude", "claude-haiku-4-5")),
        "brainstorm": ModelRow(Choice("claude", "claude-opus-5-5"), Choice("codex")),
    }
    set_setting(home, "models.writer.small.model", "codex:default")
    assert model_rows(load_settings(home, {}).models)["writer.small"] == ModelRow(Choice("codex"))
    assert "# the model Codex is set to use" in home.config_file.read_text()


@pytest.mark.parametrize(
    "text",
    [
        "models = 1",
        "models.lead = 1",
        "models.boss.model = 'claude'",
        "models.lead.model = 'claude:--help'",
        "models.lead.effort = 3",
        "models.a.b.c.d.e.f = 1",
    ],
)
def test_a_bad_row_is_a_warning_and_names_no_model(tmp_path, text):
    home = find_home(str(tmp_path), {})
    home.config_file.write_text(text)
    settings = load_settings(home, {})
    assert (len(settings.warnings), model_rows(settings.models)) == (1, {})


def test_a_plan_overrides_keys_and_rows_but_removes_no_protected_path():
    before = Profile(
        "make", protected=("a",), ok_on=("linux",), models=dict.fromkeys(ROLES, ModelRow(Choice("codex", "x", "low")))
    )
    after = override(before, {"check": "just", "protected": ["b"], "models": {"planner": {"model": "claude:default"}}})
    assert after == replace(
        before,
        check="just",
        protected=("a", "b"),
        ok_on=(),
        models=before.models | {"lead": ModelRow(Choice("claude"))},
    )


@pytest.mark.parametrize(
    ("key", "text", "value"),
    [
        ("source", "src/**, ./lib", ("src/**", "lib")),
        ("hub", '["a,b"]', ("a,b",)),
        ("hub", "[ab].c", ("[ab].c",)),
        ("env", "A=1 B='x y'", {"A": "1", "B": "x y"}),
        ("env", "", {}),
        ("source", "../x", None),
        ("env", "A", None),
        ("env", "LD_PRELOAD=x", None),
        ("check", "a\x1b[2Jb", None),
        ("test_one", "pytest", None),
        ("deliver", "pr", "pr"),
        ("deliver", "mail", None),
    ],
)
def test_typed_values(key, text, value):
    if value is None:
        with pytest.raises(Usage):
            check_value(key, read_typed(key, text))
    else:
        assert check_value(key, read_typed(key, text)) == value


@pytest.mark.parametrize(
    "more", ['affected = "true"', "env = {A = '1'}", "models = {}", "ok_on = []", "hub = ['/etc']", "#" * 70_000]
)
def test_an_agents_letter_has_only_its_keys(more):
    assert parse_profile_untrusted(ci_files.LETTER.encode()) == (
        Profile("make test", "pytest {test}", "passed", source=("src/**",)),
        "t.py",
    )
    with pytest.raises(Usage):
        parse_profile_untrusted((ci_files.LETTER + more).encode())


@pytest.mark.parametrize(
    "profile",
    [
        Profile(),
        Profile("a\nb"),
        Profile("a", env={"PATH": "x"}),
        Profile("a", models={"lead": ModelRow(Choice("claude", "-x"))}),
    ],
)
def test_a_copy_is_held_to_the_rules_for_a_person(profile):
    with pytest.raises(PeerFault):
        parse_copy_untrusted(msgspec.json.encode(Version(profile)))


async def test_the_store_is_bounded_keeps_its_state_after_a_failed_write_and_survives_damage(tmp_path, monkeypatch):
    monkeypatch.setattr(store, "REPOSITORIES_MAX", 2)
    profiles = store.ProfileStore(str(path := tmp_path / "profiles.json"))
    for key in "abac":
        await profiles.write(key, Record(key, unproved=("x",)))
    assert list(store.ProfileStore(str(path)).records()) == ["a", "c"]
    path.write_text(path.read_text().replace('"x"', '"y"'))
    assert list(store.ProfileStore(str(path)).records()) == []
    path.unlink()
    path.mkdir()
    with pytest.raises(OurFault):
        await profiles.write("a", Record())
    assert profiles.read("a").project == "a"


def test_the_lists_of_both_agents_are_read():
    assert parse_choices_untrusted("claude", ci_files.CLAUDE_MODELS.encode()) == {
        "claude:opus": ["low", "max"],
        "claude:haiku": [],
    }
    assert parse_choices_untrusted("codex", ci_files.CODEX_MODELS.encode()) == {
        "codex:big": ["high"],
        "codex:default": ["high"],
    }


@pytest.mark.skipif("HIVEMESH_AGENTS" not in os.environ, reason="needs Claude Code and Codex in HIVEMESH_AGENTS")
async def test_the_real_agents_list_their_models(tmp_path):
    found = await ask_agents(
        {"PATH": PLACES, "HOME": str(tmp_path)}, dict.fromkeys(("claude", "codex"), (tmp_path / "absent",))
    )
    assert "high" in found["claude:opus"]
    assert any(name.startswith("codex:gpt") for name in found)


def test_the_terms_of_idle_work():
    assert (parse_terms_untrusted(ci_files.IDLE.encode()), parse_terms_untrusted(b"")) == (
        IdleTerms(1_200, 2.5, 3, "any", 10),
        IdleTerms(),
    )
    for line in ("usd = nan", "usd = 0", "slots = 1.5", "slots = true", "after = 15", "power = []", "budget = 1"):
        with pytest.raises(Usage):
            parse_terms_untrusted(f"[idle]\n{line}".encode())


def test_idle_work_starts_once_in_an_absence_on_its_terms():
    state, minute = IdleState(is_on=True), 60_000
    away = Facts(now_ms=16 * minute, sign_ms=0)
    assert why_no_new_job(state, away, "") == why_no_new_job(state, away, "accepted") == ""
    for facts in (
        Facts(14 * minute, 0),
        Facts(16 * minute, 2 * minute),
        Facts(16 * minute, 0, on_battery=True),
        Facts(16 * minute, 0, quota_used=51),
    ):
        assert why_held(state, facts)
    for other in (
        replace(state, is_on=False),
        replace(state, since_ms=2 * minute),
        replace(state, begun_ms=15 * minute),
    ):
        assert why_no_new_job(other, away, "failed")
    assert all(why_no_new_job(state, away, job) for job in ("ready", "running", "held"))
    assert why_no_new_job(replace(state, begun_ms=15 * minute), Facts(40 * minute, 20 * minute), "discarded") == ""
