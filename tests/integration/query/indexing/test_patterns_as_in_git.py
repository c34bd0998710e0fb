"""The matcher of path patterns agrees with git."""

import itertools
import random
import subprocess

from query.indexing.ignore_files import parse_pattern_untrusted

NAMES = ("a", "b.md", ".c", "a7", "*")
PIECES = (*NAMES, "**", "*.md", "a*", "?", "??", "a[0-9]", "[!a]*", "[^b]", "a[[:digit:]]", "\\*", "[]a]")


def test_random_patterns_match_the_paths_that_git_ignores(tmp_path):
    chance = random.Random(7)
    paths = [path for depth in (1, 2, 3) for path in itertools.product(NAMES, repeat=depth)]
    subprocess.run(["git", "init", "-q", str(tmp_path)], check=True)
    asked, ours = [], set()
    for number in range(200):
        pieces = chance.choices(PIECES, k=chance.randint(1, 3))
        line = chance.choice(("", "", "/")) + "/".join(pieces) + chance.choice(("", "", "/"))
        (tmp_path / str(number)).mkdir()
        (tmp_path / str(number) / ".gitignore").write_text(line)
        pattern = parse_pattern_untrusted(line)
        for path in paths:
            asked.append("/".join((str(number), *path)))
            if pattern and pattern.matches(path):
                ours.add((line, asked[-1]))
    command = ["git", "-c", "core.excludesFile=/dev/null", "check-ignore", "--no-index", "--stdin", "-z", "-v"]
    done = subprocess.run(command, cwd=tmp_path, input="\0".join(asked), text=True, capture_output=True, check=True)
    fields = done.stdout.split("\0")
    assert ours == set(zip(fields[2::4], fields[3::4], strict=True))
