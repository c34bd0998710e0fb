"""The tools of work: the call of ``submit_task``, a delegated agent's question and its answer, and the mail about the
end.
"""

from __future__ import annotations

import statistics
import sys
import tempfile
import time
from pathlib import Path

from tests.process.coordination import operate
from tests.process.coordination.test_work import ASK, letter, new_session, open_workers, said, submit


def main(rounds: int = 10) -> None:
    with tempfile.TemporaryDirectory() as folder, open_workers(Path(folder), "laptop", "mini") as fleet:
        session, figures = new_session(fleet), dict[str, list[float]]()
        for _ in range(rounds):
            started = time.perf_counter()
            id_ = submit(session, ASK, "letters()", "said = [time.time()]")
            found = {"submit_task": time.perf_counter() - started}
            question = letter(session, "Which colour?")["message"]
            answered = time.time()
            operate(session.node, "mail.ack", message=question, result="green")
            found["an answer reaches the task"] = said(session, id_)[0] - answered
            started = time.perf_counter()
            session.call("work.task", id=id_)
            found["task"] = time.perf_counter() - started
            session.call("mail.read")
            for name, took_s in found.items():
                figures.setdefault(name, []).append(1000 * took_s)
        for name, took_ms in figures.items():
            print(f"{name:28} {statistics.median(took_ms):6.1f} ms")


if __name__ == "__main__":
    main(*map(int, sys.argv[1:]))
