"""The acceptance list: what users of claudectl and anthrex rely on, each with its test or the reason why it has none.

``python -m tests.acceptance`` prints it; the rows are in ``acceptance.toml``.
"""

from __future__ import annotations

import re
import tomllib
from collections import Counter
from collections.abc import Mapping
from pathlib import Path

ROOT = Path(__file__).parents[1]
PROOFS = ("test", "stage", "impossible", "decided")
LIST = tomllib.loads((ROOT / "tests" / "acceptance.toml").read_text())


def fault(row: Mapping[str, object], closed_stage: int) -> str:
    """Return what is wrong with a row, or an empty text."""
    if not row.get("about") or not any(row.get(proof) for proof in PROOFS) or not row.keys() <= {"about", *PROOFS}:
        return f"a row has about, and one or more of {', '.join(PROOFS)}"
    if "stage" in row and int(str(row["stage"])) <= closed_stage:
        return f"stage {row['stage']} is closed"
    if "test" in row:
        path, _, name = str(row["test"]).partition("::")
        source = (ROOT / path).read_text() if (ROOT / path).is_file() else ""
        if not name.startswith("test_") or not re.search(rf"^(async )?def {re.escape(name)}\(", source, re.M):
            return f"{row['test']} does not exist"
    return ""


def main() -> int:
    """Print the list and its totals; returns 1 if a row is wrong."""
    totals: Counter[str] = Counter()
    for item, row in LIST["items"].items():
        proofs = [proof for proof in PROOFS if proof in row]
        wrong = fault(row, LIST["closed_stage"])
        totals["wrong" if wrong else " and ".join(proofs)] += 1
        print(f"{item:<18} {row.get('about')}\n{'':<18} {wrong or '; the rest: '.join(f'{proof} {row[proof]}' for proof in proofs)}")
    print(", ".join(f"{proof}: {count}" for proof, count in totals.most_common()))
    return int("wrong" in totals)


if __name__ == "__main__":
    raise SystemExit(main())
