"""A program that asks as Claude Code does: it reports the call, draws its dialog, and only then reports the prompt.

Run it by the name ``claude`` with a folder and the hook's command line. A file ``ask`` in the folder starts the call,
and until then it reads no keys if there is a file ``deaf``. The first key that it reads at the dialog goes to the file
``answer``. Between its report (file ``reported``) and the dialog it waits for a file ``draw``.
"""

import json
import os
import select
import subprocess
import sys
import tty
from pathlib import Path


def main(folder: Path, words: list[str]) -> None:
    def hook(event: str) -> subprocess.Popen[bytes]:
        fields = {
            "session_id": f"session-{os.getpid()}",
            "cwd": str(folder),
            "tool_name": "Bash",
            "tool_input": {"command": "make"},
            "tool_use_id": "1",
        }
        command = [event if word == "EVENT" else word for word in words]
        started = subprocess.Popen(
            command,
            stdin=subprocess.PIPE,
            stdout=subprocess.DEVNULL,
            env={**os.environ, "CLAUDE_CODE_ENTRYPOINT": "cli"},
        )
        with started.stdin as pipe:
            pipe.write(json.dumps(fields).encode())
        return started

    def read(done) -> None:
        while not done():
            if select.select([] if (folder / "deaf").exists() else [0], [], [], 0.005)[0]:
                os.write(1, b"read " + os.read(0, 100).hex().encode() + b"\r\n")

    tty.setraw(0)
    hook("SessionStart").wait()
    os.write(1, b"\x1b[2J\x1b[Hready\r\n")
    read((folder / "ask").exists)
    before = hook("PreToolUse")
    read(lambda: before.poll() is not None)
    (folder / "reported").touch()
    read((folder / "draw").exists)
    os.write(1, b"Do you want to?\r\n")
    hook("PermissionRequest")
    (folder / "answer").write_bytes(os.read(0, 1))


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2:])
