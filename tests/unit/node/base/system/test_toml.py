"""Other programs' TOML is read in version 1.1, within bounds."""

from __future__ import annotations

import datetime
import sys

import pytest

from node.base.agents.codex.registration import digest_of, has_plugin, with_plugin, without_plugin
from node.base.agents.config import parse_table
from node.base.system import toml
from node.base.system.toml import parse_toml_untrusted
from node.jobs.branch.manifests import restore_checks_untrusted
from node.tasks.environment.detect import parse_toml

NEWER = 'a = {\n  b = "\\e\\x41", # why\n  c = [10:15],\n}\nd = """x\ny"""\n'
VALUES = {"a": {"b": "\x1bA", "c": [datetime.time(10, 15)]}, "d": "x\ny"}


@pytest.mark.parametrize("text", [NEWER, "\ufeff" + NEWER.replace("\n", "\r\n")])
def test_version_1_1_gives_plain_values(text: str):
    for found in (parse_toml_untrusted(text), parse_toml(text), parse_table(text, is_toml=True)):
        assert found == VALUES
        assert type(found["a"]["b"]) is str


def test_a_long_text_on_one_line_is_no_long_key():
    assert parse_toml_untrusted(f'a = "{"Stop. " * 1000}"') == {"a": "Stop. " * 1000}


def test_a_large_lock_file_needs_no_budget(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(toml, "CALLS_MAX", 0)
    assert len(parse_toml_untrusted('[[package]]\nname = "a"\n' * 1000)["package"]) == 1000


@pytest.mark.parametrize(
    "text",
    ["a = 1\na = 2", "a = {b = 1, b = 2}", "a = " + "[" * 5000, "a." * 50_000 + "a = 1", "a = " + "9" * 5000],
    ids=["twice", "twice inline", "nested", "long key", "long number"],
)
def test_an_invalid_file_raises_value_error(text: str):
    with pytest.raises(ValueError, match=r"\w"):
        parse_toml_untrusted(text)


def test_a_file_that_takes_too_long_is_refused(monkeypatch: pytest.MonkeyPatch):
    monkeypatch.setattr(toml, "CALLS_MAX", 50_000)
    profiler = sys.getprofile()
    with pytest.raises(ValueError, match="too large"):
        parse_toml_untrusted(f"# {'.' * 300}\n" + "".join(f"a.b.c.d.e{n} = 1\n" for n in range(50)))
    assert sys.getprofile() is profiler


def test_the_plugin_of_codex_comes_and_goes_in_such_a_file():
    data = f"{NEWER}e = nan\nf = [nan]\n".encode()
    edited = with_plugin(data, "/x")
    assert has_plugin(edited, "/x")
    assert without_plugin(edited, digest_of(data)) == data


def test_a_job_keeps_a_new_dependency_in_such_a_manifest():
    old = '[dependencies]\nserde = {\n  version = "1",\n}\n'
    new = f'{old}rand = "0.9"\n'
    assert restore_checks_untrusted("Cargo.toml", old, new) == new
