"""Input passes through the shared folder whole, and the last piece tells how much there was."""

import os
import select

from node.base.system.files import opened_folder
from node.tasks.cluster.spool import SPOOL, SpooledInput, add_piece, spooled
from node.tasks.executor.output_log import segment_name


def test_the_command_reads_every_piece_and_only_the_last_stays(tmp_path):
    (tmp_path / SPOOL).mkdir()
    os.mkfifo(tmp_path / "input")
    with opened_folder(tmp_path) as at:
        given, poll, states = SpooledInput(at), select.poll(), [spooled(at)]
        reading = given.open(poll)
        for pieces in ((b"one", b"two"), (b"",)):
            for piece in pieces:
                add_piece(at, spooled(at)[0], piece)
            given.wake()
            while events := poll.poll(0):
                given.handle(*events[0])
            states.append(spooled(at))
    assert states == [(0, False, 0), (6, False, 1), (6, True, 1)]
    with os.fdopen(reading, "rb") as pipe:
        assert pipe.read() == b"onetwo"


def test_a_piece_that_is_a_link_does_not_tell_the_size_of_its_target(tmp_path):
    (tmp_path / SPOOL).mkdir()
    (tmp_path / SPOOL / segment_name(0)).symlink_to("../key")
    states = []
    for size in (0, 100):
        (tmp_path / "key").write_bytes(bytes(size))
        with opened_folder(tmp_path) as at:
            states.append(spooled(at))
    assert states[0] == states[1]
