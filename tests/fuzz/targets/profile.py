"""The targets of profiles: a repository's files, an agent's letter and its list of models, another machine's copy, and
idle work.
"""

from __future__ import annotations

import itertools
import os

import msgspec

from mesh.base.codec import decode_untrusted, encode
from node.base.messages.auto_setup import AutoSetup
from node.base.messages.profile import PROFILE_MESSAGES, ProfileCopy, ProfileRequest
from node.base.messages.tasks import TaskSpec
from node.jobs.plan.profile import Choice, ModelRow, Profile
from node.jobs.plan.profile_keys import check_value, parse_profile_untrusted
from node.jobs.profile.detect.candidates import find_candidates_untrusted
from node.jobs.profile.detect.ci import parse_ci_untrusted
from node.jobs.profile.detect.files import HINTS, MANIFESTS, Files
from node.jobs.profile.idle import parse_terms_untrusted
from node.jobs.profile.model_handlers import parse_choices_untrusted
from node.jobs.profile.record import Checked, Record, Version, card_text, record_json
from node.jobs.profile.remote import parse_copy_untrusted
from node.jobs.work.ended import find_lack_untrusted
from node.tasks.environment.detect import READ, list_folders, plan_installs_untrusted
from node.tasks.environment.packages import Package, pack, unpack_packages_untrusted
from node.tasks.environment.pins import find_pin_untrusted
from node.tasks.environment.services import service_ports_untrusted
from node.tasks.state.failure_clues import find_clues_untrusted
from node.tasks.worker.install_outcomes import format_outcomes, parse_outcomes_untrusted
from node.tasks.worker.server import is_valid_auto_setup
from tests.fuzz.target import Target
from tests.support.fakes import ci_files

_CI = (ci_files.WORKFLOW.encode(), ci_files.GITLAB.encode())
_PROJECT = (
    b'[project]\ndependencies = ["six>=1"]\n[project.optional-dependencies]\ntest = ["pytest"]\n[dependency-groups]\n'
    b"tests = []\n"
)
_COPY = msgspec.json.encode(
    Version(
        Profile("make", ok_on=("linux",), models={"lead": ModelRow(Choice("claude", "opus"))}),
        {"check": Checked(("a",))},
        {"go.mod": "1"},
        5,
    )
)


def _candidates(data: bytes) -> None:
    found = find_candidates_untrusted(Files(dict.fromkeys((*MANIFESTS, *HINTS), data), ("tests/test_a.py",)))
    assert all(check_value("check", one.command) for one in (*found.checks, *found.linters, *found.one_tests))


def _installs(data: bytes) -> None:
    for lock in ("", "uv.lock", "poetry.lock", "yarn.lock"):
        folders = list_folders((*READ[:2], lock, "requirements.txt", *os.fsdecode(data[:200]).split()))
        found = AutoSetup(
            plan_installs_untrusted(folders, "", dict.fromkeys(READ, data), with_linters=len(data) % 2 == 0)
        )
        assert decode_untrusted(AutoSetup, encode(found), bytes_max=10_000) == found
        assert is_valid_auto_setup(TaskSpec(1, (b"true",), "", None, "0" * 40, 1, auto_setup=found))


def _pins(data: bytes) -> None:
    for language, file in itertools.product(
        ("python", "node"), (".python-version", ".nvmrc", "package.json", ".tool-versions", "mise.toml")
    ):
        if pin := find_pin_untrusted(language, "a", lambda path: data * (path == file)):
            assert pin.fit("3.12.1", "Jod") in (0, 1, 2)


def _outcomes(data: bytes) -> None:
    outcomes = parse_outcomes_untrusted(data)
    assert parse_outcomes_untrusted(format_outcomes(outcomes)) == outcomes


def _copy(data: bytes) -> None:
    record = Record(proposal=parse_copy_untrusted(data))
    assert card_text(record)
    assert record_json(record, {})


PROFILE_TARGETS: dict[str, Target] = {
    "node.tasks.environment.detect.plan_installs_untrusted": Target(_installs, (ci_files.PACKAGE.encode(), _PROJECT)),
    "node.tasks.environment.pins.find_pin_untrusted": Target(
        _pins, (b"v22.1\n", b"lts/jod", b"python 3.12\n", b'[tools]\nnode = ["20"]')
    ),
    "node.tasks.environment.services.service_ports_untrusted": Target(
        service_ports_untrusted, (b"URL=redis://localhost:6380\nDB_PORT=5433\n", b"image: postgres:17\n")
    ),
    "node.tasks.environment.packages.unpack_packages_untrusted": Target(
        unpack_packages_untrusted, (pack({0: {"trio": Package("0.31", True, False)}}),)
    ),
    "node.tasks.worker.install_outcomes.parse_outcomes_untrusted": Target(
        _outcomes, (b"@pip/\0./src/_version.py\0@npm/web\0!\0",)
    ),
    "node.tasks.state.failure_clues.find_clues_untrusted": Target(
        find_clues_untrusted, (b"cat: a/b: No such file\nKeyError: 'TOKEN'\nECONNREFUSED 127.0.0.1:5432\n",)
    ),
    "node.jobs.profile.detect.ci.parse_ci_untrusted": Target(lambda data: parse_ci_untrusted("ci.yml", data), _CI),
    "node.jobs.profile.detect.candidates.find_candidates_untrusted": Target(
        _candidates, (*_CI, ci_files.PACKAGE.encode(), b"test: all\n")
    ),
    "node.jobs.plan.profile_keys.parse_profile_untrusted": Target(parse_profile_untrusted, (ci_files.LETTER.encode(),)),
    "node.jobs.profile.model_handlers.parse_choices_untrusted": Target(
        lambda data: parse_choices_untrusted("codex", data),
        (ci_files.CLAUDE_MODELS.encode(), ci_files.CODEX_MODELS.encode()),
    ),
    "node.jobs.work.ended.find_lack_untrusted": Target(
        lambda data: find_lack_untrusted(127, data.decode(errors="replace")),
        (b"sh: 1: uv: not found\n", b"E   ModuleNotFoundError: No module named 'six'\n"),
    ),
    "node.jobs.profile.remote.parse_copy_untrusted": Target(_copy, (_COPY,)),
    "node.jobs.profile.idle.parse_terms_untrusted": Target(
        parse_terms_untrusted, (ci_files.IDLE.encode(), b'{"idle": {"usd": 1}}')
    ),
    "mesh.base.codec.Registry.decode_untrusted profiles": Target(
        lambda data: PROFILE_MESSAGES.decode_untrusted(data, bytes_max=60_000),
        (PROFILE_MESSAGES.encode(ProfileRequest(bytes(16))), PROFILE_MESSAGES.encode(ProfileCopy(_COPY))),
    ),
}
