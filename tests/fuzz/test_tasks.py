"""What a task writes of itself, and what any sequence of requests does to a worker."""

from __future__ import annotations

import os
import tempfile
from pathlib import Path

import trio
import trio.lowlevel
from hypothesis import given, settings
from hypothesis import strategies as st

from node.base.peers.purposes import PURPOSE_ANSWER, PURPOSE_CAPACITY
from node.base.system.open_at import open_folder
from node.tasks.launcher.executor_handle import read_exit
from node.tasks.state.output_reader import Frame, Gap, LogReader
from tests.fuzz.targets.tasks import SOUND
from tests.support.fakes.channels import TASK_PURPOSES
from tests.support.fakes.machines import Fleet

messages = st.one_of(
    st.binary(max_size=300),
    st.builds(
        lambda at, byte: SOUND[: at % len(SOUND)] + bytes([byte]) + SOUND[at % len(SOUND) + 1 :],
        st.integers(0, 999),
        st.integers(0, 255),
    ),
    st.builds(lambda cut: SOUND[:cut], st.integers(0, len(SOUND))),
)


@settings(deadline=None)
@given(
    st.dictionaries(st.integers(0, 500), st.binary(max_size=120), max_size=4), st.integers(0, 600), st.integers(0, 600)
)
def test_any_bytes_in_a_log_are_read_in_order_without_an_error(segments: dict[int, bytes], offset: int, end: int):
    """A task may write into its own log; the reader neither fails, nor loops, nor goes back."""
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "log").mkdir()
        for start, content in segments.items():
            (Path(folder) / "log" / f"{start:016x}").write_bytes(content)
        opened = open_folder(folder)
        reader = LogReader(opened, offset)
        at = offset
        for _ in range(1_000):
            pieces = reader.read_to(end)
            if not pieces:
                break
            for piece in pieces:
                start = piece.offset if isinstance(piece, Frame) else piece.start
                assert start == at
                at = start + len(piece.data) if isinstance(piece, Frame) else piece.end
                assert isinstance(piece, Frame | Gap)
        else:
            raise AssertionError("it never ends")
        reader.close()
        os.close(opened)
        assert at >= min(end, offset)


@given(st.binary(max_size=200))
def test_exit_files_are_read_or_none(data: bytes):
    with tempfile.TemporaryDirectory() as folder:
        (Path(folder) / "exit").write_bytes(data)
        read_exit(Path(folder))


@settings(deadline=None, max_examples=15)
@given(
    st.lists(
        st.tuples(st.sampled_from([*TASK_PURPOSES, PURPOSE_ANSWER.number, PURPOSE_CAPACITY.number]), messages),
        min_size=1,
        max_size=8,
    )
)
def test_no_sequence_of_requests_brings_a_worker_down(requests: list[tuple[int, bytes]]):
    async def main() -> None:
        with tempfile.TemporaryDirectory() as folder:
            fleet = Fleet(Path(folder))
            mini, laptop = fleet.machine("mini"), fleet.machine("laptop")
            channels = fleet.network.join(laptop.node)
            with trio.fail_after(20):
                async with mini.up() as works:
                    for purpose, request in requests:
                        channel = await channels.open_channel(mini.node, purpose, request)
                        await channel.aclose()
                    await trio.lowlevel.checkpoint()
                    assert works.listed(all_=True) == []

    trio.run(main)
