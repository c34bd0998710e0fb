"""The doors of profiles: a repository's files, an agent's letter and its list of models, another machine's copy, and idle work."""

from __future__ import annotations

import msgspec

from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.plan.profile_keys import check_value, parse_profile_untrusted
from node.jobs.profile.choices import parse_choices_untrusted
from node.jobs.profile.detect.candidates import find_candidates_untrusted
from node.jobs.profile.detect.ci import parse_ci_untrusted
from node.jobs.profile.detect.files import MANIFESTS, Files
from node.jobs.profile.exchange import parse_copy_untrusted
from node.jobs.profile.idle import parse_terms_untrusted
from node.jobs.profile.record import Checked, Record, Version, card_text, record_json
from node.messages.profile import PROFILE_MESSAGES, ProfileCopy, ProfileRequest
from tests.fakes import ci_files
from tests.fuzz.doors import Door

_CI = (ci_files.WORKFLOW.encode(), ci_files.GITLAB.encode())
_COPY = msgspec.json.encode(Version(Profile("make", ok_on=("linux",), models={"lead": ModelRow(Choice("claude", "opus"))}), {"check": Checked(("a",))}, {"go.mod": "1"}, 5))


def _candidates(data: bytes) -> None:
    found = find_candidates_untrusted(Files(dict.fromkeys(MANIFESTS, data), ("tests/test_a.py",)))
    assert all(check_value("check", one.command) for one in found.checks)


def _copy(data: bytes) -> None:
    record = Record(proposal=parse_copy_untrusted(data))
    assert card_text(record)
    assert record_json(record, {})


PROFILE_DOORS: dict[str, Door] = {
    "node.jobs.profile.detect.ci.parse_ci_untrusted": Door(lambda data: parse_ci_untrusted("ci.yml", data), _CI),
    "node.jobs.profile.detect.candidates.find_candidates_untrusted": Door(_candidates, (*_CI, ci_files.PACKAGE.encode(), b"test: all\n")),
    "node.jobs.plan.profile_keys.parse_profile_untrusted": Door(parse_profile_untrusted, (ci_files.LETTER.encode(),)),
    "node.jobs.profile.choices.parse_choices_untrusted": Door(lambda data: parse_choices_untrusted("codex", data), (ci_files.CLAUDE_MODELS.encode(), ci_files.CODEX_MODELS.encode())),
    "node.jobs.profile.exchange.parse_copy_untrusted": Door(_copy, (_COPY,)),
    "node.jobs.profile.idle.parse_terms_untrusted": Door(parse_terms_untrusted, (ci_files.IDLE.encode(), b'{"idle": {"usd": 1}}')),
    "mesh.base.codec.Registry.decode_untrusted profiles": Door(
        lambda data: PROFILE_MESSAGES.decode_untrusted(data, bytes_max=60_000), (PROFILE_MESSAGES.encode(ProfileRequest(bytes(16))), PROFILE_MESSAGES.encode(ProfileCopy(_COPY)))
    ),
}
