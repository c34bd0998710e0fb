"""The file that an export chooses beside AGENTS.md, and its undo."""

from __future__ import annotations

import os

import pytest
import trio

from hive.knowledge.by_hand import Statement
from node.base.git.command import Git
from node.learning.sync.export import Exports
from node.learning.sync.hidden_instructions import hidden_in
from tests.support.fakes.learner import open_machine


@pytest.mark.parametrize(
    ("existing", "into_shared", "written", "imports"),
    [
        ("AGENTS.md", True, "AGENTS.md", []),
        ("api/AGENTS.md", False, "CLAUDE.md", ["@api/AGENTS.md"]),
        ("../AGENTS.md", False, ".claude/rules/hivemesh-lessons.md", []),
        ("my api/AGENTS.md", False, ".claude/rules/hivemesh-lessons.md", []),
    ],
)
async def test_an_export_keeps_instructions_in_force(tmp_path, existing, into_shared, written, imports):
    top = tmp_path / "src/shop"
    await trio.run_process(["git", "init", "-q", str(top)])
    (top / existing).parent.mkdir(exist_ok=True)
    (top / existing).write_text("Feed the ocelot.\n")
    with open_machine(tmp_path) as machine:
        lesson = await machine.curator.teach(Statement("Prices are cents.", project="shop"))
    exports = Exports(tmp_path / "exports")
    hidden = await hidden_in(Git(os.environ, time_limit_s=60, trusted_home=False), top)
    plan = exports.plan([lesson], None, tmp_path / "agent", str(top), hidden=hidden, into_shared=into_shared)
    assert plan.alternatives == (["AGENTS.md"] if into_shared else [])
    exports.apply(plan.edits)
    text = (top / written).read_text()
    assert ("Prices are cents." in text, [word for word in text.split() if "@" in word]) == (True, imports)
    exports.remove([copy for _, copy in exports.copies()])
    assert ((top / existing).read_text(), (top / written).exists()) == ("Feed the ocelot.\n", into_shared)


@pytest.mark.parametrize("own", ["@~/team/backend/AGENTS.md\n", "@docs/AGENTS.md\n", "Use tabs.\n"])
@pytest.mark.parametrize("hidden", [[], ["AGENTS.md"]])
async def test_a_removal_leaves_the_lines_that_the_person_added(tmp_path, own, hidden):
    top = tmp_path / "shop"
    await trio.run_process(["git", "init", "-q", str(top)])
    with open_machine(tmp_path) as machine:
        lesson = await machine.curator.teach(Statement("Prices are cents.", project="shop"))
    exports = Exports(tmp_path / "exports")
    exports.apply(exports.plan([lesson], None, tmp_path / "agent", str(top), hidden=hidden).edits)
    file = top / "CLAUDE.md"
    file.write_text(own + file.read_text())
    exports = Exports(tmp_path / "exports")
    exports.remove([copy for _, copy in exports.copies()])
    assert file.read_text() == own + "".join(f"@{name}\n" for name in hidden)
