"""Handlers of ``lesson export`` and ``lesson import``."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Collection
from dataclasses import dataclass, field, replace

import trio

from hive.knowledge.curator import Curator
from hive.sharing import imported
from hive.sharing.lesson_file import FILE_BYTES_MAX, file_json, parse_file_untrusted
from hive.sharing.selection import Offer, Policy, for_others, reason_to_stay
from hive.unit import COUNT_MAX
from mesh.base.errors import Usage
from node.base.operations.call import Call


@dataclass(frozen=True, slots=True)
class LessonFileHandlers:
    """Handlers of the commands that write and read files of lessons."""

    curator: Curator
    now_ms: Callable[[], int]
    _changing: trio.Lock = field(default_factory=trio.Lock)

    async def load(self) -> None:
        """Show the lessons that were imported before this start."""
        async with self._changing:
            if rows := imported.stored(self.curator.database.reader):
                self.curator.peers.set_imported(await trio.to_thread.run_sync(imported.decoded, rows))
                self.curator.wake()

    async def export(self, call: Call) -> object:
        """Return the file of the user's lessons that another person could get, and count the others by reason."""
        return await trio.to_thread.run_sync(self._export, self.curator.peers.sharing.policy())

    def _export(self, policy: Policy) -> object:
        units, withheld = [], Counter[str]()
        for lesson in self.curator.view.lessons():
            own = [one.unit for one in self.curator.view.contributions(lesson.key) if self.curator.peers.is_mine(one)]
            if not own:
                continue
            unit = lesson.unit if lesson.unit in own else max(own, key=lambda one: one.last_observed_ms)
            shared = for_others(Offer(unit, bool(self.curator.accepted_by(unit))))
            reason = max(reason_to_stay(one, policy) for one in own) or (
                "hidden" if policy.hidden_from(unit.scope, lesson.key) else ""
            )
            if reason or shared is None:
                withheld[reason or "not_accepted"] += 1
                continue
            sums = {
                name: min(COUNT_MAX, sum(getattr(one, name) for one in own))
                for name in ("positive", "negative", "broke")
            }
            units.append(replace(shared, last_observed_ms=max(one.last_observed_ms for one in own), **sums))
        content = file_json(units)
        return {"content": content, "withheld": withheld + Counter(limit=len(units) - len(content["lessons"]))}

    async def import_file(self, call: Call) -> object:
        """Store the valid lessons of the file that the caller sends, all at once."""
        data = bytearray()
        while len(data) <= FILE_BYTES_MAX and (piece := await call.data()):
            data += piece
        found = await trio.to_thread.run_sync(parse_file_untrusted, bytes(data), self.now_ms())
        if found.rejected and not found.units:
            raise Usage(f"no lesson of the file is valid; entry 1: {found.rejected[1]}")
        async with self._changing:
            units = {key: unit for key, unit in found.units.items() if not self.curator.is_forgotten(key)}
            with trio.CancelScope(shield=True):
                changed = await self.curator.database.write(imported.put, units)
                self.curator.peers.set_imported(units)
                self.curator.wake()
        await self.curator.reconcile()
        return {
            "imported": changed,
            "unchanged": len(units) - changed,
            "forgotten": len(found.units) - len(units),
            "rejected": [{"entry": number, "reason": reason} for number, reason in found.rejected.items()],
        }

    async def clear(self, call: Call) -> object:
        """Remove all imported lessons."""
        keys = imported.stored(self.curator.database.reader).keys()
        await self.remove(keys)
        await self.curator.reconcile()
        return {"removed": len(keys)}

    async def remove(self, keys: Collection[bytes]) -> None:
        """Remove the imported units of some lessons, from the database's free pages too."""
        async with self._changing:
            with trio.CancelScope(shield=True):
                deleted = await self.curator.database.write(imported.delete, keys)
                self.curator.peers.set_imported(dict.fromkeys(keys))
                self.curator.wake()
                if deleted:
                    await self.curator.database.erase_deleted()
