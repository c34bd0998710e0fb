"""The targets of a job's tasks: the files for a worker, its report, and the verdict of a model."""

from __future__ import annotations

from contextlib import suppress

from mesh.base.codec import encode
from mesh.base.errors import Refused
from node.base.agents import config
from node.base.agents.catalog import TASK_AGENTS, task_part
from node.base.config.model_endpoint import Endpoint
from node.base.messages.agent_config import AgentConfig, ConfigFile
from node.base.messages.steps import HomeFile, StepFiles, StepReport
from node.jobs.work.model import parse_judgement_untrusted, parse_usage_untrusted
from node.tasks.agent.config import read_config_untrusted
from node.tasks.step.step_files import read_files_untrusted, read_report_untrusted
from tests.fuzz.target import Target
from tests.support.fakes.chat_server import completion


def _step_files(data: bytes) -> None:
    assert all(part and part[0] != "." for one in read_files_untrusted(data).files for part in one.name.split("/"))


def _agent_config(data: bytes) -> None:
    target = config.Target("/home/task", ["/tree/a"], ".", (), lambda _: (), is_auto=True)
    for kind in (task_part(name).config() for name in TASK_AGENTS):
        with suppress(Refused):
            for one in kind.install(read_config_untrusted(data), target).files:
                assert one.name.startswith((".claude/", ".codex/", ".agents/"))
                assert ".." not in one.name.split("/")


_CONFIG = AgentConfig(
    (
        ConfigFile(".claude/agents/a.md", b"---\nhooks: a\n---\n!`a` @/a"),
        ConfigFile(".codex/agents/a.toml", b'name="a"'),
    ),
    ('prefix_rule(["a"], "forbidden")', "Read(/a)"),
    '{"allow": ["Bash"], "hooks": {"Stop": [{}]}, "servers": {"a": {"command": "a"}}}',
)


def _judgement(data: bytes) -> None:
    passed, reasons = parse_judgement_untrusted(data)
    assert passed or "".join(reasons).encode()


STEP_TARGETS: dict[str, Target] = {
    "node.tasks.agent.config.read_config_untrusted": Target(_agent_config, (encode(_CONFIG),)),
    "node.tasks.step.step_files.read_files_untrusted": Target(
        _step_files, (encode(StepFiles((HomeFile("quotes/a.diff", b"+x\n"), HomeFile("status.json", b"{}")))),)
    ),
    "node.tasks.step.step_files.read_report_untrusted": Target(
        read_report_untrusted,
        (encode(StepReport((HomeFile("verdict.json", b"{}"),), "opus", 12, "WebFetch: x", 5, 9)),),
    ),
    "node.jobs.work.model.parse_usage_untrusted": Target(
        lambda data: parse_usage_untrusted(data, Endpoint("https://models.example/v1")),
        (b'{"model": "claude-haiku-4-5", "usage": {"prompt_tokens": 9, "completion_tokens": 2}}',),
    ),
    "node.jobs.work.model.parse_judgement_untrusted": Target(
        _judgement,
        (completion('{"verdict": "fail", "reasons": ["no test"]}'), completion("PASS")),
        ("node.learning.model.chat.completion_text_untrusted",),
    ),
}
