"""Candidates from CI files and manifests."""

from __future__ import annotations

import os

import pytest

from node.jobs.profile.detect.candidates import CHECKS_MAX, find_candidates_untrusted
from node.jobs.profile.detect.ci import parse_ci_untrusted
from node.jobs.profile.detect.files import FILE_BYTES_MAX, MANIFESTS, WORKFLOWS_MAX, Files, read_files
from tests.fakes.ci_files import GITLAB, PACKAGE, WORKFLOW


def checks(files: dict[str, str]) -> list[str]:
    return [
        one.command
        for one in find_candidates_untrusted(
            Files({name: text.encode() for name, text in files.items()}, tuple(files))
        ).checks
    ]


def workflow(*steps: str, job: str = "build") -> dict[str, str]:
    return {
        ".github/workflows/ci.yml": f"jobs:\n  {job}:\n    steps:\n"
        + "".join(f"      - run: {step}\n" for step in steps)
    }


@pytest.mark.parametrize(
    "encode",
    [str.encode, lambda text: text.replace("\n", "\r\n").encode("utf-8-sig"), lambda text: text.encode("utf-16")],
)
def test_a_workflow_gives_the_tests_of_a_job_together_and_alone(encode):
    server, web = "cd server && python -m pytest -q tests", "cd web && npm run test:unit"
    assert parse_ci_untrusted("ci.yml", encode(WORKFLOW)) == [(0, f"({server}) && ({web})"), (0, server), (0, web)]


def test_gitlabs_scripts_are_read_without_what_installs_or_publishes():
    assert parse_ci_untrusted(".gitlab-ci.yml", GITLAB.encode()) == [(0, "cd api && go test ./...")]


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        ({"package.json": PACKAGE}, ["pnpm test"]),
        ({"package.json": '{"scripts": {"test": "jest"}}', "yarn.lock": ""}, ["yarn test"]),
        ({"package.json": '{"scripts": {"test": "x"}}', "bun.lock": ""}, ["bun run test"]),
        ({"package.json": '{"scripts": {"test": "echo \\"Error: no test specified\\" && exit 1"}}'}, []),
        ({"package.json": '{"scripts": {"test": 5}, "packageManager": "touch x@1"}'}, []),
        ({"Cargo.toml": "[workspace]\n", "go.mod": ""}, ["cargo test --workspace", "go test ./..."]),
        ({"Makefile": "test := 1\n.PHONY: test\nall check: a\n"}, ["make check"]),
        ({"justfile": "@test *args:\n  true\n"}, ["just test"]),
        (
            {"pyproject.toml": "[tool.pytest.ini_options]\n", "uv.lock": ""},
            ["uv run python -m pytest -q", "python3 -m pytest -q"],
        ),
        ({"tests/test_a.py": ""}, ["python3 -m pytest -q", "python3 -m unittest discover -s tests"]),
        ({"tox.ini": "", "noxfile.py": "def tests(session): ...\n"}, ["tox -e py", "nox -s tests"]),
        ({**workflow("./run-tests.sh"), "Makefile": "test:\n"}, ["./run-tests.sh", "make test"]),
        (workflow("python3 selftest.py"), ["python3 selftest.py"]),
        ({**workflow("ci/test-completion", job="test"), "Cargo.toml": ""}, ["cargo test"]),
        (workflow("pytest || true", "sudo make test", "npm ci", "echo test", "pytest $OPTIONS", "pytest \x1b[2J"), []),
    ],
)
def test_a_projects_files_give_the_candidates_for_its_checks(files, expected):
    assert checks(files) == expected


@pytest.mark.parametrize(
    "piece",
    [
        "- ",
        " ",
        "a:",
        "a:\n",
        " a: |\n",
        "'",
        "\\",
        "go ",
        "A=",
        "x/",
        "[",
        "test ",
        "- a:\n ",
        "addopts",
        "  - pytest a\n",
        "\n",
    ],
)
def test_hostile_files_give_few_candidates(piece):
    line = piece * (280 // len(piece))
    for text in (piece * (FILE_BYTES_MAX // len(piece) // 64), "test:\n script:\n" + f"  - {line}\n" * 20):
        assert len(checks(dict.fromkeys(MANIFESTS, text))) <= CHECKS_MAX


def test_a_work_tree_is_read_without_links_and_pipes_and_within_bounds(tmp_path):
    top, outside = tmp_path / "top", tmp_path / "outside"
    for folder in (top / ".github/workflows", outside):
        folder.mkdir(parents=True)
    (outside / "setup").write_text("secret")
    (top / ".hivemesh").symlink_to(outside)
    (top / "Makefile").symlink_to(outside / "setup")
    os.mkfifo(top / "go.mod")
    (top / "Cargo.toml").write_bytes(bytes(FILE_BYTES_MAX + 1))
    for name in (*map(str, range(WORKFLOWS_MAX)), "tests"):
        (top / f".github/workflows/{name}.yml").write_text("")
    contents = read_files(top).contents
    assert [path for path in contents if not path.startswith(".github")] == ["Cargo.toml"]
    assert (len(contents), len(contents["Cargo.toml"]), next(iter(contents))) == (
        WORKFLOWS_MAX + 1,
        FILE_BYTES_MAX,
        ".github/workflows/tests.yml",
    )
    assert read_files(tmp_path / "gone") == Files({})
