from contextlib import closing

import pytest

from mesh.base.errors import OurFault
from query.indexing import parser_pool

FAULTY = """
import ctypes, itertools, sys
sys.path[:] = sys.argv[2:]
from query.indexing import parser_process, screen
def extract(path, data, text):
    if path == "crash.rs":
        ctypes.string_at(0)
    if path == "hang.rs":
        parser_process.signal.setitimer(parser_process.signal.ITIMER_PROF, parser_process.signal.getitimer(2)[0] / 1000)
        any(itertools.repeat(0))
    if path == "absent.rs":
        import no_such_grammar
    return []
screen.extract_untrusted = extract
parser_process.serve(float(sys.argv[1]))
"""
"""The real process with an extractor that fails inside native code; the hang shortens the timer that is already
running.
"""


def reasons(*paths):
    with closing(parser_pool.ParserPool()) as pool:
        return [found.reason for _, _, found in pool.screen_all((path, b"words") for path in paths)]


def test_a_parser_that_crashes_or_hangs_costs_one_file(monkeypatch):
    monkeypatch.setattr(parser_pool, "_CODE", FAULTY)
    assert reasons("a.rs", "crash.rs", "hang.rs", "b.rs") == ["no_text", "parser_crashed", "parser_timeout", "no_text"]


@pytest.mark.parametrize(
    ("code", "message"), [(FAULTY, "no_such_grammar"), ("", "cannot be started")], ids=["grammar", "start"]
)
def test_a_broken_installation_fails_the_run_instead_of_emptying_the_index(monkeypatch, code, message):
    monkeypatch.setattr(parser_pool, "_CODE", code)
    with pytest.raises(OurFault, match=message):
        reasons("absent.rs")
