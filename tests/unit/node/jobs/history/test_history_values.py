"""The pure parts of the history: failed tests, signatures, estimates and the distiller's letter."""

from __future__ import annotations

import pytest

from hive.distil.report import LESSONS_BYTES_MAX, parse_lessons_untrusted
from mesh.base.codec import Malformed
from node.jobs.history.distiller import Distilled
from node.jobs.history.estimate import Estimate, Remaining, Sample, estimate, estimate_text
from node.jobs.history.failed_tests import diagnose_untrusted


@pytest.mark.parametrize(
    ("output", "name"),
    [
        ("\x1b[31mFAILED\x1b[0m tests/test_a.py::test_b[1-2] - assert 0", "tests/test_a.py::test_b"),
        ("FAIL: test_total (test_cart.Cart.test_total)", "test_total"),
        ("--- FAIL: TestTotal (0.00s)", "TestTotal"),
        ("test cart::total ... FAILED", "cart::total"),
        ("        FAIL [   0.004s] shop cart::total", "cart::total"),
        (" FAIL  src/cart.test.ts > total", "src/cart.test.ts"),
        ("\t  3 - cart_total (Failed)", "cart_total"),
        ("1) Tests\\Unit\\CartTest::testTotal", "CartTest::testTotal"),
    ],
)
def test_failed_tests_are_named_from_the_output_of_common_runners(output: str, name: str) -> None:
    assert diagnose_untrusted("make test", f"running\n{output}\ndone\n").tests == (name,)


def test_a_signature_ignores_paths_and_numbers_and_exists_for_a_silent_failure() -> None:
    def signature(output: str, command: str = "make") -> str:
        return diagnose_untrusted(command, output).signature

    assert (
        signature("/tmp/a1/x.c:12: error: no `f`")
        == signature("/var/b/x.c:99: error: no `f`")
        != signature("/tmp/a1/x.c:12: error: no `g`")
    )
    assert signature("took 12 ms\nnope") == signature("took 99 ms\nnope") != signature("took 12 ms\nother")
    assert "" != signature("", "test -f a") == signature("", "test -f a") != signature("", "test -f b")


def test_time_left_is_the_critical_path_or_the_work_for_each_slot() -> None:
    samples = {
        "S": [Sample(10 * n, 0.5) for n in range(1, 6)],
        "M": [Sample(100, None)] * 6 + [Sample(10, None)] * 5,
        "hub": [],
    }

    def left(*steps: Remaining, parallel: int = 4) -> Estimate | None:
        return estimate(steps, samples.__getitem__, parallel)

    a, b, c = Remaining("a", "S", ["done"]), Remaining("b", "S"), Remaining("c", "S", ["a", "b"])
    assert (left(c, a, b), left(a, b, c, parallel=1)) == (Estimate(40, 60, 80, 1.5), Estimate(60, 90, 120, 1.5))
    assert left(a._replace(elapsed_s=1000)) == Estimate(2, 3, 4, 0.5)
    assert left(Remaining("m", "M")) == Estimate(10, 100, 100, None)
    assert left(a, Remaining("h", "hub")) is None
    assert left(*(Remaining(str(n), "S", [str(n + 1)]) for n in range(200))) == Estimate(4000, 6000, 8000, 100)
    assert (estimate_text(Estimate(40, 200, 600, 1.5)), estimate_text(None)) == (
        "Estimate: 40s to 10m, about $1.50",
        "",
    )


def test_the_distillers_letter_gives_at_most_five_short_lessons() -> None:
    entries = [
        "text = 1",
        f'text = "{"x" * 601}"',
        'kind = "order"\ntext = "a"',
        'text = " "',
        *(f'text = "{n}"' for n in range(7)),
    ]
    letter = "\ufeff" + "".join(f"[[lesson]]\r\n{entry}\n" for entry in entries)
    assert parse_lessons_untrusted(letter.encode(), Distilled) == [Distilled(str(n)) for n in range(5)]
    assert parse_lessons_untrusted(b"", Distilled) == parse_lessons_untrusted(b"lesson = 3", Distilled) == []
    for bad in (b"\xff", b"a = " + b"[" * 9000, b"#" * (LESSONS_BYTES_MAX + 1)):
        with pytest.raises(Malformed):
            parse_lessons_untrusted(bad, Distilled)
