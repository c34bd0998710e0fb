"""Projects with packages in their own tree, which real installers can install without a registry.

In each, ``tax`` is copied by the install, and ``fast`` is used in place but has a part that the install builds from
``speed.c``. The program ``main`` prints every value, and exits with a code that depends on them.
"""

from __future__ import annotations

import json

_BACKEND = """
import pathlib, tomllib, zipfile

PROJECT = tomllib.loads(pathlib.Path("pyproject.toml").read_text())
NAME = PROJECT["project"]["name"]

def write(folder, files):
    for name, source in PROJECT["tool"]["hatch"]["force-include"].items():
        files[name] = "".join(path.read_text() for path in pathlib.Path().glob(source))
    info, name = f"{NAME}-1.dist-info", f"{NAME}-1-py3-none-any.whl"
    files[f"{info}/METADATA"] = f"Metadata-Version: 2.1\\nName: {NAME}\\nVersion: 1\\n"
    files[f"{info}/WHEEL"] = "Wheel-Version: 1.0\\nRoot-Is-Purelib: true\\nTag: py3-none-any\\n"
    files[f"{info}/RECORD"] = "".join(f"{path},,\\n" for path in [*files, f"{info}/RECORD"])
    with zipfile.ZipFile(f"{folder}/{name}", "w") as wheel:
        for path, text in files.items():
            wheel.writestr(path, text)
    return name

def build_wheel(folder, config_settings=None, metadata_directory=None):
    return write(folder, {str(path): path.read_text() for path in pathlib.Path(NAME).rglob("*.py")})

def build_editable(folder, config_settings=None, metadata_directory=None):
    return write(folder, {f"{NAME}.pth": str(pathlib.Path("src").absolute())})
"""
_DESCRIBE = """
import subprocess
pathlib.Path("src/_version.txt").write_bytes(subprocess.check_output(["git", "describe", "--tags", "--abbrev=0"]))
"""
_PACKAGE = """
[project]
name = "{}"
version = "1"
[build-system]
requires = []
build-backend = "backend"
backend-path = ["tools"]
[tool.hatch.force-include]
"{}" = "{}"
"""
_UV = """
[project]
name = "shop"
version = "1"
requires-python = ">=3.11"
dependencies = ["tax", "fast"]
[tool.uv.sources]
tax = { path = "libs/tax" }
fast = { path = "libs/fast", editable = true }
"""
_MAIN_PY = """
import importlib, pkgutil, tax
names = ["app", "fast", "speed", *(f"tax.{one.name}" for one in pkgutil.iter_modules(tax.__path__))]
values = {name: importlib.import_module(name).value for name in names}
print(values)
raise SystemExit(sum(values.values()) % 3)
"""
_MAIN_JS = """
const modules = require("fs").readdirSync("node_modules/tax/tax").map((name) => `tax/tax/${name}`);
const values = ["./app", "fast/src/fast", "fast/dist/speed", ...modules].map((name) => require(name).value);
console.log(modules, values);
process.exitCode = values.reduce((sum, one) => sum + one) % 3;
"""
_MODULES = ("app", "common/unit", "libs/tax/tax/rate", "libs/tax/tax/old", "libs/fast/src/fast")


def python_files(tool: str) -> dict[str, str]:
    """Return a project for uv, without its lock file, or else for pip; ``tax`` includes a file from outside itself."""
    return {
        **({"pyproject.toml": _UV} if tool == "uv" else {"requirements.txt": "./libs/tax\n-e ./libs/fast\n"}),
        **{f"{name}.py": "value = 100\n" for name in _MODULES},
        ".gitignore": ".venv\n__pycache__\n",
        "main.py": _MAIN_PY,
        "libs/tax/pyproject.toml": _PACKAGE.format("tax", "tax/unit.py", "../../common/unit.py"),
        "libs/tax/tools/backend.py": _BACKEND,
        "libs/fast/pyproject.toml": _PACKAGE.format("fast", "speed.py", "*.c"),
        "libs/fast/tools/backend.py": _BACKEND,
        "libs/fast/speed.c": "value = 100\n",
    }


def versioned_files() -> dict[str, str]:
    """Return a project for uv, without its lock file, whose build writes the newest git tag into the tree."""
    manifest = _PACKAGE.format("shop", "", "").replace('"" = ""', '[tool.hatch.build]\nlike = "hatch-vcs"')
    return {
        "pyproject.toml": manifest,
        "tools/backend.py": _BACKEND + _DESCRIBE,
        ".gitignore": ".venv\n__pycache__\n_version.txt\n",
        "src/shop/__init__.py": "value = 100\n",
        "data.json": "{}",
    }


def node_files() -> dict[str, str]:
    """Return a project for npm, without its lock file."""
    root = {"private": True, "name": "shop", "workspaces": ["libs/fast"], "dependencies": {"tax": "file:libs/tax"}}
    build = {"postinstall": "mkdir -p dist && cp speed.c dist/speed.js"}
    return {
        **{f"{name}.js": "exports.value = 100\n" for name in _MODULES},
        ".gitignore": "node_modules\ndist\n",
        ".npmrc": "install-links=true\noffline=true\naudit=false\nupdate-notifier=false\n",
        "main.js": _MAIN_JS,
        "package.json": json.dumps(root),
        "libs/tax/package.json": json.dumps({"name": "tax", "version": "1.0.0"}),
        "libs/fast/package.json": json.dumps({"name": "fast", "version": "1.0.0", "scripts": build}),
        "libs/fast/speed.c": "exports.value = 100\n",
    }
