"""Tests of the validation of agent tasks on both sides."""

from __future__ import annotations

import dataclasses

import pytest

from mesh.base.errors import Usage
from node.base.messages.agents import AgentSpec
from node.base.messages.prompt import PROMPT_BYTES_MAX
from node.base.messages.tasks import TaskSpec
from node.tasks.state.agent_spec import AgentRequest, agent_taking, checked_agent_request, is_valid_spec, last_agent


def test_an_agent_request_becomes_its_specification():
    agent_request = AgentRequest("-v\nfix it", "claude", "opus", "high", "2.50", ["Bash(make *)"])
    assert checked_agent_request(agent_request) == AgentSpec(
        "claude", "-v\nfix it", "opus", "high", 250, ("Bash(make *)",)
    )
    assert (
        len(checked_agent_request(AgentRequest("é" * (PROMPT_BYTES_MAX // 2), "codex")).prompt) == PROMPT_BYTES_MAX // 2
    )


@pytest.mark.parametrize(
    "change",
    [
        {"agent": "acme"},
        {"prompt": " \n"},
        {"prompt": "a\0b"},
        {"prompt": "\udcff"},
        {"prompt": "x" * (PROMPT_BYTES_MAX + 1)},
        {"prompt": "x" * 1_000_000},
        {"model": "--dangerous"},
        {"model": "a b"},
        {"effort": "-x"},
        {"budget_usd": "0"},
        {"budget_usd": "-1"},
        {"budget_usd": "1e3"},
        {"budget_usd": "nan"},
        {"rules": ["a\nb"]},
        {"rules": [" "]},
        {"rules": ["Bash"] * 65},
        {"rules": ["x" * 301]},
        {"rules": ["x" * 300] * 20},
        {"agent": "codex", "rules": ["Bash"]},
        {"agent": "codex", "budget_usd": "5"},
    ],
)
def test_an_invalid_agent_request_is_refused_with_one_line(change: dict[str, object]):
    with pytest.raises(Usage) as refused:
        checked_agent_request(dataclasses.replace(AgentRequest("fix it", "claude"), **change))  # type: ignore[arg-type]
    assert refused.value.message.isprintable()
    assert len(refused.value.message) < 200


@pytest.mark.parametrize(
    ("rule", "right"),
    [
        ("curl *", "'Bash(curl *)'"),
        ("Bash(make *", "'Bash(make *)'"),
        ("bash", "'Bash(bash)'"),
        ("Bash,Read", "--allow 'Bash(make *)'"),
        ("Bash make", "--allow 'Bash(make *)'"),
    ],
)
def test_a_rule_that_never_matches_is_refused_with_the_right_form(rule: str, right: str):
    with pytest.raises(Usage) as refused:
        checked_agent_request(AgentRequest("fix it", "claude", rules=[rule]))
    assert right in (refused.value.hint or "")
    valid = (
        "Bash",
        "Bash(make *)",
        "Read(//etc/**)",
        "WebFetch(domain:example.com)",
        "mcp__github",
        "mcp__github__get_issue",
        "mcp__github__*",
    )
    assert checked_agent_request(AgentRequest("fix it", "claude", rules=valid)).rules == valid


def test_a_specification_is_one_command_or_one_agent_task():
    agent = AgentSpec("claude", "fix it")
    command, agent_request = TaskSpec(1, (b"make",), "", None, None, 9), TaskSpec(2, (), "", None, None, 9, agent=agent)
    assert is_valid_spec(command)
    assert is_valid_spec(agent_request)
    bad = [
        dataclasses.replace(command, argv=()),
        dataclasses.replace(command, argv=(b"",)),
        dataclasses.replace(command, argv=(b"a\0",)),
        dataclasses.replace(command, kind=2),
        dataclasses.replace(agent_request, kind=1),
        dataclasses.replace(agent_request, argv=(b"make",)),
        *(
            dataclasses.replace(agent_request, agent=dataclasses.replace(agent, **change))
            for change in ({"prompt": "a\0"}, {"model": "--x"}, {"effort": "-x"}, {"rules": ("a\nb",)})
        ),
    ]
    assert not any(map(is_valid_spec, bad))


def test_the_default_agent_is_the_one_last_used():
    used = [(1, "shop", "codex"), (3, "other", "claude"), (2, "shop", "claude"), (9, "shop", "acme")]
    assert last_agent("shop", used) == ("claude", "last used in shop")
    assert last_agent("new", used)[0] == "claude"
    assert last_agent("new", used[:1]) == ("codex", "last used on this machine")
    assert agent_taking("--allow", *last_agent("new", used[:1])) == ("claude", "codex does not take --allow")
    assert last_agent("new", [])[0] == "claude"
    assert last_agent("new", [(1, "new", "gemini")])[1] == "the default; gemini takes a task only if you name it"
