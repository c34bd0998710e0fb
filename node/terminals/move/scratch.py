"""The private folder of one transfer, and the errors of the work in it."""

from __future__ import annotations

import tempfile
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager, contextmanager
from pathlib import Path

import trio

from mesh.base.errors import OurFault
from node.base.system.remove import remove_folder


@contextmanager
def on_disk() -> Iterator[None]:
    """Turn an error of the disk in the block into one for the user."""
    try:
        yield
    except OSError as error:
        name = f"{error.filename}: " if isinstance(error.filename, str) else ""
        raise OurFault(f"{name}{error.strerror or error}", hint="check the disk and the file permissions") from error


@asynccontextmanager
async def open_scratch(parent: Path) -> AsyncIterator[Path]:
    """Make a folder that is deleted after the block.

    Raises:
        OurFault: The disk failed, also in the block.
    """
    with on_disk():
        await trio.Path(parent).mkdir(mode=0o700, exist_ok=True)
        folder = Path(tempfile.mkdtemp(dir=parent))
        try:
            yield folder
        finally:
            with trio.CancelScope(shield=True):
                await remove_folder(folder)
