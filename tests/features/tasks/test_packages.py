"""After an automatic install, a run names the packages that differ from those at home."""

from __future__ import annotations

import json
import shutil
import subprocess
from pathlib import Path

import pytest

from tests.fakes.trees import write
from tests.features.fleet import open_network
from tests.process.nodes import repository


@pytest.mark.skipif(not shutil.which("npm"), reason="needs npm")
def test_other_packages_are_named_once_and_their_names_stay_here(tmp_path: Path):
    with open_network(tmp_path) as network:
        laptop, mini = network.mesh("laptop", "mini")
        top = repository(laptop, "shop")

        def npm(*words: str) -> None:
            subprocess.run(["npm", *words, "--cache", tmp_path / "npm"], cwd=top, check=True, capture_output=True)

        def run(*options: str) -> str:
            return laptop.run("run", "mini", "--yes", "--auto-setup", *options, "--", "true", cwd=top).err

        packed = []
        for name, version in (("zebra", "1.0.0"), ("zebra", "2.0.0"), ("only-at-home", "1.0.0")):
            write(tmp_path, {"package/package.json": json.dumps({"name": name, "version": version})})
            packed.append(shutil.make_archive(str(tmp_path / f"{name}{version}"), "gztar", tmp_path, "package"))
        shutil.copy(packed[0], top / "zebra.tgz")
        write(top, {".gitignore": "node_modules", ".npmrc": "offline=true\naudit=false", "package.json": "{}"})
        npm("install", "./zebra.tgz")
        assert "packages on" not in run("--warm")
        npm("install", "--no-save", *packed[1:])
        note = "packages on mini differ from your node_modules: zebra (1.0.0, here 2.0.0), only-at-home (missing there)"
        assert note in run("--warm")
        assert run("--warm") == ""
        assert note in run("-v")
        task = laptop.lines("run", "mini", "--yes", "--auto-setup", "--warm", "--", "true", cwd=top)[-1]
        assert [(row["name"], row["there"]) for row in task["differences"]["packages"]] == [
            ("zebra", "1.0.0"),
            ("only-at-home", None),
        ]
        assert b"only-at-home" not in mini.bytes_at_rest()
