"""Finds the linters and type checkers of one project in its manifests, the likeliest command of each first."""

from __future__ import annotations

import re
from collections.abc import Iterator

from mesh.base.text import decode
from node.jobs.profile.detect.ci import COMMAND_CHARS_MAX, LINTER, is_linter
from node.jobs.profile.detect.files import Files
from node.tasks.environment.detect import parse_json, parse_toml, table

_OF_HOOKS = {
    "ruff": "ruff check --no-fix .",
    "ruff-check": "ruff check --no-fix .",
    "ruff-format": "ruff format --check .",
    "black": "black --check .",
    "flake8": "flake8",
}
"""Commands by the ids of pre-commit's hooks; pre-commit itself would download its tools for every check.
Without ``--no-fix``, a project's ``fix = true`` would make ruff pass on all that it can mend."""
_ITEMS_MAX = 64


def tools_of(command: str) -> set[str]:
    """Name the linters that a command starts; a recipe has its own name."""
    return {re.sub(r" \+\S+", "", found[1] or found[2]) for found in LINTER.finditer(command)}


def find_linters(files: Files, manager: str, ci: str) -> Iterator[tuple[str, str]]:
    """Yield commands, each with the file from which it follows.

    Args:
        files: Those of the project.
        manager: The program that runs the scripts of its ``package.json``.
        ci: The text of the repository's CI files, whose actions run linters too.
    """
    texts = {path: decode(data) for path, data in files.contents.items()}
    yield from _of_python(texts, files.names, ci)
    scripts = table(parse_json(texts.get("package.json", "")), "scripts")
    tested = str(scripts.get("test", "")) + str(scripts.get("pretest", ""))
    for name, script in list(scripts.items())[: 4 * _ITEMS_MAX]:
        command = f"{manager} run {name}"
        is_part = (
            name.partition(":")[0] != "test"
            and ":" in name
            and name.partition(":")[0] in scripts
            and "check" not in name
        )
        if (
            re.fullmatch(r"[\w:-]{1,40}", name)
            and is_linter(command)
            and not (is_part or f"run {name}" in tested or re.search("--fix|--write|--watch", str(script)))
        ):
            yield command, "package.json"
    if "Cargo.toml" in texts:
        yield from [("cargo clippy --all-targets", "Cargo.toml")] * ("clippy" in ci)
        yield from [("cargo fmt --all --check", "Cargo.toml")] * bool(re.search(r"rustfmt|\bfmt\b", ci))
    if "go.mod" in texts:
        yield "go vet ./...", "go.mod"


def without_venv(command: str, files: Files) -> str:
    """Keep flake8 out of the ``.venv`` that a setup makes. CI has none in its tree, and other linters skip it."""

    def exclude(call: re.Match[str]) -> str:
        text, count = re.subn(r"""(--(?:extend-)?exclude(?:=| +)['"]*)""", r"\1.venv,", call[0])
        if count:
            return text
        # The option replaces the setting, so it repeats that.
        patterns = ",".join(dict.fromkeys((".venv", *_flake8_excludes(files))))
        if "config" in text or not re.fullmatch(r"[\w.,*/-]{1,300}", patterns):
            return text
        return text.replace("flake8", f"flake8 --extend-exclude={patterns}", 1)

    return re.sub(r"(?<![\w.-])(?<!-e )(?<!-s )(?<!make )(?<!--with )flake8(?![\w./=-])[^&|;]*", exclude, command)


def _flake8_excludes(files: Files) -> list[str]:
    for name in ("setup.cfg", "tox.ini", ".flake8"):
        _, head, rest = decode(files.contents.get(name, b"")).partition("[flake8]")
        if head:
            lines = (line for line in rest.partition("\n[")[0].splitlines() if line.strip()[:1] not in ("", "#", ";"))
            found = re.search(r"(?m)^extend[-_]exclude *[=:](.*(?:\n[ \t].*)*)", "\n".join(lines))
            return found[1].replace(",", " ").split() if found else []
    return []


def pinned_versions(files: Files) -> dict[str, str]:
    """Return the versions of the linters that pre-commit installs by itself, by their programs."""
    found: dict[str, str] = {}
    for part in decode(files.contents.get(".pre-commit-config.yaml", b"")).split("repo:")[:_ITEMS_MAX]:
        if version := re.search(r"""\brev: *['"]?(?:[0-9a-f]{40}['"]? *# *frozen: *)?v?(\d+(?:\.\d+)+)\b""", part):
            hooks = (hook for hook in re.findall(r"\bid: *([\w-]+)", part) if hook in _OF_HOOKS)
            found |= {_OF_HOOKS[hook].split()[0]: version[1] for hook in hooks}
    return found


def _of_python(texts: dict[str, str], names: tuple[str, ...], ci: str) -> Iterator[tuple[str, str]]:
    tool = table(parse_toml(texts.get("pyproject.toml", "")), "tool")
    for source, line in _tox_commands(texts, table(tool, "tox")):
        command = re.sub(r"\{posargs:?([^{}]*)\}", r"\1", line[: COMMAND_CHARS_MAX + 1]).strip()
        is_plain = len(line) <= COMMAND_CHARS_MAX and command.isprintable() and not re.search(r"[{}=;|]", command)
        if is_plain and LINTER.match(command.removeprefix("python -m ")) and is_linter(command):
            yield command, source
    hooks = re.findall(r"\bid: *([\w-]+)", texts.get(".pre-commit-config.yaml", ""))[:_ITEMS_MAX]
    yield from ((_OF_HOOKS[hook], ".pre-commit-config.yaml") for hook in hooks if hook in _OF_HOOKS)
    if (
        "ruff" in tool
        or {"ruff.toml", ".ruff.toml"} & set(names)
        or ("pyproject.toml" in texts and "ruff-action" in ci)
    ):
        yield "ruff check --no-fix .", "pyproject.toml"
    if "ruff format --check" in texts.get("pyproject.toml", ""):  # In a task of poe, hatch or pdm.
        yield "ruff format --check .", "pyproject.toml"
    settings = (
        texts.get("mypy.ini", "") + texts.get(".mypy.ini", "") + texts.get("setup.cfg", "").partition("[mypy]")[2]
    )
    if "mypy" in tool or settings or "mypy" in hooks:
        has_files = {"files", "packages"} & table(tool, "mypy").keys() or re.search(
            r"(?m)^(files|packages) *=", settings
        )
        yield "mypy" if has_files else "mypy src" if "src/" in names else "mypy .", "pyproject.toml"


def _tox_commands(texts: dict[str, str], in_pyproject: dict[str, object]) -> Iterator[tuple[str, str]]:
    """Yield the commands of tox's environments, which run here without a second installation."""
    is_command = False
    for line in texts.get("tox.ini", "").splitlines():
        if line[:1].strip():
            key, _, line = line.partition("=")
            is_command = key.strip() == "commands"
        if is_command:
            yield "tox.ini", line
    for source, tox in (("pyproject.toml", in_pyproject), ("tox.toml", parse_toml(texts.get("tox.toml", "")))):
        for environment in table(tox, "env").values():
            commands = table(environment).get("commands")
            for words in commands if isinstance(commands, list) else ():
                if isinstance(words, list):
                    yield source, " ".join(word for word in words if isinstance(word, str))
