"""The targets through which the files of a job's results come: manifests, tests and scripts."""

from __future__ import annotations

import tomllib

from node.jobs.branch.manifests import restore_checks_untrusted
from node.jobs.branch.weakened_tests import find_weakened
from node.jobs.plan.command_files import find_pinned
from tests.fuzz.target import Target

_OLD = {
    "package.json": '{"scripts": {"test": "jest"}, "dependencies": {}}',
    "pyproject.toml": '[project]\nname = "a"\n[tool.pytest.ini_options]\naddopts = "-q"\n',
    "Cargo.toml": '[package]\nname = "a"\n[[test]]\nname = "b"\n',
    "setup.cfg": "[tool:pytest]\naddopts = -q\n[options]\na = 1\n",
    "pom.xml": "<project><dependency>a</dependency>\n<skipTests>false</skipTests></project>",
}


def _result_file(data: bytes) -> None:
    text = data.decode("utf-8", "surrogateescape")
    for name, old in _OLD.items():
        restored = restore_checks_untrusted(name, old, text)
        assert restore_checks_untrusted(name, old, restored) == restored
        if name.endswith(".toml"):
            tomllib.loads(restored)
    assert find_weakened([("test_a.py", text, text), ("a.rs", text, text)]) == []
    assert not any(path.startswith(("/", "../")) for path in find_pinned([text], [text], "", ()))


LINE_TARGETS: dict[str, Target] = {
    "node.jobs.branch.manifests.restore_checks_untrusted": Target(
        _result_file, (*(text.encode() for text in _OLD.values()), b"cd a && make -f b; sh c.sh")
    )
}
