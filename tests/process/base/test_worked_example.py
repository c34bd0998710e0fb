"""The examples of ``docs/internals/extending.md`` work as they are printed."""

from __future__ import annotations

import re
import shutil
import sys
from pathlib import Path

from tests.process.nodes import ROOT, open_network, until


def apply_example(copy: Path) -> set[str]:
    """Write the example's blocks into a copy of the source; returns the files that it touched."""
    page = (ROOT / "docs/internals/extending.md").read_text()
    blocks = re.findall(r"```(?:python|toml)\n(.*?)```", page, re.DOTALL)
    parts = re.findall(r"^# (node/[\w/.]+)(?:, before: (.*))?\n((?:(?!# node/).*\n)*)", "".join(blocks), re.MULTILINE)
    for name, following, code in parts:
        file = copy / name
        assert file.exists() == bool(following), name
        lines = file.read_text().splitlines(keepends=True) if following else []
        [place] = [at for at, line in enumerate(lines) if line.lstrip().startswith(following)] if following else [0]
        file.write_text("".join([*lines[:place], code, *lines[place:]]))
    return {name for name, _, _ in parts}


def test_nine_files_make_a_command_that_asks_all_machines_and_names_the_missing(tmp_path: Path) -> None:
    copy = tmp_path / "copy"
    for package in ("mesh", "node", "hive", "query"):
        shutil.copytree(ROOT / package, copy / package, ignore=shutil.ignore_patterns("*.pyc.*"))
    assert len(apply_example(copy) - {"node/tasks/result_handlers.py"}) == 9
    with open_network(tmp_path) as network:
        laptop, mini = network.node("laptop"), network.node("mini")
        for node in (laptop, mini):
            node.program = (sys.executable, "-E", "-P", str(copy / "node/__main__.py"))
            node.up()
        network.pair(laptop, mini)
        found = laptop.ask("machine", "disk")
        assert [one["name"] for one in found["machines"]] == ["laptop", "mini"]
        assert all(0 < one["free_bytes"] <= shutil.disk_usage(tmp_path).total for one in found["machines"])
        assert found["unheard"] == []
        mini.end()
        until("laptop misses mini", lambda: not laptop.sees(mini))
        ran = laptop.run("machine", "disk")
        assert [line.split()[0] for line in ran.out.splitlines()] == ["MACHINE", "laptop"]
        assert "mini" in ran.err
        assert "free disk space" in laptop.run("machine", "--help").out
