"""Real source files, marked by each language's own parser, as oracles for the extraction of code.

An oracle program reads paths and prints ``file PATH`` for each file that it can parse, then lines ``KIND START END``.
The kinds ``body``, ``value`` and ``private`` must never be quoted; ``public`` should be.
"""

from __future__ import annotations

import ast
import itertools
import os
import random
import shutil
import subprocess
import sys
import sysconfig
import warnings
import zipfile
from pathlib import Path

import pytest

HERE = Path(__file__).parent
Mark = tuple[str, int, int]
Marked = dict[Path, list[Mark]]


def run(folder: Path, *command, paths=(), **variables) -> str:
    if not shutil.which(command[0]):
        pytest.skip(f"{command[0]} is not installed")
    text = "\n".join(map(str, paths))
    return subprocess.run(
        command, cwd=folder, input=text, env={**os.environ, **variables}, check=True, text=True, stdout=subprocess.PIPE
    ).stdout


def unpack(folder: Path, *packages: str) -> None:
    """Download packages of Debian 12 and unpack them without installing them."""
    run(folder, "apt-get", "download", "-qq", *packages)
    for archive in folder.glob("*.deb"):
        run(folder, "dpkg", "-x", archive, folder)


def sample(root: Path, pattern: str, count: int) -> list[Path]:
    """Choose ASCII files, in which the oracles' characters are bytes."""
    paths = sorted(path for path in root.rglob(pattern) if path.is_file() and 0 < path.stat().st_size < 300_000)
    random.Random(1).shuffle(paths)
    return list(itertools.islice((path for path in paths if path.read_bytes().isascii()), count))


def parsed(output: str) -> Marked:
    marked: Marked = {}
    for kind, _, rest in (line.partition(" ") for line in output.splitlines()):
        if kind == "file":
            marks = marked[Path(rest)] = []
        else:
            marks.append((kind, *map(int, rest.split())))
    return marked


def python_marks(data: bytes) -> list[Mark]:
    starts = [0, 0, *itertools.accumulate(map(len, data.splitlines(keepends=True)))]

    def extent(node):
        return starts[node.lineno] + node.col_offset, starts[node.end_lineno] + node.end_col_offset

    def visit(node, is_open):
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef)):
            if node.name.startswith("_") and not node.name.endswith("__"):
                yield "private", *extent(node)
            is_open = is_open and not node.name.startswith("_") and "test" not in node.name.lower()
            yield from (("value", *extent(decorator)) for decorator in node.decorator_list)
            if is_open:
                yield "public", extent(node)[0], extent(node)[0] + 1
        if isinstance(node, (ast.FunctionDef, ast.AsyncFunctionDef)):
            yield "body", extent(node.body[0])[ast.get_docstring(node) is not None], extent(node)[1]
            yield from visit(node.args, False)
        elif isinstance(node, (ast.Assign, ast.AnnAssign)) and node.value:
            yield "value", *extent(node.value)
        elif isinstance(node, ast.Lambda):
            yield "value", *extent(node)
        else:
            for child in ast.iter_child_nodes(node):
                yield from visit(child, is_open)

    with warnings.catch_warnings(action="ignore"):
        return list(visit(ast.parse(data), True))


def python(folder: Path) -> Marked:
    marked = {}
    for path in [
        path for place in ("stdlib", "purelib") for path in sample(Path(sysconfig.get_path(place)), "*.py", 1_000)
    ]:
        try:
            marked[path] = python_marks(path.read_bytes())
        except (SyntaxError, ValueError):
            continue
    return marked


def go(folder: Path) -> Marked:
    paths = sample(Path(run(folder, "go", "env", "GOROOT").strip(), "src").resolve(), "*.go", 1_200)
    return parsed(run(folder, "go", "run", HERE / "marks.go", paths=paths, GOCACHE=str(folder / "cache")))


def java(folder: Path) -> Marked:
    sources = Path(shutil.which("javac") or "/bin/javac").resolve().parents[1] / "lib/src.zip"
    if not sources.exists():
        pytest.skip("no JDK with its sources is installed")
    with zipfile.ZipFile(sources) as archive:
        archive.extractall(folder, [name for name in archive.namelist() if name.startswith("java.base/")])
    return parsed(run(folder, "java", HERE / "Marks.java", paths=sample(folder, "*.java", 1_000)))


def rust(folder: Path) -> Marked:
    shutil.copytree(HERE / "rust", folder, dirs_exist_ok=True)
    crates = (
        "syn",
        "proc-macro2",
        "quote",
        "unicode-ident",
        "tokio",
        "clap",
        "regex",
        "regex-syntax",
        "serde-json",
        "rayon",
        "hyper",
        "chrono",
    )
    unpack(folder, *(f"librust-{crate}-dev" for crate in crates))
    sources = (
        "--config=source.crates-io.replace-with='debian'",
        "--config=source.debian.directory='usr/share/cargo/registry'",
    )
    # Tests have a HOME of their own, in which rustup finds no toolchain.
    toolchains = os.environ.get("RUSTUP_HOME") or os.path.normpath(f"{shutil.which('cargo')}/../../../.rustup")
    return parsed(
        run(
            folder,
            "cargo",
            "run",
            "--quiet",
            *sources,
            paths=sample(folder / "usr", "*.rs", 1_000),
            RUSTUP_HOME=toolchains,
        )
    )


def javascript(folder: Path) -> Marked:
    packages = ("typescript@5", "rxjs@7", "zod@3", "express@4", "eslint@8", "@types/node@22", "ra-ui-materialui@4")
    run(
        folder,
        "npm",
        "install",
        "--prefix",
        folder,
        "--ignore-scripts",
        "--legacy-peer-deps",
        "--no-audit",
        "--loglevel=error",
        *packages,
    )
    paths = [
        path
        for pattern, count in (("*.js", 1_200), ("*[!d].ts", 400), ("*.d.ts", 400), ("*.tsx", 400))
        for path in sample(folder, pattern, count)
    ]
    return parsed(run(folder, "node", HERE / "typescript.js", paths=paths, NODE_PATH=str(folder / "node_modules")))


def c(folder: Path) -> Marked:
    unpack(folder, "gnulib", "googletest", "libleveldb-dev", "libabsl-dev")
    run(folder, sys.executable, "-m", "pip", "install", "--quiet", "--target", folder / "bindings", "libclang")
    paths = [*sample(Path("/usr/include"), "*.h", 400), *sample(folder / "usr/include", "*.h", 100)]
    paths += [*sample(folder, "*.c", 500), *sample(folder, "*.cc", 60)]
    builtin = run(folder, "gcc", "-print-file-name=include").strip()
    return parsed(
        run(
            folder,
            sys.executable,
            HERE / "clang_marks.py",
            f"-idirafter{builtin}",
            "-Iusr/include",
            paths=paths,
            PYTHONPATH=str(folder / "bindings"),
        )
    )
