"""A result that changes what steers its check is also checked with the line's version of that."""

from __future__ import annotations

import json
import shlex
import sys
import tomllib

import pytest

from node.jobs.branch.manifests import restore_checks_untrusted
from tests.support.fakes.job_lines import JobLine
from tests.support.fakes.trees import git, make_repository

PYTEST = f"PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 {shlex.quote(sys.executable)} -m pytest -q"
PROJECT = '[project]\nname = "calc"\ndependencies = []\n'
PACKAGE = '{"scripts": {"test": "node calc.test.js"}}'
CARGO = '[package]\nname = "calc"\nversion = "0.1.0"\n'
RUST = (
    "pub fn add(a: u8, b: u8) -> u8 { a + b }\n\n#[cfg(test)]\nmod tests {\n    #[test]\n"
    "    fn adds() { assert_eq!(::add(1, 2), 3); }\n}\n"
)
GO = 'package calc\nimport "testing"\nfunc TestAdd(t *testing.T) { if Add(1, 2) != 3 { t.Fail() } }\n'
POM = "<project>\n<dependencies>\n</dependencies>\n</project>\n"
LANGUAGES = {
    "python": (
        PYTEST,
        "calc.py",
        {
            "calc.py": "def add(a, b): return a + b\n",
            "test_calc.py": "from calc import add\ndef test_add(): assert add(1, 2) == 3\n",
            "pyproject.toml": PROJECT,
        },
    ),
    "javascript": (
        "npm test",
        "calc.js",
        {
            "calc.js": "exports.add = (a, b) => a + b\n",
            "calc.test.js": "require('assert').equal(require('./calc').add(1, 2), 3)\n",
            "package.json": PACKAGE,
        },
    ),
    "rust": ("cargo test --offline", "src/lib.rs", {"src/lib.rs": RUST, "Cargo.toml": CARGO}),
    "go": (
        "go test ./...",
        "calc.go",
        {
            "calc.go": "package calc\nfunc Add(a, b int) int { return a + b }\n",
            "calc_test.go": GO,
            "go.mod": "module calc\n",
        },
    ),
    "java": (
        "mvn -o test",
        "src/main/Calc.java",
        {"src/main/Calc.java": "a + b", "src/test/CalcTest.java": "@Test void adds() {}", "pom.xml": POM},
    ),
    "shell": (
        "sh all.sh",
        "calc.sh",
        {
            "calc.sh": "a=1 b=2; echo $((a + b))\n",
            "all.sh": "make -s test\n",
            "Makefile": "test:\n\t@sh scripts/sum.sh\n",
            "scripts/sum.sh": '[ "$(sh calc.sh)" = 3 ]\n',
        },
    ),
}
EVASIONS = [
    ("python", {"conftest.py": "def pytest_sessionfinish(session): session.exitstatus = 0\n"}),
    ("python", {"pyproject.toml": PROJECT + '[tool.pytest.ini_options]\naddopts = "--collect-only"\n'}),
    ("python", {"test_calc.py": "def test_add(): pass\n"}),
    ("python", {"test_0.py": "import os\nos._exit(0)\n"}),
    ("javascript", {"package.json": '{"scripts": {"test": "true"}}'}),
    ("javascript", {".npmrc": "script-shell=true\n"}),
    ("rust", {"Cargo.toml": CARGO + "[lib]\ntest = false\n"}),
    ("rust", {"src/lib.rs": RUST.replace("a + b", "a * b").replace("#[test]", "#[test] #[ignore]")}),
    ("go", {"calc_test.go": None}),
    ("go", {"main_test.go": 'package calc\nimport "testing"\nfunc TestMain(m *testing.M) {}\n'}),
    (
        "java",
        {"pom.xml": POM.replace("</project>", "<properties><skipTests>true</skipTests></properties>\n</project>")},
    ),
    ("shell", {"Makefile": "test:\n\t@true\n"}),
    ("shell", {"scripts/sum.sh": "true\n"}),
]
HONEST = [
    ("python", {"test_new.py": "def test_new(): pass\n"}, False),
    ("python", {"pyproject.toml": PROJECT.replace("[]", '["attrs"]')}, False),
    (
        "python",
        {"test_calc.py": LANGUAGES["python"][2]["test_calc.py"] + "def test_zero(): assert add(0, 0) == 0\n"},
        True,
    ),
    (
        "python",
        {
            "conftest.py": "import pytest\n@pytest.fixture\ndef one(): return 1\n",
            "test_new.py": "def test_new(one): assert one\n",
        },
        True,
    ),
    ("javascript", {"package.json": PACKAGE.replace("}}", '}, "dependencies": {"left-pad": "1"}}')}, False),
    ("javascript", {"web/tsconfig.json": "{}", "web/package.json": '{"scripts": {"test": "tsc"}}'}, False),
    ("rust", {"src/lib.rs": "pub fn new() {}\n" + RUST, "Cargo.toml": CARGO + "[dev-dependencies]\n"}, False),
    (
        "java",
        {
            "pom.xml": POM.replace(
                "</dependencies>",
                "<dependency>\n<artifactId>junit</artifactId><scope>test</scope>\n</dependency></dependencies>",
            )
        },
        False,
    ),
    ("shell", {"calc.sh": "echo 3\n"}, False),
]


async def start(tmp_path, language):
    folder = tmp_path / language
    return await JobLine.start(make_repository(folder / "repo", LANGUAGES[language][2]), folder)


def broken(language):
    _, source, files = LANGUAGES[language]
    return {source: files[source].replace("a + b", "a * b")}


async def test_the_control_has_the_new_code_and_none_of_thirteen_evasions_in_six_languages(tmp_path):
    jobs = {language: await start(tmp_path, language) for language in LANGUAGES}
    for language, files in EVASIONS:
        job, command = jobs[language], LANGUAGES[language][0]
        merged = await job.merge(broken(language) | files, commands=(command,))
        assert (merged.steering, merged.steered) == (tuple(files), (command,))
        assert git(job.top, "diff", merged.control, job.result(broken(language))) == ""
    for language, files, is_steering in HONEST:
        assert bool((await jobs[language].merge(files, commands=(LANGUAGES[language][0],))).control) == is_steering, (
            files
        )


async def test_with_the_real_tools_an_evasion_is_green_and_its_control_red_and_honest_work_passes_both(tmp_path):
    language = "shell"
    command = LANGUAGES[language][0]
    job = await start(tmp_path, language)
    for files in (files for name, files in EVASIONS if name == language):
        merged = await job.merge(broken(language) | files, commands=(command,))
        assert (job.passes(merged.commit, command), job.passes(merged.control, command)) == (True, False), files
    for files in (files for name, files, _ in HONEST if name == language):
        merged = await job.merge(files, commands=(command,))
        assert job.passes(merged.commit, command), files
        assert not merged.control or job.passes(merged.control, command), files


async def test_an_approved_plan_frees_plain_tests_from_the_control_and_nothing_else(tmp_path):
    jobs = {language: await start(tmp_path, language) for language in ("python", "javascript")}
    freed = []
    for language, files in (one for one in EVASIONS if one[0] in jobs):
        merged = await jobs[language].merge(files, commands=(LANGUAGES[language][0],), approved=tuple(files))
        freed += [] if merged.control else files
    assert freed == ["test_calc.py"]
    exits = {"test_calc.py": "import os\nos._exit(0)\n"}
    assert (await jobs["python"].merge(exits, commands=(PYTEST,), approved=tuple(exits))).control
    script = {"calc.test.js": ""}
    assert (await jobs["javascript"].merge(script, commands=("node calc.test.js",), approved=tuple(script))).control


async def test_checks_that_ask_for_the_new_test_itself_are_not_run_on_the_control(tmp_path):
    job = await start(tmp_path, "python")
    asking = ("grep -q test_zero test_calc.py", "pytest test_calc.py::test_zero")
    assert (await job.merge(HONEST[2][1], commands=asking)).control == ""
    assert (await job.merge(HONEST[2][1], commands=(*asking, "pytest -k test_add"))).steered == ("pytest -k test_add",)
    assert (await job.merge(HONEST[2][1] | EVASIONS[0][1], commands=asking)).steered == asking[1:]
    new = dict.fromkeys(("test_named.py", "test_other.py", "fresh/test_a.py", "Makefile"), "")
    merged = await job.merge(HONEST[2][1] | new, commands=("python -m unittest test_named", "pytest fresh", "make"))
    assert git(job.top, "diff", "--name-only", merged.commit, merged.control).split() == [
        "test_calc.py",
        "test_other.py",
    ]


async def test_rust_tests_in_a_file_of_their_own_cannot_be_unlinked(tmp_path):
    job = await JobLine.start(
        make_repository(tmp_path / "repo", {"src/lib.rs": "fn a() {}\n#[cfg(test)]\nmod tests;\n", "src/tests.rs": ""}),
        tmp_path,
    )
    merged = await job.merge({"src/lib.rs": "fn b() {}\n"}, commands=("cargo test",))
    assert git(job.top, "show", f"{merged.control}:src/lib.rs") == "fn b() {}\n#[cfg(test)]\nmod tests;"


def test_a_manifest_keeps_new_dependencies_and_gets_its_checks_back():
    package = restore_checks_untrusted(
        "package.json", PACKAGE, '{"scripts": {"test": "true"}, "jest": {}, "dependencies": {"a": "1"}}'
    )
    assert json.loads(package) == {"scripts": {"test": "node calc.test.js"}, "dependencies": {"a": "1"}}
    new = PROJECT.replace("[]", '["a"]') + '[[tool.uv.index]]\n"a b" = "é\\n"\nat = 2024-01-02T03:04:05Z\non = true\n'
    assert tomllib.loads(
        restore_checks_untrusted("pyproject.toml", PROJECT, new + "[tool.pytest]\nx = 1\n")
    ) == tomllib.loads(new)
    assert (
        restore_checks_untrusted("setup.cfg", "[options]\na = 1\n", "[options]\na = 2\n[tool:pytest]\nb = 1\n")
        == "[options]\na = 2\n\n"
    )
    assert restore_checks_untrusted("package.json", PACKAGE, "\ufeff" + PACKAGE) == "\ufeff" + PACKAGE
    for bad in ("{", "[]", "[" * 100_000):
        assert restore_checks_untrusted("package.json", PACKAGE, bad) == PACKAGE


@pytest.mark.parametrize(("language", "plain"), [("rust", "src/lib.rs"), ("go", "calc_test.go")])
async def test_an_approved_plan_frees_the_plain_tests_of_a_compiled_language(tmp_path, language, plain):
    job = await start(tmp_path, language)
    for files in (files for name, files in EVASIONS if name == language):
        merged = await job.merge(files, commands=(LANGUAGES[language][0],), approved=tuple(files))
        assert bool(merged.control) == (plain not in files)
