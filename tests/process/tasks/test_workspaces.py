"""Kept workspaces from the command line."""

from __future__ import annotations

from pathlib import Path

from tests.fakes.agents import needs
from tests.process.nodes import open_network, repository, until


@needs("npm")
def test_output_outlasts_a_subfolders_install_but_not_fresh_or_a_lower_limit(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        shop = repository(laptop, "shop")
        (shop / ".gitignore").write_text("*.o\n")
        (shop / "tests").mkdir()
        (shop / "tests/package.json").write_text("{}")
        (shop / "tests/.npmrc").write_text("offline=true\nupdate-notifier=false\n")
        run, count = ("--yes", "run", "mini", "--warm", "--auto-setup"), ("--", "sh", "-c", "printf x >>n.o; cat n.o")
        assert laptop.run(*run, *count, cwd=shop).out == "x"
        assert "npm install" in laptop.run(*run, "--", "true", cwd=shop / "tests").err
        assert laptop.run(*run, *count, cwd=shop).out == "xx"
        assert laptop.run(*run, "--fresh", *count, cwd=shop).out == "x"
        until("it is put back", lambda: list(mini.home.glob("repos/*/*.ws")))
        mini.ask("config", "set", "tasks.kept_bytes_max", "0", "--yes")
        until("it is deleted", lambda: not list(mini.home.glob("repos/*/*.ws")))
