"""``init --purge``: deletes plugins, service and home, and leaves repositories and the fleet as they are."""

from __future__ import annotations

from pathlib import Path

from node.base.home.lock import lock_holder
from node.cli.commands.self.service import find_service
from node.cli.console import Console, shown
from node.cli.shared.node.daemonize import stop_node
from node.hooks.plugins.install import Plugin
from node.machines.upkeep.purge import only_copies, own_paths, purge_home
from node.machines.upkeep.rescue import work_trees


def purge(console: Console, plugins: list[Plugin]) -> dict[str, object]:
    """List the files of the home, ask, and delete them; returns the fields of the JSON answer."""
    home, service = console.home, find_service(console.home, console.environ)
    paths = [*own_paths(home), *([service.file] if service.file.exists() else [])]
    trees = _show_purge(console, paths)
    if not paths and not any(plugin.plan_removal() for plugin in plugins):
        _print(console, "there is nothing of HiveMesh to delete")
        return {"deleted": [], "kept": [], "rescued": None, "work_trees": []}
    if home.identity_dir.exists():
        keys = (
            "this machine's keys and the root key of its mesh"
            if (home.identity_dir / "root.key").exists()
            else "this machine's keys"
        )
        console.warn(
            f"This deletes {keys} permanently. Other machines keep listing it, "
            f"unless you first run `hivemesh machine leave`."
        )
    console.confirm("Delete all of this?", "nothing was deleted")
    # The node first, or it could mend a plugin that is half removed.
    if lock_holder(home) is not None:
        stop_node(home)
    for plugin in plugins:
        plugin.remove()
    if service.file.exists():
        service.remove()
    places: list[str] = []

    def rescued(place: Path) -> None:
        places.append(str(place))
        _print(console, f"what may exist nowhere else is now in {place}")

    kept = purge_home(home, rescued)
    for path in kept:
        _print(console, f"kept {path}")
    _print(console, "deleted; running sessions keep the hooks until they end")
    return {
        "deleted": list(map(str, paths)),
        "kept": list(map(str, kept)),
        "rescued": next(iter(places), None),
        "work_trees": list(map(str, trees)),
    }


def _show_purge(console: Console, paths: list[Path]) -> list[Path]:
    """Print what a purge deletes, moves and leaves; returns the work trees that it leaves."""
    copies = only_copies(console.home)
    trees = [path for path in work_trees(console.home) if all(copy.path != path for copy in copies)]
    for path in paths:
        if not path.name.endswith(("-wal", "-shm")):
            _print(console, f"delete {path}")
    for copy in copies:
        _print(console, f"move out of the home {copy.path}")
        _print(console, f"  {copy.about}")
    for path in trees:
        _print(console, f"keep the work tree {path}")
    console.flush()
    return trees


def _print(console: Console, text: str) -> None:
    if not console.as_json:
        console.text(shown(text))
