"""The detected command for the affected tests, in a real Cargo workspace."""

from __future__ import annotations

import os
import pwd
import re
import shutil
import subprocess

import pytest

from node.jobs.profile.detect.affected import affected_for
from node.jobs.profile.detect.files import Files

PACKAGES = {
    "base": "",
    "app": '[dependencies]\nbase = { path = "../base" }',
    "checks": '[dev-dependencies]\napp = { path = "../app" }',
    "apart": "",
}


@pytest.mark.skipif(shutil.which("cargo") is None, reason="needs cargo")
def test_a_package_is_tested_with_those_that_depend_on_it(tmp_path, monkeypatch):
    monkeypatch.setenv("RUSTUP_HOME", os.environ.get("RUSTUP_HOME", f"{pwd.getpwuid(os.getuid()).pw_dir}/.rustup"))

    def shell(command: str, stdin: str = "") -> str:
        done = subprocess.run(["sh", "-c", command], cwd=tmp_path, input=stdin, text=True, capture_output=True)
        assert done.returncode == 0, done.stderr
        return done.stdout

    (tmp_path / "Cargo.toml").write_text(f"[workspace]\nmembers = {list(PACKAGES)}\n")
    (tmp_path / "stray.rs").touch()
    for name, dependencies in PACKAGES.items():
        (tmp_path / name / "src").mkdir(parents=True)
        (tmp_path / name / "Cargo.toml").write_text(f'[package]\nname = "{name}"\nversion = "0.1.0"\n{dependencies}\n')
        (tmp_path / name / "src/lib.rs").write_text(f"#[test]\nfn of_{name}() {{}}\n")
    shell("cargo fetch")
    affected, trial = affected_for("cargo test --locked --workspace --lib && echo linted", Files({}))
    assert shell(trial).endswith("linted\n")

    def tested(paths: str) -> list[str]:
        output = shell(shell(affected, paths))
        assert output.endswith("linted\n")
        return sorted(re.findall(r"test of_(\w+) \.\.\. ok", output))

    assert tested("base/src/lib.rs\n") == ["app", "base", "checks"]
    assert tested("apart/src/lib.rs\nchecks/src/lib.rs\n") == ["apart", "checks"]
    for path in ("base/Cargo.toml", "base/src/deleted.rs", "stray.rs"):
        assert shell(affected, f"apart/src/lib.rs\n{path}\n") == ""
