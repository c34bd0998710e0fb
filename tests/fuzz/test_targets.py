"""Every target takes anything: the corpus that is kept, sound bytes changed a little, and bytes that are nothing."""

from __future__ import annotations

import sys
from types import CodeType, FrameType

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from tests.fuzz.table import TARGETS, functions_of
from tests.fuzz.target import CORPUS, EVERYBODY, changed, corpus_of, refused, try_target

NEAR = [name for name, target in TARGETS.items() if target.near is not None]


@pytest.mark.parametrize("name", TARGETS)
def test_the_corpus_is_taken_or_refused(name: str) -> None:
    for data in [*corpus_of(name).values(), *corpus_of(EVERYBODY).values()]:
        try_target(TARGETS[name], data)


@pytest.mark.parametrize("name", TARGETS)
def test_changed_bytes_are_taken_or_refused(name: str) -> None:
    target = TARGETS[name]
    for data in changed(target, 0, target.rounds):
        try_target(target, data)


@pytest.mark.parametrize("name", NEAR)
@settings(max_examples=50, deadline=None)
@given(data=st.data())
def test_bytes_that_are_nearly_sound_are_taken_or_refused(name: str, data: st.DataObject) -> None:
    near = TARGETS[name].near
    assert near is not None
    try_target(TARGETS[name], data.draw(near))


@pytest.mark.parametrize("name", TARGETS)
def test_sound_bytes_get_in_and_go_through_the_function(name: str) -> None:
    """Else the changes above would begin from something refused already, or never reach what they are for."""
    target, entered = TARGETS[name], set[str]()
    before = sys.getprofile()

    def note(frame: FrameType, event: str, _: object) -> None:
        if event == "call":
            entered.add(_title(frame.f_code, frame))

    for sound in target.sound:
        sys.setprofile(note)
        try:
            refusal = refused(target.take, sound)
        finally:
            sys.setprofile(before)
        assert refusal == "" if not target.refuses else target.refuses in refusal
    wanted = {function for function in functions_of(name) if function.endswith("_untrusted")}
    assert wanted <= entered


def _title(code: CodeType, frame: FrameType) -> str:
    return f"{frame.f_globals.get('__name__')}.{code.co_qualname}"


def test_every_target_keeps_inputs_of_its_own_and_no_folder_is_of_no_target() -> None:
    kept = {path.name: list(path.iterdir()) for path in CORPUS.iterdir()}
    assert kept.keys() == {*TARGETS, EVERYBODY}
    assert all(kept.values())
    assert sum(path.stat().st_size for files in kept.values() for path in files) < 1 << 20
