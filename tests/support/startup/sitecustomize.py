"""Byte code cache for the methods that ``dataclasses`` generates, in processes that tests start with this folder on
``PYTHONPATH``.

Python compiles those methods anew in every process, which is a third of a node's start, and the tests start hundreds of
nodes. The key is the source text, so an entry is never stale. An installed ``hivemesh`` ignores ``PYTHONPATH``, so
``tests/released/installation.py`` names this folder in its environments.

It also puts the check of ``loop_syncs.py`` into each node.
"""

import marshal
import os
import sys

CACHE = os.path.join(os.path.dirname(__file__), "__pycache__", f"dataclasses.{sys.implementation.cache_tag}.marshal")
LAST_IMPORT = "node.app"
"""Once this module is loaded, a node has made its classes, and the cache is written if it lacked some."""

compiled: dict[str, bytes] = {}
added: list[str] = []


def _exec_cached(source, *namespaces):
    if source not in compiled:
        compiled[source] = marshal.dumps(compile(source, "<string>", "exec"))
        added.append(source)
    exec(marshal.loads(compiled[source]), *namespaces)


def _load(dataclasses):
    dataclasses.exec = _exec_cached
    try:
        with open(CACHE, "rb") as file:
            compiled.update(marshal.loads(file.read()))
    except (OSError, EOFError, ValueError):
        pass


def _save():
    if not added or sys.dont_write_bytecode:
        return
    try:
        with open(f"{CACHE}.{os.getpid()}", "wb") as file:
            file.write(marshal.dumps(compiled))
        os.replace(file.name, CACHE)
    except OSError:
        pass


def _prepare_node(app):
    _save()
    if app.__file__ == __file__.replace("tests/support/startup/sitecustomize", "node/app"):  # Not another version.
        from loop_syncs import watched

        app.open_node = watched(app.open_node)


AFTER_IMPORT = {"dataclasses": _load, LAST_IMPORT: _prepare_node}


class _ImportHook:
    """Calls the functions of AFTER_IMPORT. It imports nothing early, so tests of what a command loads stay true."""

    @staticmethod
    def find_spec(name, path, target=None):
        if name not in AFTER_IMPORT:
            return None
        from importlib.machinery import PathFinder

        if (spec := PathFinder.find_spec(name, path)) is not None:
            execute = spec.loader.exec_module

            def exec_module(module):
                execute(module)
                AFTER_IMPORT[name](module)

            spec.loader.exec_module = exec_module
        return spec


sys.meta_path.insert(0, _ImportHook)
