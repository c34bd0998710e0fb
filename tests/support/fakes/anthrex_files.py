"""Files in the formats of anthrex."""

from __future__ import annotations

import json
from pathlib import Path

from node.cli.commands.self.imports.anthrex_files import folder_name

CONFIG = """
prefix = "C-a"
accent = "#89b4fa"
default_runtime = "shell"
scrollback_lines = 7000
[bell]
attention = true
done = true
[ui]
sidebar_width = 40
tree_keep_finished_secs = 300
[runtimes]
claude.command = "claude"
codex.command = "/opt/bin/codex-at-work"
[git]
enabled = true
poll_secs = 0
[orchestrator]
max_writers = 3
worker_sandbox = false
handoff_at_percent = 70
[orchestrator.brakes]
quota_pause_5h_percent = 85
[orchestrator.profile]
protected = ["deploy/**"]
[lessons]
distill = false
max_items = 4
known_min = 2
[models.implementer.small]
model = "claude:claude-sonnet-5"
effort = "low"
fallback = "codex:default"
[models.planner]
model = "claude:haiku"
[models.orchestrator]
model = "claude:opus"
[models.helpers.triage]
model = "claude:claude-haiku-4-5"
[models.brainstorm]
first = "claude:claude-opus-5-5"
second = "codex:default"
"""
PROFILE = r"""
languages = ["python"]
hub = []
source = ["src/**", "lib/{a,b}/**"]
protected = ["schema.sql"]
setup = "make deps"
check = "test -f a.txt"
single_test = "echo test {test} ... ok"
test_passed = 'test {test} \.\.\. ok'
output_filter = "failures-only"
[env]
BUILD = "{worktree}/out"
"""
MODELS = '[models.reviewer]\nmodel = "codex:gpt-6-sol"\neffort = "high"\n'
EDITS = """
[[edit]]
op = "amend_task"
task_id = "one"
brief = "WRITE one.txt amended"
[[edit]]
op = "add_task"
task = { id = "three", owns = ["three.txt"], brief = "WRITE three.txt hello", test_mode = "check" }
[[edit]]
op = "add_dep"
task_id = "three"
dep = "one"
"""
_TITLES = ("Run make gen first!", "Wrong idea", "Old idea", "Not decided")
LESSONS = "\n".join(
    [
        json.dumps(
            {
                "type": "distilled",
                "items": [
                    {
                        "layer": "procedural",
                        "title": title,
                        "body": "The schema is generated.",
                        "files": ["a.txt", "../x"],
                    }
                    for title in _TITLES
                ],
            }
        ),
        '{"type": "verdict", "id": "l-3932990795d181e7", "approved": true}',
        '{"type": "verdict", "id": "l-b22a77185b0e5e83", "approved": false}',
        '{"type": "verdict", "id": "l-b22a77185b0e5e83", "approved": true}',
        '{"type": "verdict", "id": "l-f2d10f25656dd7c4", "approved": true}',
        '{"type": "retired", "id": "l-f2d10f25656dd7c4", "reason": "forgotten"}',
        '{"type": "verd',
    ]
)


def write_files(config: Path, data: Path, top: Path) -> Path:
    """Write the settings, and the files of one repository, whose folder is returned."""
    folder = data / "repos" / folder_name(str(top))
    for path, text in (
        (config, CONFIG),
        (folder / "profile.toml", PROFILE),
        (folder / "models.toml", MODELS),
        (folder / "lessons.jsonl", LESSONS),
        (folder / "profile.meta.json", json.dumps({"confirmed_at": 1, "report": None, "project": str(top)})),
    ):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
    return folder
