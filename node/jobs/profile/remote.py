"""Copies a profile from the owner's other machines, once and on request; nothing is replicated."""

from __future__ import annotations

import re
from collections.abc import Sequence

import msgspec
import trio
from msgspec.structs import replace

from mesh.base.errors import PeerFault, Usage
from mesh.base.ports import Channels, Incoming, Member
from node.base.agents.roles import ROLES, check_field
from node.base.messages.profile import PROFILE_BYTES_MAX, PROFILE_MESSAGES, ProfileCopy, ProfileRequest
from node.base.peers.asking import ask, ask_all
from node.base.peers.purposes import PURPOSE_PROFILE
from node.base.peers.serving import request_of
from node.jobs.plan.profile_keys import KEYS, check_value, model_text
from node.jobs.profile.record import Version
from node.jobs.profile.store import ProfileStore

ANSWER_S = PURPOSE_PROFILE.serve_s
"""Time in which a machine must send its profile; else it counts as having none."""
_LAST_MS = 1 << 44


def parse_copy_untrusted(data: bytes) -> Version:
    """Parse another machine's profile, by the rules for a person's values.

    Raises:
        PeerFault: It is invalid.
    """
    try:
        version = msgspec.json.decode(data, type=Version)
        for key in KEYS:
            check_value(key, getattr(version.profile, key))
        for choice in (
            choice for row in version.profile.models.values() for choice in (row.choice, row.fallback) if choice
        ):
            check_field("model", model_text(choice) or choice.model)
            check_field("effort", choice.effort)
    except (msgspec.DecodeError, UnicodeError, RecursionError, Usage):
        raise PeerFault("its profile is invalid") from None
    profile = version.profile
    is_known = {*version.edited, *version.checked} <= KEYS.keys() and profile.models.keys() <= ROLES.keys()
    if not (
        profile.check.strip()
        and is_known
        and 0 <= version.verified_ms < _LAST_MS
        and all(re.fullmatch(r"[\w.-]{1,64}", one) for one in profile.ok_on)
    ):
        raise PeerFault("its profile is invalid")
    return version


async def ask_for_copies(
    channels: Channels, members: Sequence[Member], repository_id: bytes
) -> list[tuple[Member, Version]]:
    """Ask machines at the same time, and return their profiles, the most recently proved first."""
    request = ProfileRequest(repository_id)

    async def ask_one(member: Member) -> Version | None:
        copy = await ask(channels, member.node, PURPOSE_PROFILE, PROFILE_MESSAGES, request, ProfileCopy)
        return replace(parse_copy_untrusted(copy.data), copied_from=member.name) if copy.data else None

    answers = await ask_all(members, ask_one, wait_s=ANSWER_S)
    found = [(member, version) for member, version in answers.got if version is not None]
    return sorted(found, key=lambda one: (-one[1].verified_ms, one[0].name))


async def answer_request(one: Incoming, path: str) -> None:
    """Send the profile that is in use; the table of purposes admits only the owner's machines."""
    request = request_of(one, PROFILE_MESSAGES, ProfileRequest)
    record = (await trio.to_thread.run_sync(ProfileStore, path)).read(request.repository.hex())
    data = msgspec.json.encode(record.used) if record.is_in_use else b""
    await one.channel.send(PROFILE_MESSAGES.encode(ProfileCopy(data if len(data) <= PROFILE_BYTES_MAX else b"")))
