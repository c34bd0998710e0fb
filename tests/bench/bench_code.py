"""Files per second of processor time that the code extractors read:
``python -m tests.bench.bench_code [FOLDER...]``.
"""

from __future__ import annotations

import sys
import time
from collections import defaultdict
from pathlib import Path

from query.indexing.extract.code.languages import extract_untrusted, is_test_code, language_of


def main(folders: list[str]) -> None:
    rows = defaultdict(list)
    for path in (path for folder in folders or ["mesh", "node", "hive", "query"] for path in Path(folder).rglob("*")):
        if (language := language_of(path.name)) and path.is_file() and not is_test_code(str(path)):
            text = path.read_text(errors="replace")
            if language not in rows:
                extract_untrusted(language, b"int a;", "int a;")
            began = time.process_time()
            extract_untrusted(language, text.encode(), text)
            rows[language].append((len(text), time.process_time() - began))
    for language, files in [*sorted(rows.items()), ("all", [file for files in rows.values() for file in files])]:
        size, spent_s = map(sum, zip(*files))
        print(
            f"{language:11}{len(files):6} files of {size / len(files) / 1e3:4.1f} kB {len(files) / spent_s:6.0f} "
            "files/s"
        )


if __name__ == "__main__":
    main(sys.argv[1:])
