"""Derives the candidates for a profile from CI files and manifests, the likeliest first."""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from node.jobs.plan.profile import Profile
from node.jobs.profile.detect.ci import parse_ci_untrusted, text_of
from node.jobs.profile.detect.files import JUSTFILES, MAKEFILES, WORKFLOWS, Files
from node.tasks.environment.detect import list_folders, plan_installs_untrusted
from node.tasks.environment.installers import INSTALLERS, LOCKS

FROM_CI_MAX = 3
"""Commands of CI files that are tried as the check; further ones are ignored."""
CHECKS_MAX = 8
"""Commands that are tried as the check; further ones are ignored."""
_LANGUAGES = {
    "python": r"pytest|unittest|\btox\b|\bnox\b",
    "javascript": r"\b(npm|npx|pnpm|yarn|bun|jest|vitest|mocha)\b",
    "rust": r"\bcargo\b",
    "go": r"\bgo test",
}
_PYTHON_TEST = re.compile(r"(.*/)?(test[^/]*|[^/]*_test)\.py")


class Check(NamedTuple):
    """A command that may be the full check.

    Attributes:
        source: The file from which it follows.
    """

    command: str
    source: str

    @property
    def language(self) -> str:
        """The one language whose tests it runs; empty if it may run all."""
        return next((language for language, words in _LANGUAGES.items() if re.search(words, self.command)), "")


class OneTest(NamedTuple):
    """A way to run one test.

    Attributes:
        passed: Text that it prints only if a test ran and passed.
        sample: A name for ``{test}`` that selects existing tests.
    """

    command: str
    passed: str
    sample: str


class Candidates(NamedTuple):
    """All that the files suggest.

    Attributes:
        paths: A profile with only the keys that need no proof.
        setup: The command that a missing ``.hivemesh/setup`` probably needs.
    """

    checks: tuple[Check, ...]
    one_tests: tuple[OneTest, ...]
    paths: Profile
    setup: str


def _text(files: Files, *paths: str) -> str:
    return "\n".join(text_of(files.contents.get(path, b"")) for path in paths).replace("\r", "\n")


def _from_ci(files: Files) -> list[tuple[int, Check]]:
    paths = [path for path in files.contents if path.startswith(WORKFLOWS) or path == ".gitlab-ci.yml"]
    ranks: dict[str, tuple[int, Check]] = {}
    found = [(*one, path) for path in paths for one in parse_ci_untrusted(path, files.contents[path])]
    for rank, command, path in sorted(found, key=lambda one: one[0]):
        ranks.setdefault(command, (rank, Check(command, path)))
    return list(ranks.values())[:FROM_CI_MAX]


def _from_recipes(files: Files) -> Iterator[Check]:
    for program, names, after in (
        ("make", MAKEFILES, r"[ \t]*:(?!:?=)"),
        ("just", JUSTFILES, r"(?: [*+]?\w+=\S+| \*\$?\w+)*[ \t]*:(?!=)"),
    ):
        if name := next((name for name in names if name in files.contents), ""):
            lines = [line[:200] for line in _text(files, name).split("\n")]
            heads = r"(?:[\w.-]+ )*{}(?: [\w.-]+)*" if program == "make" else "@?{}"
            targets = [
                target
                for target in ("test", "tests", "check", "ci")
                if any(re.match(heads.format(target) + after, line) for line in lines)
            ]
            yield from (Check(f"{program} {target}", name) for target in targets[:1])


def _from_scripts(files: Files) -> Iterator[Check]:
    for name in files.names:
        if re.fullmatch(r"(scripts?/(test|check)(\.sh)?|(run[_-]?)?(tests?|check)\.sh)", name):
            yield from (Check(f"./{name}", name), *[Check(f"sh {name}", name)] * name.endswith(".sh"))
            return


def _python_runners(files: Files) -> list[str]:
    managed = [f"{tool} run python" for tool in ("uv", "poetry", "pdm") if f"{tool}.lock" in files.names]
    return [
        *[".venv/bin/python"] * (re.search(r"venv|uv sync", _text(files, ".hivemesh/setup")) is not None),
        *managed[:1],
        "python3",
    ]


def _from_python(files: Files) -> tuple[list[Check], list[OneTest]]:
    tests = [name for name in files.names if _PYTHON_TEST.fullmatch(name)]
    stated = next(
        (
            name
            for name in ("pytest.ini", "pyproject.toml", "setup.cfg", "tox.ini", "noxfile.py")
            if "pytest" in _text(files, name)
        ),
        "",
    )
    checks, one_tests, runners = [], [], _python_runners(files)
    if stated or tests:
        checks += [Check(f"{runner} -m pytest -q", stated or tests[0]) for runner in runners]
        one_tests += [
            OneTest(f"{runner} -m pytest -q {{test}}", "passed", tests[0] if tests else ".") for runner in runners
        ]
        # Settings that are quiet already would lose the summary.
        if re.search(r"addopts.{0,200}[ \"']-q", _text(files, "pytest.ini", "pyproject.toml", "setup.cfg", "tox.ini")):
            one_tests = [one._replace(command=one.command.replace(" -q", "")) for one in one_tests]
    if tests and not stated:
        folder = tests[0].rpartition("/")[0]
        start = f" discover -s {folder}" if folder and f"{folder}/__init__.py" not in files.names else ""
        checks.append(Check(f"{runners[0]} -m unittest{start}", tests[0]))
        one_tests.append(OneTest(f"{runners[0]} -m unittest -v {{test}}", "... ok", tests[0]))
    with_tox = [name for name in ("tox.ini", "tox.toml") if name in files.contents] + ["pyproject.toml"] * (
        "[tool.tox" in _text(files, "pyproject.toml")
    )
    checks += [Check("tox -e py", name) for name in with_tox[:1]]
    if session := re.search(r"(?m)^def (tests?)\(", _text(files, "noxfile.py")):
        checks.append(Check(f"nox -s {session[1]}", "noxfile.py"))
    return checks, one_tests


def _package(files: Files) -> dict[str, Any]:
    try:
        found = json.loads(_text(files, "package.json"))
    except (ValueError, RecursionError):
        return {}
    return found if isinstance(found, dict) else {}


def _from_javascript(files: Files) -> tuple[list[Check], list[OneTest]]:
    package = _package(files)
    scripts = package.get("scripts")
    if not isinstance(scripts, dict):
        return [], []
    by_lock = [tool for tool, installer in INSTALLERS.items() if any(name in files.names for name in installer.locks)]
    stated = str(package.get("packageManager")).partition("@")[0]
    manager = next((name for name in (stated, *by_lock) if name in ("npm", "pnpm", "yarn", "bun")), "npm")
    names = [
        name
        for name in ("test", "test:unit", "test:ci", "check")
        if isinstance(scripts.get(name), str) and scripts[name] and "no test specified" not in scripts[name]
    ]
    checks = [
        Check(f"{manager} {'test' if name == 'test' and manager != 'bun' else f'run {name}'}", "package.json")
        for name in names[:1]
    ]
    words = " ".join(text for name, text in scripts.items() if name.startswith("test") and isinstance(text, str))
    one_tests = [
        OneTest(f"node_modules/.bin/{tool} -t {{test}}", "passed (" if " " in tool else "passed,", ".")
        for tool in ("vitest run", "jest")
        if tool.split()[0] in words
    ]
    if checks and "mocha" in scripts[names[0]]:
        one_tests.append(
            OneTest(f"{checks[0].command}{' --' * (manager == 'npm')} --reporter tap --grep {{test}}", "ok 1", ".")
        )
    return checks, one_tests


def _from_compilers(files: Files) -> tuple[list[Check], list[OneTest]]:
    checks, one_tests = [], []
    if "Cargo.toml" in files.contents:
        command = (
            "cargo test --workspace"
            if re.search(r"(?m)^\[workspace[\].]", _text(files, "Cargo.toml"))
            else "cargo test"
        )
        checks.append(Check(command, "Cargo.toml"))
        one_tests.append(OneTest(f"{command} {{test}}", "... ok", "t"))
    if "go.mod" in files.contents:
        checks.append(Check("go test ./...", "go.mod"))
        one_tests.append(OneTest("go test -v -run {test} ./...", "--- PASS", "Test"))
    return checks, one_tests


def _paths(files: Files) -> Profile:
    source = tuple(
        f"{name}**"
        for name in ("src/", "lib/", "app/", "cmd/", "pkg/", "internal/", "crates/", "packages/")
        if name in files.names
    )
    return Profile(source=source, generated=tuple(name for name in LOCKS if name in files.names))


def find_candidates_untrusted(files: Files) -> Candidates:
    """Derive the candidates: what CI runs comes first, then the repository's own recipes, then the usual command of
    each language.
    """
    from_ci, by_language = _from_ci(files), (_from_python(files), _from_javascript(files), _from_compilers(files))
    found = [check for rank, check in from_ci if rank == 0] + [*_from_recipes(files), *_from_scripts(files)]
    found += [check for rank, check in from_ci if rank == 1] + [check for checks, _ in by_language for check in checks]
    # A guess that passes would hide tests that fail, so it is tried only if nothing else is known.
    found = found or [check for _, check in from_ci]
    checks: dict[str, Check] = {}
    for check in found:
        checks.setdefault(check.command, check)
    installs = plan_installs_untrusted(
        list_folders(name for name in files.names if "/" not in name), "", files.contents
    )
    setup = "" if ".hivemesh/setup" in files.contents else " && ".join(install.command for install in installs)
    return Candidates(
        tuple(checks.values())[:CHECKS_MAX],
        tuple(one for _, tests in by_language for one in tests),
        _paths(files),
        setup,
    )


def sample_for(command: str, files: Files) -> str:
    """Return a name of existing tests for a person's ``test_one``; empty if none is known."""
    if re.search(_LANGUAGES["python"], command):
        tests = [name for name in files.names if _PYTHON_TEST.fullmatch(name)]
        return "test" if " -k" in command else tests[0] if tests else ""
    return next(
        (
            sample
            for words, sample in ((r"\bcargo\b", "t"), (r"\bgo test", "Test"), (r"jest|vitest|mocha", "."))
            if re.search(words, command)
        ),
        "",
    )
