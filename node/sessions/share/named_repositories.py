"""Notes the repositories that a person means by the project names in a command. All functions block."""

from __future__ import annotations

import os
from collections.abc import Iterable

from node.base.config.gate_rules import parse_rule_untrusted
from node.base.projects.clones import note_clones
from node.base.projects.identity import identify
from node.base.projects.owners import named_tree
from node.hooks.gate.repository import remembered_folders

RESTRICTING_ACTS = ("pause", "stop", "end")
"""Values of ``then`` with which a ``when`` line only restricts."""


def project_of_line(line: str) -> str:
    """Return the project that a valid line restricts; empty if it names none, or a pattern."""
    rule = parse_rule_untrusted(line).compiled("rule ")
    name: str = rule.get("project", "")
    restricts = rule["action"] in ("deny", "ask", "limit") or rule.get("then") in RESTRICTING_ACTS
    return name if restricts and "*" not in name else ""


def note_named(gate_dir: str, names: Iterable[str], folder: str | None) -> None:
    """Look for projects around a command's folder, directly in it, and where hooks have been."""
    wanted = set(names) - {""}
    remembered = remembered_folders(gate_dir) if wanted else []
    for name in wanted:
        near = [folder, os.path.join(folder, name)] if folder else []
        trees = filter(None, (named_tree(one, name) for one in (*near, *remembered)))
        note_clones(gate_dir, [(identify(tree), tree.project() or name) for tree in trees])
