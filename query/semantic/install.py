"""Installation of the models from a model hub or a folder. No other module of the extra uses the network."""

from __future__ import annotations

import http.client
import re
import time
import urllib.error
import urllib.request
from collections.abc import Callable, Mapping
from contextlib import suppress
from pathlib import Path

from mesh.base.db import replace_private
from mesh.base.errors import Damaged, OurFault, Unreachable, Usage, write_fault
from mesh.base.printable import one_line
from mesh.base.readonly_db import remove_leftovers
from mesh.base.tls_client import client_context
from query.semantic.libraries import import_libraries
from query.semantic.model_files import FILES, ModelFile, models_dir, stored_path

HUB = "https://huggingface.co"
SILENCE_S_MAX = 60
"""Seconds without a byte from the hub; then the download fails."""
DOWNLOAD_S_MAX = 3_600
"""Seconds for the content of one file; then the download fails."""
DEPTH_MAX = 4
"""Levels of subfolders in which a file is looked for, enough for the hub client's cache; deeper ones are ignored."""

_OTHER_SOURCE = "try again, set HF_ENDPOINT to a mirror, or give a folder: hivemesh share index semantic install FOLDER"


def hub_of(environ: Mapping[str, str]) -> str:
    """Return the address of the model hub.

    Raises:
        Usage: HF_ENDPOINT is no plain URL. The message leaves it out, because it may contain a password.
    """
    hub = environ.get("HF_ENDPOINT", "").strip().rstrip("/") or HUB
    if not re.fullmatch(r"(?ai)https?://([\w.-]+|\[[\da-f:.]+\])(:\d{1,5})?(/[\w./~%+-]*)?", hub):
        raise Usage(
            "HF_ENDPOINT must be an http or https URL without a user, password or query", hint=f"for example: {HUB}"
        )
    return hub


def missing_files(index_dir: Path) -> list[ModelFile]:
    """List the files that are not installed, or are damaged."""
    return [file for file in FILES.values() if file.stored.read(stored_path(index_dir, file)) is None]


def download(hub: str, file: ModelFile, progress: Callable[[int, int], None] | None = None) -> bytes:
    """Download a file, without any token, and return it as it is kept; ``progress`` counts megabytes.

    Raises:
        Unreachable: The download failed.
        Damaged: The hub sent other bytes than the pinned ones.
    """
    url, size = _url(hub, file), file.source.size
    opener = urllib.request.build_opener(urllib.request.HTTPSHandler(context=client_context()))
    data, end_s = bytearray(), time.monotonic() + DOWNLOAD_S_MAX
    try:
        with opener.open(
            urllib.request.Request(url, headers={"User-Agent": "hivemesh"}), timeout=SILENCE_S_MAX
        ) as response:
            while len(data) <= size and (piece := response.read1(1 << 18)):
                data += piece
                if time.monotonic() > end_s:
                    raise TimeoutError("it takes too long")
                if progress:
                    progress(round(len(data) / 1e6), round(size / 1e6))
    except urllib.error.HTTPError as error:
        error.close()
        raise Unreachable(f"{url} cannot be downloaded: HTTP status {error.code}", hint=_OTHER_SOURCE) from None
    except (OSError, ValueError, OverflowError, http.client.HTTPException) as error:
        cause = error.reason if isinstance(error, urllib.error.URLError) else error
        raise Unreachable(f"{url} cannot be downloaded: {one_line(str(cause), 200)}", hint=_OTHER_SOURCE) from None
    content = bytes(data)
    if not file.source.matches(content):
        raise Damaged(
            f"{url} arrived incomplete or with another SHA-256 than the pinned one", path=url, hint=_OTHER_SOURCE
        )
    return _converted(file, content)


def find_in(folder: Path, file: ModelFile) -> bytes:
    """Find a file in a folder, as published or as installed on another machine, and return it as it is kept.

    Raises:
        Usage: The folder has no such file.
    """
    for depth in range(DEPTH_MAX + 1):
        for pin in (file.stored, file.source):
            with suppress(OSError):
                for path in folder.glob("*/" * depth + Path(pin.path).name):
                    if (data := pin.read(path)) is not None:
                        return data if pin == file.stored else _converted(file, data)
    raise Usage(
        f"{folder} has no {Path(file.source.path).name} with the pinned SHA-256",
        hint=f"put this file there: {_url(HUB, file)}",
    )


def store(index_dir: Path, contents: Mapping[ModelFile, bytes]) -> None:
    """Put files in place; raises OurFault if the disk fails."""
    try:
        models_dir(index_dir).mkdir(mode=0o700, exist_ok=True)
        for file, data in contents.items():
            replace_private(stored_path(index_dir, file), [data])
    except OSError as error:
        raise write_fault(models_dir(index_dir), error, hint="check its permissions and the disk") from error


def remove_models(index_dir: Path) -> None:
    """Delete the installed files; raises OurFault if one stays."""
    try:
        for file in FILES.values():
            remove_leftovers(stored_path(index_dir, file))
            stored_path(index_dir, file).unlink(missing_ok=True)
    except OSError as error:
        raise OurFault(
            f"{error.filename} cannot be deleted: {error.strerror}", hint="check its folder's permissions"
        ) from error
    with suppress(OSError):
        models_dir(index_dir).rmdir()


def _url(hub: str, file: ModelFile) -> str:
    return f"{hub}/{file.repository}/resolve/{file.revision}/{file.source.path}"


def _converted(file: ModelFile, data: bytes) -> bytes:
    if file.converted is None:
        return data
    import_libraries()
    from query.semantic.convert import to_onnx

    result = to_onnx(data)
    if not file.converted.matches(result):
        raise OurFault(
            f"the conversion of {file.repository} gave an unexpected result", hint="upgrade numpy, and try again"
        )
    return result
