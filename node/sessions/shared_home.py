"""Divides the sessions among machines that share the agents' folders, so that each is listed and counted once.

All of them read the same transcripts. A node that sees a session run on its own machine appends the time and its name
to a file for that session in the shared folder. A reply belongs to the machine of the last line before it, and without
one to the machine that installed the plugin first. That line is there before the reply is, so all machines agree.
"""

from __future__ import annotations

import os
import re
import time
from collections.abc import Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, replace
from pathlib import Path
from urllib.parse import quote

from node.base.config.sandbox_paths import is_below
from node.base.home.paths import Home
from node.base.system.files import read_plain
from node.hooks.plugins.install import Plugin, find_plugins
from node.hooks.plugins.machines import MACHINES_FOLDER, SESSIONS_FOLDER, inodes_of, read_machines
from node.sessions.transcripts.store import DAY_MS, KEEP_D, FileReading, Key

REFRESH_MS = 30_000
"""Time between two looks for other machines, unless a new transcript appears."""
SILENT_D = 3
"""Days without a running node after which a machine no longer gets the sessions that no node saw run."""
_LINE = re.compile(rb"^([0-9]{1,15}) ([A-Za-z0-9-]{1,80})\r?$", re.MULTILINE)


@dataclass(frozen=True, slots=True)
class SharedFolder:
    """An agent's folder that other machines read too.

    Attributes:
        top: The folder above, if that is shared too; it has the transcripts of agents without a plugin.
        me: This machine's name there.
        first: The machine that gets the sessions which no node saw run.
    """

    path: str
    top: str
    me: str
    first: str

    def file_of(self, key: Key) -> Path:
        """Return the file that says where a session runs."""
        return Path(self.path, SESSIONS_FOLDER, quote("-".join(key), safe="", errors="replace")[:200])

    def owners(self, key: Key) -> list[tuple[int, str]]:
        """List the machines of a session in their order, each with the time from which it had it."""
        lines = _LINE.findall(read_plain(self.file_of(key), 1 << 20) or b"")
        return [(0, self.first), *((int(at_ms), name.decode()) for at_ms, name in lines)]


class SharedHome:
    """This machine's part of the sessions. The methods block, and the watcher calls one at a time.

    Attributes:
        elsewhere: Sessions that run, or last ran, on another machine.
        arrived_ms: For each session that this machine took over, when it did.
        is_changed: Other machines have come or gone, so all listed sessions must be judged again.
        trouble: Reason why sessions of this machine appear on another one, or empty.
    """

    def __init__(self, home: Home, folders: Mapping[str, Iterable[Path]]) -> None:
        self._home, self._agent_folders = home, folders
        self._shared: list[SharedFolder] = []
        self._refreshed_ms = self._pruned_ms = 0
        self._started: Mapping[Key, int] = {}
        self.elsewhere: set[Key] = set()
        self.arrived_ms: dict[Key, int] = {}
        self.is_changed = False
        self.trouble = ""

    def refresh(self, now_ms: int) -> None:
        """Look for folders that other machines use."""
        plugins = find_plugins(self._home, self._agent_folders, {"PATH": ""})
        shared = [folder for plugin in plugins if (folder := _shared_folder(plugin, now_ms))]
        if shared != self._shared:
            self._shared, self.is_changed, self._started = shared, True, {}
        self._refreshed_ms = now_ms
        if shared and now_ms - self._pruned_ms >= DAY_MS:
            self._pruned_ms = now_ms
            for file in (file for folder in shared for file in Path(folder.path, SESSIONS_FOLDER).glob("*")):
                with suppress(OSError):  # Another machine was quicker.
                    if file.stat().st_mtime * 1000 < now_ms - KEEP_D * DAY_MS:
                        file.unlink()

    def take(self, started_ms: Mapping[Key, int], heard_ms: Mapping[Key, int], now_ms: int) -> None:
        """Take the sessions that run here, unless another machine has taken them since.

        Args:
            started_ms: Start of each session's process on this machine.
            heard_ms: Time of a new start or prompt that a hook has reported.
            now_ms: This machine's clock.
        """
        if abs(now_ms - self._refreshed_ms) >= REFRESH_MS:
            self.refresh(now_ms)
        new = {key: at_ms for key, at_ms in started_ms.items() if key not in self._started} | dict(heard_ms)
        self._started = started_ms
        for folder in self._shared:
            for key, at_ms in new.items():
                since_ms, owner = folder.owners(key)[-1]
                if not since_ms or (owner != folder.me and at_ms >= since_ms):
                    self._append(folder, key)

    def _append(self, folder: SharedFolder, key: Key) -> None:
        file = folder.file_of(key)
        try:
            file.parent.mkdir(mode=0o700, exist_ok=True)
            with file.open("a") as lines:
                # As late as possible: a reply after this time must not be read anywhere before the line.
                now_ms = time.time_ns() // 1_000_000
                lines.write(f"{now_ms} {folder.me}\n")
        except OSError as error:
            self.trouble = f"sessions are listed under another machine: {file.parent}: {error.strerror}"
            return
        self.trouble = ""
        if key in self.elsewhere:
            self.elsewhere.discard(key)
            self.arrived_ms[key] = now_ms

    def judge_all(self, transcripts: Mapping[Key, str]) -> None:
        """Find out anew which sessions are elsewhere, given the transcripts of all that may be listed."""
        self.elsewhere = {
            key
            for key, path in transcripts.items()
            if (folder := self._folder_of(path)) and folder.owners(key)[-1][1] != folder.me
        }
        self.is_changed = False

    def own_parts(self, readings: list[FileReading], now_ms: int) -> list[FileReading]:
        """Mark the replies that other machines count, and leave it to them to learn from their sessions."""
        if any(reading.fresh for reading in readings):
            self.refresh(now_ms)
        return [self._own_part(reading) for reading in readings]

    def _own_part(self, reading: FileReading) -> FileReading:
        position = reading.position
        if (folder := self._folder_of(position.path)) is None:
            return reading
        key = position.agent, position.session
        owners = folder.owners(key)

        def is_mine(at_ms: int) -> bool:
            return next((name for since_ms, name in reversed(owners) if since_ms <= at_ms), folder.first) == folder.me

        replies = (usage.message_id for usage in reading.usages)
        of_others = frozenset(one for one in replies if not is_mine(reading.times.get(one) or position.last_ms))
        if owners[-1][1] == folder.me:
            self.elsewhere.discard(key)
            return replace(reading, counted_elsewhere=of_others)
        self.elsewhere.add(key)
        return replace(reading, counted_elsewhere=of_others, decisions=(), seen=(), outcomes=())

    def _folder_of(self, transcript: str) -> SharedFolder | None:
        found = [folder for folder in self._shared if is_below(transcript, folder.path)]
        found += [folder for folder in self._shared if is_below(transcript, folder.top)]
        return found[0] if found else None


def _shared_folder(plugin: Plugin, now_ms: int) -> SharedFolder | None:
    if plugin.other_home():
        return None
    me, inodes, machines = plugin.machine_name, inodes_of(plugin.folder), read_machines(plugin.root)
    others = {name: one for name, one in plugin.other_machines().items() if one.inodes[:1] == inodes[:1]}
    running = []
    for name in machines.keys() & {me, *others}:
        file = plugin.root / MACHINES_FOLDER / f"{name}.sh"
        with suppress(OSError):  # It has just left.
            silent_ms = now_ms - file.stat().st_mtime * 1000
            if name == me or silent_ms < SILENT_D * DAY_MS:
                running.append((machines[name].since_ms, name))
            if name == me and silent_ms > DAY_MS / 2:
                os.utime(file)
    # A machine that has not run `init` shows only by its notes.
    if not others and not (me in machines and (plugin.folder / SESSIONS_FOLDER).is_dir()):
        return None
    top = plugin.folder.parent if all(one.inodes == inodes for one in others.values()) else plugin.folder
    return SharedFolder(os.path.realpath(plugin.folder), os.path.realpath(top), me, min(running, default=(0, me))[1])
