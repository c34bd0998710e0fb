"""The kinds of files, by their paths: tests, manifests, documents and source. All parts of a job ask here."""

from __future__ import annotations

import re

from node.jobs.plan.patterns import is_exact, matches_any, overlap
from node.jobs.plan.profile import Profile
from node.tasks.environment.installers import INSTALLERS, LOCKS

_TEST_FOLDERS = frozenset(("test", "tests", "spec", "__tests__", "__snapshots__", "__mocks__", "testdata", "e2e"))
_TEST_NAME = re.compile(
    r"test[-_].*|tests?\.\w+|.*[-_.](tests?|spec)\.\w+|.*(Tests?|Spec|IT)\.(java|kt|scala|groovy|cs|php|swift)|.*\.bats"
)
_OF_INSTALLERS = frozenset((*LOCKS, *(name for one in INSTALLERS.values() for name in one.manifests)))
_MANIFEST = re.compile(
    r"setup\.cfg|Pipfile|composer\.json|environment\.ya?ml|.*(requirements|constraints).*\.(txt|in)"
    r"|.*[.-]lock(\.json|\.yaml|b)?"
)
_PROSE = (".md", ".rst", ".adoc")
_COMPANION_FOLDERS = frozenset(
    ("doc", "docs", "specs", "fixtures", "releasenotes", "changelog", "changelog.d", ".changeset", "newsfragments")
)
_COMPANION_NAME = re.compile(r"conftest\.py|.*Tests?\.\w+")
TEST_SETTINGS = re.compile(
    r"conftest\.py|\.?pytest\.(ini|toml)|tox\.(ini|toml)|noxfile\.py|\.coveragerc|(site|user)customize\.py|"
    r"\.?mypy\.ini|\.?ruff\.toml|\.flake8|\.?pylintrc|pyrightconfig\.json"
    r"|(jest|vitest|vite|playwright|cypress|ava|eslint|babel)\.(config|setup|workspace)\.\w+|karma\.conf\.\w+|"
    r"setuptests\.\w+|\.(mocharc|nycrc|c8rc|taprc|eslintrc|babelrc|yarnrc).*"
    r"|\.npmrc|\.eslintignore|bunfig\.toml|tsconfig\.json|pnpm-workspace\.yaml|turbo\.json|nx\.json|\.rspec|"
    r"\.rubocop\.yml|rakefile|phpunit\.xml(\.dist)?"
    r"|nextest\.toml|\.?clippy\.toml|go\.work|\.golangci\.\w+|junit-platform\.properties|testng\.xml|maven\.config|"
    r".*\.runsettings|\.bazelrc"
)
"""Names, in lower case, of files that only steer checks."""
BUILD_FILES = re.compile(
    r"pom\.xml|(build|settings)\.(gradle(\.kts)?|sbt)|gradle\.properties|CMakeLists\.txt|meson\.build|mix\.exs|"
    r"Package\.swift|.*\.(cs|fs)proj|BUILD(\.bazel)?|setup\.py"
)


def is_test(path: str) -> bool:
    """Tell whether a file is a test, or data or a helper of tests."""
    *folders, name = path.split("/")
    is_in_tests = any(folder.lower() in _TEST_FOLDERS for folder in folders)
    return not name.endswith(_PROSE) and (is_in_tests or bool(_TEST_NAME.fullmatch(name)))


def lists_dependencies(path: str) -> bool:
    """Tell whether a file is a manifest or a lock file."""
    *folders, name = path.split("/")
    if folders[-1:] == ["requirements"] and name.endswith((".txt", ".in")):
        return True
    if name == "setup.py" and folders:  # Below the top it is more often a module than a manifest.
        return False
    return name in _OF_INSTALLERS or bool(_MANIFEST.fullmatch(name))


def is_source(entry: str, profile: Profile = Profile()) -> bool:  # noqa: B008 - frozen
    """Tell whether a file, folder or pattern is source code: of no other kind, and within the profile's ``source``."""
    parts = entry.split("/")
    if is_test(entry) or is_test(f"{entry}/") or lists_dependencies(entry) or entry.endswith(_PROSE):
        return False
    if not _COMPANION_FOLDERS.isdisjoint(parts) or _COMPANION_NAME.fullmatch(parts[-1]):
        return False
    if matches_any(profile.generated, entry):
        return False
    # A pattern can stand for any amount of code, also in a folder that the profile does not know yet.
    return not (profile.source and is_exact(entry)) or any(overlap(entry, pattern) for pattern in profile.source)
