"""Conversion of claudectl's settings."""

import subprocess

import pytest

from mesh.base.errors import Usage
from node.base.config.file import read_keys
from node.hooks.gate.rules.claudectl_import import convert_untrusted, with_variables


@pytest.fixture
def convert(tmp_path):
    def parts(text):
        (tmp_path / "old.toml").write_text(text)
        return convert_untrusted(read_keys(tmp_path / "old.toml"))

    return parts


@pytest.mark.parametrize("head", ["[[rules]]", "[rules.x]", '[[rules]]\naction="deny"\nmatch_tool="First"\n[rules.x]'])
@pytest.mark.parametrize(
    ("body", "lines"),
    [
        (
            'action="Approve"\nmatch_tool=["Read","Grep"]\nmatch_status=["Needs Input"]',
            ["allow tool=Read", "allow tool=Grep"],
        ),
        ('action="approve"\nmatch_command=["cargo"]\nmatch_project="shop"', ['allow command="cargo *" project=shop']),
        (
            'action="deny"\nmatch_project=["shop"]\nmatch_last_error=true\nmessage="no"',
            ['deny errors=1 project="*shop*" say=no'],
        ),
        ('action="terminate"\nmatch_cost_above=20.0', ["when cost_usd=20 then=end"]),
        ('action="deny"\nmatch_file_conflict=true\nmatch_tool=["Edit"]', ["deny tool=Edit conflict=yes"]),
        ('action="send"\nmatch_status=["Idle"]\nmessage="go on"', ['when status=your_turn for=10m then="say:go on"']),
        ('action="approve"\nmatch_last_error=false', [""]),
        ('action="approve"\nmatch_tool=["Edit"]\nmatch_command=["src"]', [""]),
        ('action="approve"\nmatch_command=["a; b"]', [""]),
        ('action="terminate"\nmatch_status=["Idle"]', ["when status=your_turn for=10m then=end"]),
    ],
)
def test_rules_in_both_forms(convert, head, body, lines):
    parts = convert(f"{head}\n{body}")["First" in head :]
    assert [part.line for part in parts] == lines
    assert all(
        part.needs_yes != (part.line.startswith("deny") or part.line.endswith("then=end")) if part.line else part.note
        for part in parts
    )


@pytest.mark.parametrize(
    ("body", "cause"),
    [
        ('action="dney"', "rule x has the unknown action 'dney'"),
        ('match_tool=["Bash"]', "no action"),
        ('action="approve"\nmatch_comand=["ls"]', "unknown key match_comand"),
        ('action="approve"\nmatch_command=[""]', "none of them empty"),
        ('action="deny"\nmatch_cost_above=true', "wrong type"),
        ('action="send"\nmatch_status=["Wating"]', "not a status"),
        (f'action="deny"\nmatch_tool={["a"] * 999}\nmatch_project={["a"] * 999}', "more than 500"),
    ],
    ids=range(7),
)
def test_a_mistake_is_an_error_and_never_an_allow(convert, body, cause):
    with pytest.raises(Usage, match=cause):
        convert(f"[rules.x]\n{body}")


def test_every_other_key_is_converted_or_named(convert):
    parts = convert("""
        defaults = {notify = true, budget = 5.0}
        webhook = {url = "https://example.invalid/x", events = ["Finished"]}
        context.warn_threshold = 60
        health.loop_max_calls = 3
        models."gpt-4o".input_per_m = 1.25
        deny.tools = ["WebFetch"]
        [hooks]
        on_context_high = {run = "beep", timeout = 3}
        on_budget_warning.run = "beep"
        on_idle.run = "kill {pid}"
    """)
    assert [(part.line, part.needs_yes) for part in parts if part.line] == [
        ("when status=needs_you then=notify", False),
        ("limit usd=5 per=session then=ask", False),
        ("when status=ended then=webhook:https://example.invalid/x", True),
        ("deny tool=WebFetch", False),
        ("when context_pct=60 then=run:beep", True),
        ("when cost_usd=4 then=run:beep", True),
    ]
    named = "health.loop_max_calls models.gpt-4o.input_per_m hooks.on_context_high.timeout hooks.on_idle"
    assert [part.origin for part in parts if not part.line] == named.split()


@pytest.mark.parametrize(
    "argument", ["{cwd}:${cost}", "'{cwd}:${cost}'", '"{cwd}:${cost}"', "''\"\"{cwd}':'\"${cost}\""]
)
def test_a_placeholder_becomes_one_word_that_is_not_run(argument):
    folder = "a  $(echo ran) `echo ran` '\" *"
    environ = {"HIVEMESH_CWD": folder, "HIVEMESH_COST_USD": "1.5"}
    printed = subprocess.check_output(
        ["/bin/sh", "-c", with_variables(f"printf '[%s]' {argument}")], env=environ, text=True
    )
    assert printed == f"[{folder}:$1.5]"
