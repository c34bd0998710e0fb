"""The input and the keys that a running command gets."""

from __future__ import annotations

import os
import signal
from types import SimpleNamespace

import pytest

from node.cli.commands.run import answer_in_place, follow, remote_tty
from node.cli.commands.run.send_input import InputSender


@pytest.mark.parametrize(("interrupted", "sent"), [(False, b"\0\0\0\0"), (True, b"")], ids=["whole", "cut"])
def test_input_that_ctrl_c_may_have_cut_is_not_declared_complete(monkeypatch, interrupted: bool, sent: bytes):
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    sender = InputSender(SimpleNamespace(), "t1")
    sender._read_answers(b'{"event": {"offset": 0, "over": false}}\n')
    sender._at_end, sender.interrupted = True, interrupted
    sender._next_piece()
    assert sender._unsent == sent


def test_only_a_whole_prompt_is_asked_and_keys_typed_before_it_do_not_answer_it(monkeypatch):
    typed = [b"y\n"]
    monkeypatch.setattr(answer_in_place, "SETTLE_S", 0)
    monkeypatch.setattr(answer_in_place, "_is_in_foreground", lambda: True)
    monkeypatch.setattr("termios.tcflush", lambda *_: typed.clear())
    prompts = answer_in_place.PromptsInPlace(SimpleNamespace(warn=lambda *_, **__: None))
    item = {"what": "asks", "command": "make", "in_words": False, "complete": True}
    assert not prompts.add(item | {"complete": False})
    assert prompts.add(item)
    prompts._show(item)
    assert not typed


def test_ctrl_c_reaches_the_sender_of_the_input(monkeypatch):
    monkeypatch.setattr(signal, "signal", lambda *_: None)
    monkeypatch.setattr(InputSender, "start", lambda _: None)
    early, late = (follow._Input(SimpleNamespace(), wanted=True) for _ in range(2))
    early.interrupt()
    for given in (early, late):
        given.begin("t1")
    late.interrupt()
    assert early._sender.interrupted
    assert late._sender.interrupted


def test_keys_for_a_silent_machine_are_not_kept_for_later(monkeypatch):
    now_ms = 100_000
    monkeypatch.setattr(remote_tty, "steady_ms", lambda: now_ms)
    terminal = SimpleNamespace(notice=lambda _: None, size_within=lambda _: (80, 24))
    keys = remote_tty._Keys(SimpleNamespace(), terminal, "t1", "mini", 0)
    os.close(keys._woken)
    os.close(keys._wake)
    keys._connection = object()
    keys._hear({"at_ms": 1, "drops": 0})
    keys._type(b"first", now_ms, 0)
    now_ms += remote_tty.SILENT_MS + 1
    keys._type(b"second", now_ms, 0)
    assert b"first" in keys._unsent
    assert b"second" not in keys._unsent
