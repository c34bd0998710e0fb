"""No byte of a body, an initialiser or a private member is in any span, as judged by each language's own parser."""

import random
import sysconfig
from pathlib import Path

from query.indexing.extract.code.languages import extract_untrusted, is_test_code, language_of
from tests.support.oracles import marks
from tests.support.oracles.canaries import DAMAGE, planted

MODULES = [
    "argparse.py",
    "dataclasses.py",
    "enum.py",
    "typing.py",
    "shutil.py",
    "asyncio/tasks.py",
    "email/message.py",
    "json/__init__.py",
]


def spans(path: Path, data: bytes):
    return extract_untrusted(language_of(path.name), data, data.decode()) or []


def check(language: str, marked: marks.Marked) -> float:
    """Check each file as it is, with canaries, and with canaries and a syntax error; return the share of public marks
    found.
    """
    chance, found = random.Random(1), []
    for path, ranges in marked.items():
        data = path.read_bytes()
        quoted = bytearray(len(data))
        for span in spans(path, data):
            assert quoted.find(1, span.start, span.end) < 0, (path, span)
            quoted[span.start : span.end] = b"\1" * (span.end - span.start)
        for kind, start, end in ranges:
            if kind != "public":
                assert quoted.find(1, start, end) < 0, (path, kind, data[start:end][:200])
            elif not is_test_code(str(path)):
                found.append(quoted.find(1, start, end) >= 0)
        for damage in (b"", chance.choice(DAMAGE)):
            changed = planted(language, data, ranges, damage, chance)
            if changed != data:
                assert not any(b"Canary7" in changed[span.start : span.end] for span in spans(path, changed)), (
                    path,
                    damage,
                )
    print(f"{language}: {len(marked)} files, {sum(found)} of {len(found)} public declarations")
    return sum(found) / len(found)


def test_no_byte_of_a_body_is_ever_quoted():
    paths = [Path(sysconfig.get_path("stdlib"), name) for name in MODULES]
    assert check("python", {path: marks.python_marks(path.read_bytes()) for path in paths}) > 0.95
