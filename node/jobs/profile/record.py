"""The stored state of a repository's profile, and the words and JSON that describe it."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

import msgspec
from msgspec import Struct
from msgspec.structs import replace

from mesh.base.clock import rfc3339
from node.base.messages.tasks import SETUP_PATH
from node.base.storage.checksummed import digest
from node.jobs.history.failed_tests import diagnose_untrusted
from node.jobs.plan.profile import AUTO, NONE, Profile
from node.jobs.plan.profile_keys import KEYS, value_text, with_value
from node.jobs.state.events import SETUP

SET_CHECK = 'hivemesh job profile edit check "COMMAND" --yes'
SET_SETUP = 'hivemesh job profile edit setup "COMMAND" --yes'


class Checked(Struct, frozen=True, omit_defaults=True):
    """The result of a command on the machines that take tasks.

    Attributes:
        on: Names of the machines on which it passed.
        not_run_on: Machines that gave no result.
        ok_on: Where tasks may go: a platform on whose machines it never failed, else the ids of those on which it
            passed.
        tail: End of the output of a failure, else of a pass.
        lacks: What the environment of a failure lacked, and ``diagnosis`` the sentence about it, or about a file
            of the setup that agents will lack.
        setup: ``auto`` if a first check that a person named ran with the automatic setup, which it then keeps.
    """

    on: tuple[str, ...] = ()
    failed_on: tuple[str, ...] = ()
    not_run_on: tuple[str, ...] = ()
    ok_on: tuple[str, ...] = ()
    seconds: float = 0
    tail: str = ""
    lacks: str = ""
    diagnosis: str = ""
    setup: str = ""

    @property
    def has_run(self) -> bool:
        """It passed, or failed although its environment lacked nothing."""
        return bool(self.on or (self.failed_on and not self.lacks))

    def has_failed_tests(self, command: str) -> bool:
        """Tell whether the tests of the command ran, and some of them failed."""
        return not self.lacks and bool(diagnose_untrusted(command, self.tail).tests)


class Version(Struct, frozen=True, omit_defaults=True):
    """A profile with its proofs.

    Attributes:
        checked: By key.
        manifests: Hashes of the files from which it follows, by path.
        verified_ms: Time at which its check passed, or 0.
        source: The origin of its check, in words.
        copied_from: Name of the machine from which it came.
        edited: Keys that a person set; a detection keeps them.
        installs: What automatic setup ran when it was proved: commands, or the path of the setup script.
        left_out: Reasons by the linters, the commands of CI, or the setup, that are no part of it.
        lost: The way in which its check differs from its lines in CI, or empty; None if an older version made it, and
            it has not been examined.
        is_read_as_yaml: ``lost`` was decided with a YAML parser, which version 0.4.0 did not have.
    """

    profile: Profile = Profile()
    checked: dict[str, Checked] = {}
    manifests: dict[str, str] = {}
    verified_ms: int = 0
    source: str = ""
    copied_from: str = ""
    edited: tuple[str, ...] = ()
    installs: tuple[str, ...] = ()
    left_out: dict[str, str] = {}
    lost: str | None = None
    is_read_as_yaml: bool = False


class Record(Struct, frozen=True, omit_defaults=True):
    """All that a machine keeps about one repository.

    Attributes:
        top: The work tree in which it was last changed.
        used: Counts as a profile once it has a check.
        unproved: Commands of the repository that wait for a yes, since no machine has a sandbox for them.
        trouble: Reason why the last detection proposed nothing.
        tried: The checks that failed in it, by command.
    """

    project: str = ""
    top: str = ""
    used: Version = Version()
    proposal: Version | None = None
    unproved: tuple[str, ...] = ()
    trouble: str = ""
    tried: dict[str, Checked] = {}

    @property
    def is_in_use(self) -> bool:
        """True if jobs can start."""
        return bool(self.used.profile.check)

    @property
    def is_proposed(self) -> bool:
        """True if something waits for a person's yes."""
        return self.proposal is not None or bool(self.unproved)

    @property
    def failed_setup(self) -> Checked | None:
        """The result of the last detection's setup, if that failed."""
        return next((one for one in self.tried.values() if one.lacks == SETUP), None)

    @property
    def digest(self) -> str:
        """The identity of the proposal, to which a yes is bound."""
        script = [self.proposal.manifests.get(SETUP_PATH)] if self.proposal and runs_script(self.proposal) else []
        return digest(msgspec.json.encode((self.proposal and self.proposal.profile, self.unproved, *script)))


def runs_script(version: Version) -> bool:
    """Tell whether a version was proved with the setup script, which a yes to it then covers."""
    return SETUP_PATH in version.installs and version.profile.setup in ("", NONE, AUTO)


def with_proof(version: Version, key: str, checked: Checked | None, now_ms: int) -> Version:
    """Replace the proof of a key; that of the check decides where tasks go."""
    proofs = {name: one for name, one in (version.checked | {key: checked}).items() if one is not None}
    if key != "check":
        return replace(version, checked=proofs)
    profile = replace(version.profile, ok_on=checked.ok_on if checked else ())
    return replace(version, profile=profile, checked=proofs, verified_ms=now_ms if checked and checked.on else 0)


def with_edit(version: Version, key: str, value: object, checked: Checked | None, now_ms: int) -> Version:
    """Set a key for a person; an empty value leaves it to the next detection."""
    edited = tuple(name for name in KEYS if (bool(value) if name == key else name in version.edited))
    version = replace(version, profile=with_value(version.profile, key, value), edited=edited)
    if key == "check":
        version = replace(version, source="you", copied_from="", left_out={}, lost="")
        if "affected" not in edited:  # It has a copy of the old check.
            version = replace(version, profile=replace(version.profile, affected=""))
    return with_proof(version, "test_one" if key == "test_passed" else key, checked, now_ms)


def changed_keys(record: Record) -> list[str]:
    """List the keys in which the proposal differs from what is stored."""
    return [
        key
        for key in KEYS
        if record.proposal and getattr(record.proposal.profile, key) != getattr(record.used.profile, key)
    ]


def changed_files(version: Version, manifests: Mapping[str, str]) -> list[str]:
    """List the manifests that were changed, added or removed since a version was made."""
    return sorted(
        path for path in {*version.manifests, *manifests} if version.manifests.get(path) != manifests.get(path)
    )


def where_text(checked: Checked | None) -> str:
    """Say where a command passed."""
    if checked is None:
        return "was not run"
    places = (("passed on", checked.on), ("failed on", checked.failed_on), ("was not run on", checked.not_run_on))
    return "; ".join(f"{words} {', '.join(names)}" for words, names in places if names) or "was not run"


def _check_text(version: Version) -> str:
    checked = version.checked.get("check")
    restricted = (
        f", so tasks go only to {', '.join(checked.on)}" if checked and checked.on and checked.failed_on else ""
    )
    return f"the check {where_text(checked)}{restricted}"


def lost_text(version: Version) -> str:
    """Say what is wrong with a check that has lost its meaning."""
    return f"the check can pass although tests fail, because {version.lost}"


def state_of(record: Record, manifests: Mapping[str, str], progress: str) -> tuple[str, str]:
    """Return the state and a sentence about it.

    Args:
        record: The stored state.
        manifests: Hashes of the manifests as they are now.
        progress: The present step of a detection; empty if none runs.
    """
    if progress:
        return "detecting", progress
    if record.unproved:
        return "proposed", "no machine has a sandbox, so the repository's commands run only after your yes"
    if record.proposal:
        return (
            "proposed",
            f"{', '.join(changed_keys(record))} would change; {_check_text(record.proposal)}"
            if record.is_in_use
            else _check_text(record.proposal),
        )
    if not record.is_in_use:
        return "none", record.trouble or "this repository has no profile yet"
    more = f"; the last detection failed: {record.trouble}" if record.trouble else ""
    if record.used.lost:
        return "stale", f"{lost_text(record.used)}; jobs still use this profile{more}"
    if changed := changed_files(record.used, manifests):
        return (
            "stale",
            f"{', '.join(changed[:3])}{' and more' * (len(changed) > 3)} changed; jobs still use this profile; "
            f"{_check_text(record.used)}{more}",
        )
    return "ready", _check_text(record.used) + more


def card_text(record: Record) -> str:
    """Write the inbox item of a proposal; of a profile that is in use it has only the rows that change."""
    if record.proposal is None:
        head = (
            "No machine has a sandbox. To find the check, these commands of the repository would run with your "
            "rights, and so would any file that they call:"
        )
        return "\n".join(
            [head, "", *(f"  {command}" for command in record.unproved), "", "A check that passes becomes the profile."]
        )
    lines, proposal = [], record.proposal
    for key in changed_keys(record):
        before = value_text(getattr(record.used.profile, key))
        lines += [
            f"{key}: {value_text(getattr(proposal.profile, key)) or '(none)'}",
            *[f"  before: {before}"] * bool(before),
        ]
        lines += [f"  now: {one}" for one in installs_of(proposal)] * (key == "setup")
        lines += [f"  {where_text(proposal.checked.get(key))}"] * (
            KEYS[key].kind == "command" and bool(getattr(proposal.profile, key))
        )
    if record.used.lost:
        lines += ["", f"As it is now, {lost_text(record.used)}."]
    origin = f"Copied from {proposal.copied_from}." if proposal.copied_from else f"From {proposal.source}."
    failed = ["", "These were tried first, and did not pass:", *(f"  {command}" for command in record.tried)] * bool(
        record.tried
    )
    left_out = ["", "Left out:", *(f"  {command}: {why}" for command, why in proposal.left_out.items())]
    checked = proposal.checked.get("check")
    lines += ["", f"{checked.diagnosis}."] if checked and checked.diagnosis else []
    more = " Each task first installs what its own files call for." * (
        proposal.profile.setup == AUTO and not runs_script(proposal)
    )
    more += f" You confirm {SETUP_PATH} as it is now, so read it first." * runs_script(proposal)
    last = f"{origin} Jobs will run these commands like your own tasks.{more}"
    return "\n".join([*lines, *left_out * bool(proposal.left_out), *failed, "", last])


def installs_of(version: Version) -> tuple[str, ...]:
    """List what the setup of a version ran at its proof, unless that is its own command."""
    return version.installs if version.profile.setup == AUTO or runs_script(version) else ()


def checked_json(checked: Checked | None) -> dict[str, Any] | None:
    """Return the JSON of a proof."""
    if checked is None:
        return None
    return {
        "ok": bool(checked.on),
        "on": checked.on,
        "failed_on": checked.failed_on,
        "not_run_on": checked.not_run_on,
        "seconds": checked.seconds,
        "tail": checked.tail,
        "diagnosis": checked.diagnosis or None,
        "setup_failed": checked.lacks == SETUP,
    }


def record_json(record: Record, manifests: Mapping[str, str], progress: str = "") -> dict[str, Any]:
    """Return the JSON of ``job profile show``; its values are the proposed ones while there are any."""
    (state, why), shown, changed = (
        state_of(record, manifests, progress),
        record.proposal or record.used,
        changed_keys(record),
    )
    keys = [
        {
            "key": key,
            "value": getattr(shown.profile, key),
            "default": getattr(Profile(), key),
            "about": one.about,
            "checked": checked_json(shown.checked.get(key)),
            "changed": key in changed,
            "used": getattr(record.used.profile, key),
        }
        for key, one in KEYS.items()
    ]
    return {
        "repository": record.top,
        "project": record.project,
        "state": state,
        "verified_at": rfc3339(shown.verified_ms) if shown.verified_ms else None,
        "why": why,
        "keys": keys,
        "in_use": record.is_in_use,
        "ok_on": shown.profile.ok_on,
        "source": shown.source or None,
        "copied_from": shown.copied_from or None,
        "unproved": record.unproved,
        "installs": installs_of(shown),
        "left_out": [{"command": command, "why": why} for command, why in shown.left_out.items()],
        "last_passed": None,
        "digest": record.digest if record.is_proposed else None,
        "tried": [{"command": command, "checked": checked_json(checked)} for command, checked in record.tried.items()],
    }
