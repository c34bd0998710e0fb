"""Candidates from CI files and manifests."""

from __future__ import annotations

import json
import os

import pytest

from node.jobs.profile.detect.candidates import CHECKS_MAX, find_candidates_untrusted
from node.jobs.profile.detect.ci import parse_ci_untrusted, skipped_tests
from node.jobs.profile.detect.files import FILE_BYTES_MAX, MANIFESTS, WORKFLOWS_MAX, Files, read_files
from tests.support.fakes.ci_files import GITLAB, PACKAGE, WORKFLOW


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
    server, web = "cd server && CI=1 python -m pytest -q tests", "cd web && npm run test:unit"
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


def candidates(files: dict[str, str]):
    return find_candidates_untrusted(Files({name: text.encode() for name, text in files.items()}, tuple(files)))


def package(**scripts: str) -> dict[str, str]:
    return {"package.json": json.dumps({"scripts": scripts})}


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        (
            {
                **workflow("uv run mypy src", "ruff check --fix", "ruff format", job="lint"),
                "pyproject.toml": "[tool.mypy]",
            },
            ["uv run mypy src"],
        ),
        (workflow("cargo fmt", "cargo clippy -- -D warnings", "pip install ruff"), ["cargo clippy -- -D warnings"]),
        (
            {**workflow("echo rustfmt clippy"), "Cargo.toml": ""},
            ["cargo clippy --all-targets", "cargo fmt --all --check"],
        ),
        (workflow("flake8 --exclude env --ignore E501 ."), ["flake8 --exclude .venv,env --ignore E501 ."]),
        (
            {
                **workflow("flake8 ."),
                ".flake8": "[flake8]\r\nextend-exclude =\r\n  a,\r\n  # why\r\n  *_pb2.py\r\nx = 1",
            },
            ["flake8 --extend-exclude=.venv,a,*_pb2.py ."],
        ),
        ({"Cargo.toml": "", "go.mod": ""}, ["go vet ./..."]),
        ({"pyproject.toml": '[tool.poe.tasks]\nlint = "ruff format --check ."\n'}, ["ruff format --check ."]),
        ({"tox.ini": "[testenv:x]\ndeps =\n  flake8\ncommands =\n  mypy {posargs:src}\n  black {x}\n"}, ["mypy src"]),
        ({"pyproject.toml": '[tool.tox.env.typing]\ncommands = [["mypy"], ["pytest"]]\n'}, ["mypy"]),
        (
            {".pre-commit-config.yaml": "- id: ruff\n- id: ruff-format\n"},
            ["ruff check --no-fix .", "ruff format --check ."],
        ),
        (package(lint="eslint .", typecheck="tsc", format="prettier -w ."), ["npm run lint", "npm run typecheck"]),
        (package(lint="eslint --fix .", test="npm run types && jest", types="tsc"), []),
    ],
)
def test_a_projects_files_give_its_linters(files, expected):
    assert [one.command for one in candidates(files).linters] == expected


@pytest.mark.parametrize(
    ("script", "expected"),
    [
        ("jest --ci", "node_modules/.bin/jest -t {test}"),
        ("vitest", "node_modules/.bin/vitest run -t {test}"),
        ("xo && nyc mocha --reporter spec test/", "node_modules/.bin/mocha test/ --reporter tap --grep {test}"),
        ("node --test test/*.js", "node --test --test-reporter=tap --test-name-pattern {test} test/*.js"),
    ],
)
def test_a_test_script_gives_the_command_for_one_test(script, expected):
    assert [one.command for one in candidates(package(test=script)).one_tests] == [expected]


def test_a_project_below_the_top_folder_is_read_without_making_a_profile_stale(tmp_path):
    (tmp_path / "api/src").mkdir(parents=True)
    (tmp_path / "api/go.mod").write_text("")
    (tmp_path / "api/go.sum").write_text("")
    (tmp_path / "link").symlink_to(tmp_path / "api")
    found = find_candidates_untrusted(files := read_files(tmp_path, ["", "api", "link", "gone"]))
    assert [one.command for one in (*found.checks, *found.linters)] == [
        "cd api && go test ./...",
        "cd api && go vet ./...",
    ]
    assert (found.paths.source, found.paths.generated, files.digests()) == (("api/src/**",), ("api/go.sum",), {})


def test_source_files_in_the_top_folder_count_but_not_tests_and_the_settings_of_tools():
    names = ("lib/", "config.js", "config.d.ts", "eslint.config.js", ".eslintrc.js", "test.js", "a.spec.ts", "setup.py")
    assert find_candidates_untrusted(Files({}, names)).paths.source == ("lib/**", "config.js", "config.d.ts")


def test_the_tests_of_ci_that_become_no_candidate_are_named():
    lines = (
        "pip install pytest && echo pytest",
        "pytest tests | tee log",
        "if test -d web; then npm test; fi",
        "for one in a b; do pytest $one; done",
        "tox -e ${{ matrix.env }}",
        "go test ./... || true",
    )
    workflow = "jobs:\n  test:\n    steps:\n      - run: |\n" + "".join(f"          {line}\n" for line in lines)
    assert list(skipped_tests(workflow.encode())) == ["npm test", "pytest $one", "tox -e ${{ ... }}", "go test ./..."]


def test_a_link_to_a_folder_is_neither_listed_as_one_nor_looked_into(tmp_path):
    (tmp_path / "outside").mkdir()
    (tmp_path / "outside/private.py").write_text("")
    (tmp_path / "top/src").mkdir(parents=True)
    (tmp_path / "top/tests").symlink_to(tmp_path / "outside")
    assert read_files(tmp_path / "top").names == ("src/", "tests")
