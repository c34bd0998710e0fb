"""Derives the candidates for a profile from CI files and manifests, the likeliest first."""

from __future__ import annotations

import posixpath
import re
from collections.abc import Iterator
from itertools import chain
from typing import NamedTuple

from mesh.base.text import decode
from node.jobs.plan.profile import Profile
from node.jobs.plan.profile_keys import ITEMS_MAX
from node.jobs.profile.detect.ci import COMMAND_CHARS_MAX, LINT, in_folder, parse_ci_untrusted, skipped_tests
from node.jobs.profile.detect.ci_file import read_ci_file
from node.jobs.profile.detect.files import INSTRUCTIONS, JUSTFILES, MAKEFILES, Files, is_ci_file
from node.jobs.profile.detect.instructions import stated_tests
from node.jobs.profile.detect.linters import find_linters, tools_of, without_venv
from node.tasks.environment.detect import parse_json, table
from node.tasks.environment.installers import INSTALLERS, LOCKS

FROM_CI_MAX = 3
"""Commands of CI files that are tried as the check; further ones are ignored."""
STATED_MAX = 3
"""Commands of the instructions for agents that are tried as the check; further ones are ignored."""
CHECKS_MAX = 12
"""Commands that are tried as the check; further ones are ignored."""
LINTERS_MAX = 8
"""Linters and type checkers that are tried as further parts of the check; further ones are ignored."""
_LANGUAGES = {
    "python": r"pytest|unittest|\btox\b|\bnox\b",
    "javascript": r"\b(npm|npx|pnpm|yarn|bun|jest|vitest|mocha|node --test)\b",
    "rust": r"\bcargo\b",
    "go": r"\bgo test",
}
_PYTHON_TEST = re.compile(r"(.*/)?(test[^/]*|[^/]*_test)\.py")
_SOURCE_FILE = re.compile(r"\w[\w.-]*\.([cm]?[jt]s|[jt]sx|py|go|rs|rb)", re.ASCII)
_NO_SOURCE = re.compile(r"(^|[._-])(tests?|spec)[._-]|\.conf(ig)?\.|^(setup|conftest|\w+file)\.")
"""Names of tests, and of the settings of tools."""


class Check(NamedTuple):
    """A command that may be the full check.

    Attributes:
        source: The file from which it follows.
    """

    command: str
    source: str

    @property
    def covers(self) -> set[tuple[str, str]]:
        """The folders and languages whose tests it runs; the top folder alone, without a language, if it may run
        all.
        """
        parts = self.command.split(") && (")
        return {
            (_folder_of(part), language)
            for part in parts
            for language in [name for name, words in _LANGUAGES.items() if re.search(words, part)] or [""]
        }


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
        linters: Further parts of the check, one for each tool and folder.
    """

    checks: tuple[Check, ...]
    one_tests: tuple[OneTest, ...]
    paths: Profile
    linters: tuple[Check, ...]
    skipped: tuple[Check, ...] = ()
    """Tests of the CI files that cannot become a part of a check."""
    unread: tuple[tuple[str, str], ...] = ()
    """The CI files and parts of them that were not understood, each with the reason."""


def _text(files: Files, *paths: str) -> str:
    return "\n".join(decode(files.contents.get(path, b"")) for path in paths).replace("\r", "\n")


def _folder_of(command: str) -> str:
    found = re.match(r"[( ]*cd ('[^']*'|\S+) &&", command)
    return found[1].strip("'").removeprefix("./").rstrip("/") if found else ""


def _ci_paths(files: Files) -> list[str]:
    return [path for path in files.contents if is_ci_file(path)]


def _from_ci(files: Files) -> list[tuple[int, Check]]:
    paths = _ci_paths(files)
    ranks: dict[str, tuple[int, Check]] = {}
    found = [(*one, path) for path in paths for one in parse_ci_untrusted(path, files.contents[path])]
    for rank, command, path in sorted(found, key=lambda one: one[0]):
        ranks.setdefault(command, (rank, Check(command, path)))
    return list(ranks.values())


def _from_instructions(files: Files, known: set[str]) -> list[Check]:
    found: dict[str, Check] = {}
    for path in INSTRUCTIONS:
        for command in stated_tests(files.contents.get(path, b"")):
            found.setdefault(command, Check(command, path))
    return [check for command, check in found.items() if command not in known][:STATED_MAX]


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


def _python_runners(files: Files, folder: str) -> list[str]:
    managed = [f"{tool} run python" for tool in ("uv", "poetry", "pdm") if f"{tool}.lock" in files.names]
    return [
        *managed[:1],
        # A setup puts its venv first on PATH, but of several only one can be the first.
        *[".venv/bin/python"] * bool(folder or re.search(r"venv|uv sync", _text(files, ".hivemesh/setup"))),
        *["python3"] * (not folder),
    ]


def _from_python(files: Files, folder: str) -> tuple[list[Check], list[OneTest]]:
    tests = [name for name in files.names if _PYTHON_TEST.fullmatch(name)]
    stated = next(
        (
            name
            for name in ("pytest.ini", "pyproject.toml", "setup.cfg", "tox.ini", "noxfile.py")
            if "pytest" in _text(files, name)
        ),
        "",
    )
    checks, one_tests, runners = [], [], _python_runners(files, folder)
    if stated or tests:
        checks += [Check(f"{runner} -m pytest -q", stated or tests[0]) for runner in runners]
        one_tests += [
            OneTest(f"{runner} -m pytest -q {{test}}", "passed", tests[0] if tests else ".") for runner in runners
        ]
        # Settings that are quiet already would lose the summary.
        if re.search(r"addopts.{0,200}[ \"']-q", _text(files, "pytest.ini", "pyproject.toml", "setup.cfg", "tox.ini")):
            one_tests = [one._replace(command=one.command.replace(" -q", "")) for one in one_tests]
    if tests and not stated:
        inner = tests[0].rpartition("/")[0]
        start = f" discover -s {inner}" if inner and f"{inner}/__init__.py" not in files.names else ""
        checks.append(Check(f"{runners[0]} -m unittest{start}", tests[0]))
        one_tests.append(OneTest(f"{runners[0]} -m unittest -v {{test}}", "... ok", tests[0]))
    with_tox = [name for name in ("tox.ini", "tox.toml") if name in files.contents] + ["pyproject.toml"] * (
        "[tool.tox" in _text(files, "pyproject.toml")
    )
    checks += [Check("tox -e py", name) for name in with_tox[:1]]
    if session := re.search(r"(?m)^def (tests?)\(", _text(files, "noxfile.py")):
        checks.append(Check(f"nox -s {session[1]}", "noxfile.py"))
    return checks, one_tests


def _manager(files: Files) -> str:
    """Return the program that runs the scripts of a ``package.json``."""
    stated = str(parse_json(_text(files, "package.json")).get("packageManager")).partition("@")[0]
    by_lock = (tool for tool, installer in INSTALLERS.items() if any(name in files.names for name in installer.locks))
    return next((name for name in (stated, *by_lock) if name in ("npm", "pnpm", "yarn", "bun")), "npm")


def _from_javascript(files: Files) -> tuple[list[Check], list[OneTest]]:
    scripts, manager = table(parse_json(_text(files, "package.json")), "scripts"), _manager(files)
    names = [
        name
        for name in ("test", "test:unit", "test:ci", "check")
        if isinstance(scripts.get(name), str) and scripts[name] and "no test specified" not in scripts[name]
    ]
    checks = [
        Check(f"{manager} {'test' if name == 'test' and manager != 'bun' else f'run {name}'}", "package.json")
        for name in names[:1]
    ]
    tests = [text for name, text in scripts.items() if re.match("test|unit|cover", name) and isinstance(text, str)]
    one_tests = [
        OneTest(f"node_modules/.bin/{tool} -t {{test}}", " passed" if " " in tool else "passed,", ".")
        for tool in ("vitest run", "jest")
        if any(tool.split()[0] in text for text in tests)
    ]
    # The script has the files and options with which the project runs them.
    parts = [part.strip() for text in tests for part in text.split("&&") if len(part) <= COMMAND_CHARS_MAX]
    parts = [part for part in parts if part.isprintable() and not re.search(r"[;|&$`<>]|--watch", part)]
    for part in [part for part in parts if re.search(r"(^| )_?mocha( |$)", part)][:1]:
        options = re.sub(r" (--reporter|-R)[ =]\S+", "", part.partition("mocha")[2])
        one_tests.append(OneTest(f"node_modules/.bin/mocha{options} --reporter tap --grep {{test}}", "ok 1", "."))
    for found in [found for part in parts if (found := re.search(r"\b(node(?: \S+)*? --test)( .*|$)", part))][:1]:
        files_named = re.sub(r" --test-reporter\S*[ =]\S+", "", found[2])
        # Node counts a file without a matching test as one that passed, so the sign is the test's own name.
        one_tests.append(
            OneTest(f"{found[1]} --test-reporter=tap --test-name-pattern {{test}}{files_named}", "Subtest: {test}", "")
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


def _paths(projects: list[tuple[str, Files]]) -> Profile:
    names = [(f"{folder}/" * bool(folder), name) for folder, files in projects for name in files.names]
    source = ("src/", "lib/", "app/", "cmd/", "pkg/", "internal/", "crates/", "packages/")
    folders = [(top, f"{name}**") for name in source for top, other in names if other == name]
    # Where no folder is known, the files alone would pass for all of the source.
    tops = {top for top, _ in folders}
    files = [
        (top, name)
        for top, name in names
        if top in tops and _SOURCE_FILE.fullmatch(name) and not _NO_SOURCE.search(name)
    ]
    return Profile(
        source=tuple(top + name for top, name in (*folders, *files))[:ITEMS_MAX],
        generated=tuple(top + name for name in LOCKS for top, other in names if other == name)[:ITEMS_MAX],
    )


def _linters(files: Files, from_ci: list[Check]) -> tuple[Check, ...]:
    """Choose one command for each tool and folder; that of the CI files if they have one."""
    ci, chosen, known = _text(files, *_ci_paths(files)), [], set[tuple[str, str]]()
    usual = (
        Check(in_folder(folder, command), posixpath.join(folder, source))
        for folder, project in (("", files), *files.below)
        for command, source in find_linters(project, _manager(project), ci)
    )
    for check in chain(from_ci, usual):
        if not (tools := {(_folder_of(check.command), tool) for tool in tools_of(check.command)}) <= known:
            project = dict(files.below).get(_folder_of(check.command), files)
            chosen.append(check._replace(command=without_venv(check.command, project)))
            known |= tools
        if len(chosen) == LINTERS_MAX:
            break
    return tuple(chosen)


def find_candidates_untrusted(files: Files) -> Candidates:
    """Derive the candidates: what CI runs comes first, then the repository's own recipes, then the usual command of
    each language, in the top folder and then in the projects below it, then what the instructions for agents say.
    """
    in_ci, projects = _from_ci(files), [("", files), *files.below]
    from_ci, usual, one_tests = [one for one in in_ci if one[0] != LINT][:FROM_CI_MAX], [], []
    for folder, project in projects:
        for own, tests in (_from_python(project, folder), _from_javascript(project), _from_compilers(project)):
            usual += [Check(in_folder(folder, one.command), posixpath.join(folder, one.source)) for one in own]
            one_tests += [one._replace(command=in_folder(folder, one.command)) for one in tests]
    found = [check for rank, check in from_ci if rank == 0] + [*_from_recipes(files), *_from_scripts(files)]
    found += [check for rank, check in from_ci if rank == 1] + usual
    # Instructions often name a quick part of the tests, so they come last; but they always have their turn.
    stated = _from_instructions(files, {check.command for check in found[: CHECKS_MAX - STATED_MAX]})
    found[CHECKS_MAX - STATED_MAX : CHECKS_MAX - STATED_MAX] = stated
    # A guess that passes would hide tests that fail, so it is tried only if nothing else is known.
    found = found or [check for _, check in from_ci]
    checks: dict[str, Check] = {}
    for check in found:
        checks.setdefault(check.command, check)
    return Candidates(
        tuple(checks.values())[:CHECKS_MAX],
        tuple(one_tests[:CHECKS_MAX]),
        _paths(projects),
        _linters(files, [check for rank, check in in_ci if rank == LINT]),
        _skipped(files),
        _unread(files),
    )


def _skipped(files: Files) -> tuple[Check, ...]:
    found = {command: path for path in _ci_paths(files) for command in skipped_tests(files.contents[path])}
    checks = [Check(*one) for one in found.items()]
    if len(checks) > CHECKS_MAX:
        checks[CHECKS_MAX:] = [Check(f"{len(checks) - CHECKS_MAX} more test commands", "CI")]
    return tuple(checks)


def _unread(files: Files) -> tuple[tuple[str, str], ...]:
    unread = []
    for path in _ci_paths(files):
        for part, why in read_ci_file(files.contents[path]).unread.items():
            if part:
                unread.append((part, f"in {path}, but {why}"))
            else:
                unread.insert(0, (path, why))
    if len(unread) > CHECKS_MAX:
        unread[CHECKS_MAX:] = [(f"{len(unread) - CHECKS_MAX} more parts of CI files", "not understood")]
    return tuple(unread)


def one_tests_for(check: str, candidates: Candidates) -> tuple[OneTest, ...]:
    """List the ways to run one test that a person's yes to a check covers: those for its languages and folders that
    copy no options from the repository's scripts.
    """
    return tuple(
        one
        for one in candidates.one_tests
        if Check(one.command, "").covers <= Check(check, "").covers
        and not re.search(r"mocha|--test-name-pattern", one.command)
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
