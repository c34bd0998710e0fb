"""The rights that a home gives, as lines, so that a person sees what a restore changes before it happens."""

from __future__ import annotations

import json
import os
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import file_digest
from pathlib import Path

from mesh.base.clock import read_clock
from mesh.base.crypto import content_id
from mesh.base.errors import MeshError
from mesh.base.names import base32, fingerprint_text, suffix
from mesh.records.sealing import FleetSealer
from node.base.config.decided import open_decided
from node.base.config.file import read_keys
from node.base.config.gate_rules import masked
from node.base.home.files import CARRY, NODE_KEY, OWNER_KEY, ROOT_KEY
from node.base.storage.checksummed import read_object
from node.base.storage.restore_swap import names_below
from node.learning.gate.accepted_lines import Lines
from node.machines.backup.copies import open_mesh, opened, public_key_in
from node.sessions.share.levels import LEVELS
from node.sessions.share.table import LESSONS, ShareTable
from node.tasks.state.clone_tables import all_answers
from node.tasks.state.clusters import ClusterTable
from query.access import tables as grant_tables

_KEYS = {NODE_KEY: "this machine", OWNER_KEY: "the owner", ROOT_KEY: "root"}


@dataclass(frozen=True, slots=True)
class Right:
    """One thing that decides who may do what.

    Attributes:
        area: ``key``, ``setting``, ``rule``, ``member``, ``share``, ``grant``, ``gate``, ``trust``, ``file``, ``idle``
            or ``cluster``.
        text: Whole and unescaped, but for the secret addresses of notices.
        hidden: A hash of what the text does not show, so that a change there is one too.
    """

    area: str
    text: str
    hidden: bytes = b""


def changes(before: list[Right], after: list[Right]) -> list[tuple[str, Right]]:
    """List the rights that end (``-``) and those that begin (``+``), by area."""
    old, new = set(before), set(after)
    found = [
        *(("-", right) for right in before if right not in new),
        *(("+", right) for right in after if right not in old),
    ]
    areas = list(dict.fromkeys(right.area for right in (*after, *before)))
    return sorted(dict.fromkeys(found), key=lambda change: areas.index(change[1].area))


def rights_of(folder: Path, *, restored: bool) -> list[Right]:
    """List the rights of a copy of a home.

    Args:
        folder: The copy.
        restored: It is the backup: all of it must be readable, and the node ends its accepted ``allow`` lines. Else
            unreadable parts count as empty.
    """
    found = [
        Right("key", f"{about}: {fingerprint_text(public)}")
        for name, about in _KEYS.items()
        if (public := public_key_in(folder / name))
    ]
    found += [*_settings(folder / "config.toml"), *_gate(folder, restored), *_files(folder), *_work(folder)]
    for name, read in (("mesh.db", _mesh), ("grants.db", _grants), ("hive.db", _trust), ("tasks.db", _setups)):
        try:
            found += list(read(folder)) if (folder / name).exists() else []
        except MeshError:
            if restored:
                raise
    return found


def _with_secret(area: str, text: str) -> Right:
    return Right(area, masked(text), content_id(text.encode(errors="replace")))


def _settings(path: Path) -> Iterator[Right]:
    """List all settings, since there is hardly one that gives no right; of an invalid file all lines, which count once
    it is repaired.
    """
    try:
        stated = read_keys(path)
    except MeshError:
        yield from (
            _with_secret("setting", line) for line in path.read_text(errors="replace").splitlines() if line.strip()
        )
        return
    for key, value in stated.items():
        if key == "rules":
            yield from (_with_secret("rule", str(line)) for line in (value if isinstance(value, list) else [value]))
        elif key == "policy" and isinstance(value, list):
            yield from (Right("setting", f"policy {place}: {line}") for place, line in enumerate(value, 1))
        else:
            yield Right("setting", f"{key} = {json.dumps(value, default=str, ensure_ascii=False)}")


def _gate(folder: Path, restored: bool) -> Iterator[Right]:
    state = Lines(str(folder / "gate")).state
    yield from (Right("gate", line.text) for line in state.lines if not (restored and line.rule["action"] == "allow"))
    yield from (Right("gate", f"mode {mode} in {project}") for project, mode in state.modes.items())
    decided = open_decided(str(folder / "gate")).state
    for node, is_agreed in decided.recipients.items():
        yield Right("trust", f"the machine {node[:8]} {'receives' if is_agreed else 'receives no'} work")
    for node, given in (decided.trusted or {}).items():
        if given:
            yield Right("trust", f"in the machine {node[:8]}: {', '.join(sorted(given))}")


def _files(folder: Path) -> Iterator[Right]:
    """List the files that get into tasks, the prices by which limits are counted, and the commands that jobs run."""
    for name in ("prices.txt", "profiles.json", *(CARRY + name for name in names_below(str(folder / CARRY)))):
        if (folder / name).exists():
            with (folder / name).open("rb") as file:
                yield Right("file", name, file_digest(file, "blake2b").digest())


def _work(folder: Path) -> Iterator[Right]:
    """List the work that starts by itself, and the clusters on which tasks run as this user."""
    if (idle := read_object(str(folder / "idle.json")) or {}).get("is_on"):
        yield Right(
            "idle",
            f"{idle.get('file')} in {idle.get('cwd')}",
            content_id(json.dumps([idle.get("text"), idle.get("terms")]).encode()),
        )
    for cluster in ClusterTable(folder / "clusters").named.values():
        yield Right(
            "cluster",
            f"{cluster.name}: {cluster.engine} in {cluster.folder}",
            content_id(repr(cluster).encode(errors="replace")),
        )


def _mesh(folder: Path) -> Iterator[Right]:
    with open_mesh(folder) as (identity, replica, keys):
        mine = {
            member.node for member in (replica.me, *replica.members()) if member.mine and member.state != "expelled"
        }
        for member in replica.members():
            if member.is_in:
                name = replica.members_now.certificates[member.node].name
                yield Right(
                    "member", f"{name}~{suffix(member.node)} of {member.owner_name}: {', '.join(sorted(member.roles))}"
                )
        sealer = FleetSealer(identity.node_id, keys.fleet, mine.__contains__, entropy=os.urandom)
        for share in ShareTable(keys.database, replica, sealer, bool).shares((*LEVELS, LESSONS)):
            yield Right("share", f"{share.project} with {share.name}: {share.see}", share.key)


def _grants(folder: Path) -> Iterator[Right]:
    now_ms = read_clock().wall_ms
    with opened(folder, "grants.db") as database:
        for row in database.read(grant_tables.all_grants):
            if row.state(now_ms) == "active":
                yield Right(
                    "grant", f"{row.project} for {row.label or base32(row.grant)}: {', '.join(row.scopes)}", row.hash
                )


def _trust(folder: Path) -> Iterator[Right]:
    with opened(folder, "hive.db") as database:
        for owner, level in database.read(
            lambda connection: connection.execute("SELECT owner, level FROM trust").fetchall()
        ):
            yield Right(
                "trust", f"{level!s} in the lessons of {base32(owner)[:8] if isinstance(owner, bytes) else '?'}"
            )


def _setups(folder: Path) -> Iterator[Right]:
    with opened(folder, "tasks.db") as database:
        for (setup,) in database.read(
            lambda connection: connection.execute("SELECT hex(id) FROM agreed_setup").fetchall()
        ):
            yield Right("trust", f"in the setup script {str(setup)[:8].lower()}")
        for clone, answer in database.read(all_answers).items():
            yield Right("trust", f"by your answers for the clone {clone.hex()[:8]}", content_id(answer.encode()))
