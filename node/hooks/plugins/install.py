"""Installs, upgrades and removes the plugin in the agents' folders.

Changes are planned before any is made, so that they can be shown and an invalid file stops all of them. The receipt is
written first and deleted last, so a run that was interrupted can be repeated or undone.
"""

from __future__ import annotations

import hashlib
import os
import re
import shutil
from collections.abc import Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass, replace
from pathlib import Path

from mesh.base.errors import OurFault, Refused, Usage
from node import VERSION
from node.base.agents.parts.plugin import FILE_BYTES_MAX, at, parse_json, read_file
from node.base.agents.registry import NAMES, get_agent, plugin_of, title_of
from node.base.home.paths import Home
from node.base.system.disk import make_folders, replace_file
from node.base.system.files import read_plain
from node.hooks.plugins.content import OWNER_FILE, plugin_files, saved_input
from node.hooks.plugins.machines import (
    DISPATCH_FILE,
    MACHINES_FOLDER,
    MACHINES_MAX,
    SESSIONS_FOLDER,
    Machine,
    host_name,
    new_name,
    read_machines,
    this_machine,
)
from node.hooks.plugins.receipts import Receipt, encode_receipts, read_receipts, receipts_file


@dataclass(frozen=True, slots=True)
class Change:
    """A planned change of one file.

    Attributes:
        old: Its present content; None if it does not exist.
        new: Its next content; None deletes it.
    """

    path: Path
    old: bytes | None
    new: bytes | None

    @property
    def action(self) -> str:
        """``create``, ``change`` or ``delete``."""
        return "delete" if self.new is None else "create" if self.old is None else "change"


class Plugin:
    """The plugin of a home in one folder of an agent, installed or not; its methods raise ``OurFault`` for errors of
    the disk.

    Attributes:
        is_kept: An installation leaves the files alone that the agent's trust covers.
    """

    def __init__(self, home: Home, receipt: Receipt) -> None:
        self.home = home
        self.receipt = receipt
        self.is_kept = False
        self.agent = receipt.agent
        self.part = plugin_of(self.agent)
        self.title = title_of(self.agent)
        self.folder = Path(receipt.folder)
        self.root = self.folder / self.part.roots[0]
        self.settings_file = self.folder / self.part.settings_file
        self.dispatch_file = self.root / DISPATCH_FILE
        # The receipt keeps the name when the host is renamed or the home is moved.
        named = (Path(name).stem for name in receipt.files if Path(name).parent.name == MACHINES_FOLDER)
        self.machine_name = next(named, "") or new_name(home)
        self._own_file = self._machine_file(self.machine_name)

    def version(self) -> str:
        """Return the version that the plugin states: that of the HiveMesh that first wrote it.

        It never changes, because Codex's trust covers the whole plugin. The manifest goes before the receipt, since
        another machine that shares the folder may have written it.
        """
        if self.part.manifest_file:
            manifest = parse_json(read_plain(self.folder / self.part.manifest_file, FILE_BYTES_MAX) or b"")
            stated = at(manifest, "version")
            # It becomes part of a path.
            if isinstance(stated, str) and re.fullmatch(r"[0-9]{1,9}(\.[0-9]{1,9}){2}", stated):
                return stated
        return self.receipt.version or VERSION

    def installed_path(self, name: str) -> Path:
        """Return the path of the part's ``hooks_file`` or ``servers_file`` in the installed version."""
        return self.folder / name.format(version=self.version())

    def is_trusted_file(self, path: Path) -> bool:
        """Tell whether the agent's trust covers a file, or a copy of it."""
        return any(path.is_relative_to(self.folder / name) for name in self.part.trusted_folders)

    def changed_file(self) -> Path | None:
        """Find a file that somebody has changed or deleted since it was written."""
        if not self.receipt.digests:  # Of an older version's plugin only the names are known.
            paths = [self.folder / name for name in self._files() if name in self.receipt.files]
            return next((path for path in paths if not os.path.exists(path)), None)
        for name, digest in self.receipt.digests.items():
            data = read_file(self.folder / name)
            # Another machine that shares the folder may have written what this one would.
            if (data is None or _digest(data) != digest) and data != self._files().get(name):
                return self.folder / name
        return None

    def store_digests(self) -> None:
        """Note the present content of the files in the receipt, so that a later change is noticed."""
        digests = {}
        for name in self._files():
            path = self.folder / name
            if self.is_kept and self.is_trusted_file(path) and name in self.receipt.digests:
                digests[name] = self.receipt.digests[name]
            elif (data := read_file(path)) is not None:
                digests[name] = _digest(data)
        self.receipt = replace(self.receipt, digests=digests)
        self._store([self.receipt])

    def was_used(self) -> bool:
        """Tell whether the agent has ever had a session with this folder."""
        return (self.folder / self.part.used_sign).is_dir()

    def _machine_file(self, name: str) -> str:
        return f"{self.part.roots[0]}/{MACHINES_FOLDER}/{name}.sh"

    def own_machine(self) -> Machine | None:
        """Read this machine's file in the plugin; versions before 0.4.0 wrote none."""
        return read_machines(self.root).get(self.machine_name)

    def other_machines(self) -> dict[str, Machine]:
        """Read the other machines that use the plugin, by name."""
        others = {name: one for name, one in read_machines(self.root).items() if name != self.machine_name}
        if self.receipt.since_ms or os.path.exists(self.dispatch_file):
            return others
        # A new home takes the place of a deleted one on the same host.
        return {name: one for name, one in others.items() if one.host != host_name()}

    def _files(self) -> dict[str, bytes]:
        """Build the plugin's files. Once shared they stay so, because Codex stops trusting a hook that has changed."""
        if not os.path.exists(self.dispatch_file):
            targets = {one.target for one in self.other_machines().values()}
            if not targets or targets == {this_machine(self.home, self.folder, 0).target}:
                return plugin_files(self.home, self.agent, self.version())
        return plugin_files(self.home, self.agent, self.version(), str(self.dispatch_file))

    def _owner(self) -> str:
        return os.fsdecode(read_plain(self.root / OWNER_FILE, 4096) or b"")

    def other_home(self) -> str:
        """Return the other home whose plugin is in this folder, or an empty text."""
        for owner in (self._owner(), *(one.home for one in read_machines(self.root).values())):
            # A hook whose home was moved makes the folder anew, with nothing but its own files.
            exists = os.path.isabs(owner) and any(
                os.path.exists(f"{owner}/{name}") for name in ("plugins.json", "identity")
            )
            if exists and os.path.realpath(owner) != os.path.realpath(self.home.data_dir):
                return owner
        return ""

    def is_installed(self) -> bool:
        """Tell whether ``init`` wrote the plugin here for this home, or for one that is gone."""
        is_mine = self.receipt.since_ms or self.own_machine() or (self._owner() and not self.other_machines())
        return bool(is_mine) and not self.other_home()

    def plan_install(self) -> list[Change]:
        """List the changes that make the plugin complete and current.

        Raises:
            Refused: Something else has the plugin's place.
            Usage: Codex's settings cannot be edited.
        """
        if other := self.other_home():
            hint = f"an agent reports to one node; remove that plugin first: hivemesh --home {other} init --remove"
            raise Refused(f"{self.root} is the plugin of another home", reason="other_home", hint=hint)
        files, others = self._files(), self.other_machines()
        if len(others) >= MACHINES_MAX:
            hint = f"delete the files of those that are gone in {self.root / MACHINES_FOLDER}"
            raise Refused(f"{len(others)} machines use this plugin, which is the limit", reason="limit", hint=hint)
        changes = self._plan(files)
        if (
            not self.is_installed()
            and not others
            and (any(change.old is not None for change in changes) or os.path.lexists(self.root / "SKILL.md"))
        ):
            raise Refused(
                f"{self.root} has files that HiveMesh did not write", reason="exists", hint="rename that folder"
            )
        if edits := self.part.registration:
            with _errors_of(self.settings_file):
                old = read_file(self.settings_file)
                changes.append(Change(self.settings_file, old, edits.with_plugin(old or b"", str(self.root))))
        gone = map(self._machine_file, read_machines(self.root).keys() - others.keys())
        kept = {*files, self._own_file}
        changes += self._plan(dict.fromkeys(name for name in (*self.receipt.files, *gone) if name not in kept))
        if not self.is_installed() or os.path.exists(self.dispatch_file):
            stored, wanted = self.own_machine(), this_machine(self.home, self.folder, self.receipt.since_ms)
            if stored is None or stored.target != wanted.target:
                changes += self._plan({self._own_file: wanted.encode()})
        if self.is_kept:
            changes = [change for change in changes if not self.is_trusted_file(change.path)]
        return [change for change in changes if change.old != change.new]

    def plan_removal(self) -> list[Change]:
        """List the changes that take the plugin out.

        Raises:
            Usage: The agent's settings cannot be edited.
        """
        if not self.is_installed():
            return []
        if self.other_machines():
            return self._plan_leaving()
        machines = map(self._machine_file, read_machines(self.root))
        changes = self._plan(dict.fromkeys([*self._files(), *self.receipt.files, *machines]))
        if (edits := self.part.registration) and (old := read_file(self.settings_file)) is not None:
            with _errors_of(self.settings_file):
                new = edits.without_plugin(old, self.receipt.config_digest)
            changes.append(
                Change(
                    self.settings_file,
                    old,
                    None if not new and str(self.settings_file) in self.receipt.created else new,
                )
            )
        changes += self.plan_status_line(wanted=False)
        return [change for change in reversed(changes) if change.old != change.new]

    def _plan_leaving(self) -> list[Change]:
        """List the changes after which the plugin works on its other machines only."""
        changes = self._plan({self._own_file: None})
        if not os.path.exists(self.dispatch_file):
            changes += self._plan(plugin_files(self.home, self.agent, self.version(), str(self.dispatch_file)))
        mine = os.fsencode(saved_input(self.home))
        changes += [one for one in self.plan_status_line(wanted=False) if mine in (one.old or b"")]
        return [change for change in changes if change.old != change.new]

    def plan_status_line(self, *, wanted: bool) -> list[Change]:
        """List the change that makes Claude Code's status line report the quota, or no longer.

        Raises:
            Usage: Its settings cannot be edited.
        """
        if not self.part.has_status_line:
            return []
        path = self.settings_file
        with _errors_of(path):
            old = read_file(path) if wanted else read_plain(path, FILE_BYTES_MAX + 1, follow=True)
            new = self.part.with_status_line(old, saved_input(self.home) if wanted else None)
        return [Change(path, old, new)] if new != old else []

    def set_status_line(self, *, wanted: bool) -> list[Change]:
        """Make that change, and return it."""
        self._apply(changes := self.plan_status_line(wanted=wanted))
        return changes

    def _plan(self, files: Mapping[str, bytes | None]) -> list[Change]:
        roots = tuple(f"{root}/" for root in self.part.roots)
        return [
            Change(self.folder / name, read_file(self.folder / name), new)
            for name, new in files.items()
            if f"{name}/".startswith(roots)
        ]

    def install(self, now_ms: int) -> None:
        """Write the plugin; the changes are planned anew, because Codex may have saved its settings during
        a question.
        """
        changes, before = self.plan_install(), self.receipt
        edits = self.part.registration
        places = [self.settings_file] if edits else []
        places += [parent for root in self.part.roots for parent in (self.folder / root).parents]
        created = sorted({*before.created, *(str(path) for path in places if not os.path.lexists(path))})
        digest = before.config_digest or next(
            (edits.digest_of(one.old or b"") for one in changes if edits and one.path == self.settings_file), ""
        )
        files = sorted({*before.files, *self._files()})
        self.receipt = replace(
            before,
            since_ms=before.since_ms or now_ms,
            version=self.version(),
            files=files,
            created=created,
            config_digest=digest,
        )
        self.register()
        self._apply(change for change in changes if change.path != self.folder / self._own_file)
        self.store_digests()

    def register(self) -> None:
        """Write the receipt, and this machine's file in the plugin."""
        self.receipt = replace(self.receipt, files=sorted({*self.receipt.files, self._own_file}))
        self._store([self.receipt])
        with _errors_of(self.folder):
            make_folders(self.folder)
        _write(self.folder / self._own_file, this_machine(self.home, self.folder, self.receipt.since_ms).encode())

    def remove(self) -> None:
        """Delete the plugin's files, and the folders that were made for them and are empty.

        The plugin's own folder stays, empty, if a running session needs it.
        """
        if self.is_installed():
            stays = self.root.is_dir() and self.part.needs_root(self.folder)
            self._apply(self.plan_removal(), staying=self.root if stays else None)
            if not self.other_machines():
                shutil.rmtree(self.folder / SESSIONS_FOLDER, ignore_errors=True)
            # Each agent makes a folder for the data of every plugin that it loads.
            _remove_empty([*self.folder.glob("plugins/data/hivemesh-*"), *sorted(self.receipt.created, reverse=True)])
        if self.receipt.since_ms:
            self._store([])

    def _apply(self, changes: Iterable[Change], staying: Path | None = None) -> None:
        for change in changes:
            # Settings are often a link into a repository of dot files; the link stays.
            follow = change.path == self.settings_file and change.new is not None
            _write(change.path.resolve() if follow else change.path, change.new)
        folders = [folder for root in self.part.roots for folder, _, _ in os.walk(self.folder / root, topdown=False)]
        _remove_empty(folder for folder in folders if Path(folder) != staying)

    def _store(self, own: list[Receipt]) -> None:
        receipts = [
            one for one in read_receipts(self.home) if (one.agent, one.folder) != (self.agent, self.receipt.folder)
        ] + own
        _write(receipts_file(self.home), encode_receipts(receipts) if receipts else None)


def find_plugins(home: Home, folders: Mapping[str, Iterable[Path]], environ: Mapping[str, str]) -> list[Plugin]:
    """List the plugins that are installed, and those that could be: the agent's folder exists, or its program is on
    PATH.

    Args:
        home: The node's folders.
        folders: The folders of each agent, from the settings.
        environ: The environment.
    """
    found = {(one.agent, os.path.realpath(one.folder)): one for one in read_receipts(home)}
    for agent, paths in folders.items():
        for path in paths:
            if os.path.isdir(path) or shutil.which(get_agent(agent).program, path=environ.get("PATH")):
                folder = plugin_of(agent).folder(path, {**os.environ, **environ})
                found.setdefault((agent, os.path.realpath(folder)), Receipt(agent, os.path.abspath(folder)))
    return [Plugin(home, found[key]) for key in sorted(found, key=lambda key: (NAMES.index(key[0]), key))]


def _digest(data: bytes) -> str:
    return hashlib.sha256(data).hexdigest()


@contextmanager
def _errors_of(path: Path) -> Iterator[None]:
    try:
        yield
    except Usage as error:
        raise Usage(f"{path} cannot be edited: {error.message}", hint=error.hint) from None
    except OSError as error:
        raise OurFault(
            f"{path} cannot be written: {error.strerror}", hint="check the folder's permissions and the disk"
        ) from None


def _write(path: Path, data: bytes | None) -> None:
    """Replace a file atomically and with its mode, or delete it."""
    with _errors_of(path):
        if data is None:
            path.unlink(missing_ok=True)
            return
        make_folders(path.parent)
        replace_file(path, data, durable=True, mode=None)


def _remove_empty(folders: Iterable[str | Path]) -> None:
    for folder in folders:
        with suppress(OSError):
            os.rmdir(folder)
