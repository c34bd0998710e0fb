"""Targets of the gate: rule lines, repositories' files, command lines and Codex's scripts."""

from __future__ import annotations

from hypothesis import strategies as st

from node.hooks.gate.check import check_call
from node.hooks.gate.compiled import compile_rules
from node.hooks.gate.rules.repository_file import parse_file_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.gate import corpus

RULES = compile_rules(['deny command="git push --force*"', "ask path=a/**", "deny url=a.org", 'allow command="ls *"'])
WORDS = sorted(
    {word for name in ("everyday_commands", "force_pushes") for line in corpus(name) for word in line.split(" ")}
)
LINES = st.lists(st.sampled_from(WORDS), max_size=10).map(lambda words: " ".join(words).encode())


def text(data: bytes) -> str:
    return data.decode(errors="surrogateescape")


def decide(tool: str, subject: str, rules=RULES) -> None:
    found = check_call(
        "/nowhere/gate",
        rules,
        agent="codex",
        session="",
        cwd="/nowhere/shop",
        tool=tool,
        tool_input=subject,
        remember=False,
    )
    assert found["reason"].isprintable()


GATE = {
    "node.base.config.gate_rules.parse_rule_untrusted": Target(
        lambda data: decide("Bash", "git push -f; curl a.org > a/b", compile_rules([text(data)])),
        (
            b'deny command="git push --force*" say="ask Ana"',
            b"ask path=a/** url=a.org",
            b'when errors=3 for=30s then=say:"go on"',
        ),
    ),
    "node.hooks.gate.rules.repository_file.parse_file_untrusted": Target(
        lambda data: [parse_file_untrusted(name, data) for name in ("rules", "policy.toml")],
        (b"# a\ndeny command=a\nallow tool=Bash\n", b'[deny]\ncommands = ["rm -rf"]\ntools = ["WebFetch"]\n'),
    ),
    "hive.shell.shell.read_line_untrusted": Target(
        lambda data: decide("Bash", text(data)),
        (b'for a in {b,c}; do cd $a && sudo rm -r "${a:-d}" $(cat <<E\n`e`\nE\n); done | xargs sh -c f > g',),
        ("hive.shell.shell_syntax.parse_untrusted",),
        near=LINES,
    ),
    "node.hooks.gate.tool_script.script_calls_untrusted": Target(
        lambda data: decide("exec", text(data)),
        (b'await tools.exec_command({cmd: "ls \\x61", workdir: `b`}); /* c */',),
    ),
}
