"""Brings the consents that earlier versions stored into today's form, once and without widening any."""

from __future__ import annotations

import os
from contextlib import suppress
from dataclasses import replace
from typing import Any

from mesh.base.clock import version_ms
from mesh.base.errors import OurFault
from mesh.base.names import base32
from mesh.replica import former_meshes
from node.base.config.decided import Decided
from node.base.features import Node
from node.base.home.files import NODE_KEY
from node.base.peers.rights import BY_TRUST, SHARED_RIGHTS
from node.base.storage.state_file import StateFile
from node.base.system.build import IS_TRIAL
from node.machines.managed import ENDED, ManagedNote


async def migrate_rights(node: Node) -> None:
    """Note which machines are trusted; before any feature judges a stored task."""
    decided = node.live.decided
    if decided.damaged:  # It is not known whom the person had trusted.
        await _store(decided, Decided(trusted={}))
    elif decided.state.trusted is None:
        await _store(decided, _with_trusted(node, decided.state.asked))


async def migrate_notes(node: Node, managed: StateFile[ManagedNote | None]) -> None:
    """Write the notes of the settings ``managed`` and ``answer_from``, and end a doubtful ``managed``."""
    live = node.live
    note = managed.state or _judge_managed(node)
    if note.is_doubtful:
        note = replace(note, membership=ENDED)
    if note != managed.state:
        await _store(managed, note)
    if live.filled.state is None:
        # Versions up to 0.7.0 kept no note, and put all of the owner's machines into the list.
        listed = {entry.rpartition("~")[2] for entry in live.current.answer_from}
        own = (member for member in live.members() if member.mine and "admin" not in member.roles)
        await _store(live.filled, frozenset(listed.intersection(base32(member.node) for member in own)))


async def _store(file: StateFile[Any], state: object) -> None:
    file.state = state
    if not IS_TRIAL:
        with suppress(OurFault):  # A node also starts on a full disk.
            await file.save(state)


def _judge_managed(node: Node) -> ManagedNote:
    """Tell what can be told of a setting that version 0.8.0 has left without a note."""
    is_new_home = node.live.filled.state is None  # That version wrote this file at its first start.
    if is_new_home or not node.live.current.managed:
        return ManagedNote()
    edited_s = os.path.getmtime(node.home.config_file)
    if former := former_meshes.load(node.databases["mesh.db"].reader, 0):
        is_alone = len(node.replica.members_now.certificates) == 1
        if edited_s < version_ms(former[-1].record.version) / 1000 or is_alone:
            return ManagedNote(ENDED)
        return ManagedNote(is_doubtful=True)
    # A removal leaves no trace. `join --managed` edits the file after the join, but so does a no, with `runs`.
    return ManagedNote(is_doubtful=edited_s < _key_time_s(node) or "runs" in node.live.current.stated)


def _key_time_s(node: Node) -> float:
    return os.path.getmtime(os.path.join(node.home.data_dir, NODE_KEY))


def _with_trusted(node: Node, asked: frozenset[str]) -> Decided:
    """Keep the rights of the machines that the person has decided about, and of the fleet that this one has joined."""
    certificates = node.replica.members_now.certificates
    own = certificates[node.replica.me.node]
    # A renewal moves the date of a certificate, and a restore that of the file.
    joined_s = min(own.not_before_s, _key_time_s(node))
    refused = {key for _, key in node.live.refused()}
    speakers = node.live.current.sessions_answer_from
    trusted = {}
    for key in node.live.own_keys():
        name = base32(key)
        was_there = own.invite is not None and (key == own.issuer or certificates[key].not_before_s < joined_s)
        if any(entry.endswith(name) for entry in speakers) or (was_there and name not in asked):
            trusted[name] = list(BY_TRUST)
        elif was_there or key in refused:  # It got some no, which the settings hold.
            trusted[name] = list(SHARED_RIGHTS)
    # The others were noted when an item was dismissed, which decided nothing.
    return Decided(asked.intersection(trusted), trusted)
