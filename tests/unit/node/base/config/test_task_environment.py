"""Variables that a task's environment contains, and those that it must not contain."""

from __future__ import annotations

import pytest

from node.base.config.task_environment import (
    _NEVER_SENT,
    PATH_FALLBACK,
    denied_variable,
    task_environment,
    why_never_sent,
)
from node.base.operations.caller import AGENT_MARKS, TASK_MARK


def build(own: dict[str, str]) -> dict[str, str]:
    return task_environment(own, task="abc", home="/t/home", temporary="/t/tmp", user="ana")


def test_nothing_of_the_nodes_own_environment_is_inherited():
    """API keys, agents' variables and loader switches of the node do not reach a task."""
    own = {
        "PATH": "/usr/bin:/bin",
        "HOME": "/home/ana",
        "ANTHROPIC_API_KEY": "canary",
        "CLAUDECODE": "1",
        "LD_PRELOAD": "/x.so",
        "GIT_DIR": "/x",
        "PYTHONPATH": "/x",
        "NODE_OPTIONS": "--x",
        "SSH_AUTH_SOCK": "/x",
        "HIVEMESH_HOME": "/x",
        "TERM": "xterm",
    }
    assert build(own) == {
        "PATH": "/usr/bin:/bin",
        "HOME": "/t/home",
        "TMPDIR": "/t/tmp",
        "LANG": "C.UTF-8",
        "TERM": "dumb",
        "USER": "ana",
        "LOGNAME": "ana",
        "HIVEMESH_TASK": "abc",
    }


def test_language_and_time_zone_are_those_of_the_worker():
    assert {"LANG": "de_DE.UTF-8", "TZ": "Europe/Berlin"}.items() <= build(
        {"LANG": "de_DE.UTF-8", "TZ": "Europe/Berlin"}
    ).items()


def test_a_path_never_searches_the_tree():
    assert build({"PATH": ".:bin::/usr/bin"})["PATH"] == "/usr/bin"
    assert build({"PATH": "."})["PATH"] == build({})["PATH"] == PATH_FALLBACK


KNOWN = [
    "LD_PRELOAD",
    "LD_LIBRARY_PATH",
    "LD_AUDIT",
    "DYLD_INSERT_LIBRARIES",
    "GLIBC_TUNABLES",
    "PATH",
    "BASH_ENV",
    "ENV",
    "SHELLOPTS",
    "PS4",
    "PYTHONPATH",
    "PYTHONSTARTUP",
    "PYTHONINSPECT",
    "PERL5OPT",
    "RUBYOPT",
    "NODE_OPTIONS",
    "NODE_PATH",
    "npm_config_script_shell",
    "JAVA_TOOL_OPTIONS",
    "DOTNET_STARTUP_HOOKS",
    "GIT_DIR",
    "GIT_SSH_COMMAND",
    "GIT_CONFIG_COUNT",
    "SSH_AUTH_SOCK",
    "SSH_ASKPASS",
    "ANTHROPIC_API_KEY",
    "ANTHROPIC_BASE_URL",
    "OPENAI_API_KEY",
    "CLAUDECODE",
    "CODEX_HOME",
    "HTTP_PROXY",
    "https_proxy",
    "ALL_PROXY",
    "no_proxy",
    "HOME",
    "TMPDIR",
    "HIVEMESH_TASK",
    "HIVEMESH_HOME",
    "ld_preload",
]


@pytest.mark.parametrize(
    "name",
    sorted(
        {
            *KNOWN,
            *AGENT_MARKS,
            TASK_MARK,
            *build({"TZ": "UTC"}),
            *(f"{head}X" for heads, _ in _NEVER_SENT.values() for head in heads.split()),
            *(one for _, names in _NEVER_SENT.values() for one in names),
        }
    ),
)
def test_variables_that_control_programs_are_never_sent(name: str):
    """Whatever the worker's settings say."""
    assert why_never_sent(name)
    assert name in denied_variable("mini", ["A", name], ["A", name])


@pytest.mark.parametrize("name", ["", "A=B", "A B", "1A", "A-B", "Ä", "A\n", "A\0", "x" * 65])
def test_invalid_variable_names_are_never_sent(name: str):
    assert why_never_sent(name) == "it is not a valid variable name"


def test_listed_variables_are_accepted():
    assert denied_variable("mini", ["DATABASE_URL", "GITHUB_TOKEN", "_x"], ["GITHUB_TOKEN", "DATABASE_URL", "_x"]) == ""
    assert "config add tasks.env API" in denied_variable("mini", ["API"], ["DATABASE_URL"])
