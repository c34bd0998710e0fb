"""The targets of the history of jobs: the output of checks, and the distiller's letter."""

from __future__ import annotations

from hive.distil.report import LESSONS_MAX, parse_lessons_untrusted
from node.jobs.history.distiller import Distilled
from node.jobs.history.failed_tests import diagnose_untrusted
from tests.fuzz.target import Target


def _output(data: bytes) -> None:
    command, _, output = data.decode(errors="surrogateescape").partition("\n")
    found = diagnose_untrusted(command, output)
    assert len(found.signature) == 12
    assert all(test.isascii() and test.isprintable() for test in found.tests)


def _letter(data: bytes) -> None:
    assert len(parse_lessons_untrusted(data, Distilled)) <= LESSONS_MAX


HISTORY_TARGETS: dict[str, Target] = {
    "node.jobs.history.failed_tests.diagnose_untrusted": Target(
        _output,
        (b"pytest -q\nFAILED a/test_b.py::test_c - assert 0\n", b"sh check.sh\nno luck in /tmp/1\n"),
        ("hive.observation.signature.last_lines_untrusted",),
    ),
    "hive.distil.report.parse_lessons_untrusted": Target(
        _letter, (b'[[lesson]]\nkind = "pitfall"\ntext = "Prices are cents."\nfiles = ["cart.py"]\n',)
    ),
}
