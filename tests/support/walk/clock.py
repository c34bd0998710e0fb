"""A clock that jumps forward, for this process and its forks: the wall clock, timers and the times of files."""

from __future__ import annotations

import mmap
import os
import shlex
import sys
import time
from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

HOUR_S = 3_600
DAY_S = 24 * HOUR_S
_SECOND_NS = 10**9
SHIFT = """\
import pathlib, time
time.time_ns = lambda real=time.time_ns, file=pathlib.Path({file!r}): real() + int(file.read_text()) * 10**9
time.time = lambda time=time: time.time_ns() / 1e9
"""
"""Source that shifts an interpreter's wall clock by the seconds in a file."""


class Clock:
    """Replaces functions of ``time`` and ``os``, so make it before trio or HiveMesh is imported."""

    def __init__(self, folder: Path) -> None:
        assert "trio" not in sys.modules, "trio has bound the real clock, so no timer of a node would notice a jump"
        # Shared with the forks: the number of jumps, and for each its real time and the total shift after it.
        self._count = memoryview(mmap.mmap(-1, 8)).cast("q")
        self._jumps_ns = memoryview(mmap.mmap(-1, 1 << 16)).cast("q")
        self._shifts_ns = memoryview(mmap.mmap(-1, 1 << 16)).cast("q")
        self._real_ns = time.time_ns
        self._real_utime = os.utime
        self._file = folder / "shift"
        self._file.write_text("0")
        self._replace_functions()
        self._shift_new_interpreters(folder / "python")

    def advance(self, hours: int) -> None:
        """Jump forward. Timers gain one hour, so that the hourly clean-ups are due."""
        jump = self._count[0] + 1
        self._jumps_ns[jump] = self._real_ns()
        self._shifts_ns[jump] = self._shifts_ns[jump - 1] + hours * HOUR_S * _SECOND_NS
        new = self._file.with_suffix(".new")
        new.write_text(str(self._shifts_ns[jump] // _SECOND_NS))
        new.replace(self._file)
        time.sleep(0.02)  # The kernel's clock for files lags by up to a tick.
        self._count[0] = jump

    def _replace_functions(self) -> None:
        real_counter = time.perf_counter
        real_scandir = os.scandir
        time.time_ns = lambda: self._shifted(self._real_ns())
        time.time = lambda: time.time_ns() / _SECOND_NS
        time.perf_counter = lambda: real_counter() + self._count[0] * HOUR_S
        os.stat = self._with_shifted_result(os.stat)
        os.lstat = self._with_shifted_result(os.lstat)
        os.fstat = self._with_shifted_result(os.fstat)
        os.scandir = lambda path=".": _Listing(real_scandir(path), self._with_shifted_result)
        os.utime = self._utime
        os.supports_follow_symlinks |= {os.stat, os.utime}

    def _shift_new_interpreters(self, wrapper: Path) -> None:
        """Executors are not forked, and report when their task began and ended."""
        python = shlex.quote(sys.executable)
        shift = shlex.quote(SHIFT.format(file=str(self._file)))
        wrapper.write_text(
            f'#!/bin/sh\n[ "$1 $2 $3" = "-I -S -c" ] || exec {python} "$@"\n'
            f'code={shift}"$4"\nshift 4\nexec {python} -I -S -c "$code" "$@"\n'
        )
        wrapper.chmod(0o755)
        sys.executable = str(wrapper)

    def _shifted(self, real_ns: int) -> int:
        jump = self._count[0]
        while jump and real_ns < self._jumps_ns[jump]:
            jump -= 1
        return real_ns + self._shifts_ns[jump]

    def _unshifted(self, shifted_ns: int) -> int:
        jump = self._count[0]
        while jump and shifted_ns - self._shifts_ns[jump] < self._jumps_ns[jump]:
            jump -= 1
        return shifted_ns - self._shifts_ns[jump]

    def _with_shifted_result(self, stat: Callable[..., os.stat_result]) -> Callable[..., os.stat_result]:
        def shifted_stat(*args: Any, **options: Any) -> os.stat_result:
            real = stat(*args, **options)
            numbers, fields = real.__reduce__()[1]
            for name in ("st_atime", "st_mtime", "st_ctime"):
                fields[f"{name}_ns"] = self._shifted(fields[f"{name}_ns"])
                fields[name] = fields[f"{name}_ns"] / _SECOND_NS
            fields["st_ctime_ns"] = _ChangeTime(fields["st_ctime_ns"])
            fields["st_ctime_ns"].real_ns = real.st_ctime_ns
            return os.stat_result(numbers, fields)

        return shifted_stat

    def _utime(self, path: Any, times: tuple[float, float] | None = None, **options: Any) -> None:
        if times is not None:
            options["ns"] = [int(seconds * _SECOND_NS) for seconds in times]
        if "ns" in options:
            options["ns"] = tuple(map(self._unshifted, options["ns"]))
        self._real_utime(path, **options)


class _ChangeTime(int):
    """A shifted time that also equals the real one, which git records in its index. Else no run would be warm."""

    real_ns = 0
    __hash__ = int.__hash__

    def __eq__(self, other: object) -> bool:
        return other in (int(self), self.real_ns)


class _Entry:
    """An ``os.DirEntry`` with another ``stat``."""

    def __init__(self, entry: os.DirEntry[str], stat: Callable[..., os.stat_result]) -> None:
        self._entry = entry
        self.stat = stat

    def __getattr__(self, name: str) -> Any:
        return getattr(self._entry, name)

    def __fspath__(self) -> str:
        return self._entry.path


class _Listing:
    """The result of ``os.scandir``, with shifted entries."""

    def __init__(self, entries: Any, shift: Callable[..., Any]) -> None:
        self._entries = entries
        self._shift = shift
        self.close = entries.close

    def __enter__(self) -> _Listing:
        return self

    def __exit__(self, *_: object) -> None:
        self.close()

    def __iter__(self) -> Iterator[_Entry]:
        return self

    def __next__(self) -> _Entry:
        entry = next(self._entries)
        return _Entry(entry, self._shift(entry.stat))
