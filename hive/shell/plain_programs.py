"""Table of the commands whose arguments may vary under one learned line, with their harmless options.

This is an allow list: any other program, subcommand or option is learned word for word. A wrong entry would be a
security hole, and accepted lines depend on it. So no entry may name an option that runs, loads or writes what its value
says.

A row lists options. ``-k:`` takes any text, ``-n=`` a plain word, ``-#`` stands for ``-20``, and ``!--fix`` changes
what the command does, so it stays in the pattern. Its capitals say what the operands are; a row without any takes none:

- ``PATHS``: plain paths inside the work tree; ``FILES``: the same, and no build file, script or setting, since it
  changes them
- ``TESTS``: such paths of folders, or with ``test`` or ``spec`` in them, since a runner executes any file that it is
  given
- ``PACKAGES``: such paths that begin with a dot; ``NAMES``: names of tests; ``REVISIONS``: git's revisions, or paths
- ``SEARCH``: a text, then paths; ``LINES``: a range such as ``1,20p``, then paths; ``TEXTS``: any texts
- ``SUBSTITUTION``: a simple ``s/a/b/g``, then one file; with two, BSD's sed would read the first as its script
- ``WORDS`` marks a program whose one-dash options are whole words, and cannot be joined
"""

from __future__ import annotations

_SEARCH = (
    "SEARCH -n -i -l -w -v -c -o -q -H -F -P -A= -B= -C= -m= --line-number --ignore-case --count --files-with-matches "
    "--color=never"
)
_DIFF = "REVISIONS -- -p -w --stat --shortstat --numstat --name-only --name-status --no-color --word-diff"
_LOG = (
    f"{_DIFF} -# -n= --oneline --graph --decorate --all --follow --reverse --no-merges --since: --author: --grep: "
    "--format= --pretty="
)

READERS = {
    "ls": "PATHS -l -a -A -h -r -t -R -1 -S -F -d --all",
    "tree": "PATHS WORDS -a -d -L= -I:",
    "cat": "PATHS -n -A",
    "head": "PATHS -# -n= -c= -q -v",
    "tail": "PATHS -# -n= -c= -q -v !-f",
    "wc": "PATHS -l -w -c -m",
    "du": "PATHS -s -h -a -c -d=",
    "diff": "PATHS -u -q -r -N -b -w",
    "sort": "PATHS -r -n -u -h -k=",
    "uniq": "-c -d -u",
    "cut": "PATHS -d: -f= -c=",
    "sed -n": "LINES",
    "grep": f"{_SEARCH} -r -E -h -I -s -L --include: --exclude: --exclude-dir:",
    "rg": f"{_SEARCH} -S -N -t= --type= -g: --glob: --no-heading",
    "find": "PATHS WORDS -name: -iname: -path: -type= -maxdepth= -mindepth= -not -o -print -empty",
    "echo": "TEXTS",
    "which": "NAMES",
    **dict.fromkeys(("nl", "stat", "file", "cmp", "md5sum", "sha256sum"), "PATHS"),
    **dict.fromkeys(("pwd", "true"), ""),
    "git status": "PATHS -- -s -b --short --branch --porcelain",
    "git diff": f"{_DIFF} --cached --staged --check",
    "git log": _LOG,
    "git show": _LOG,
    "git blame": "REVISIONS -- -w -L=",
    "git grep": f"{_SEARCH} -E",
    "git ls-files": "PATHS",
    "git rev-parse": "REVISIONS --short --abbrev-ref --show-toplevel",
    **dict.fromkeys(
        ("gh pr view", "gh issue view", "gh pr diff", "gh pr checks"), "NAMES --comments --name-only --json="
    ),
    **dict.fromkeys(("gh pr list", "gh issue list", "gh run list"), "--limit= -L= --state= --branch= --json="),
    "gh run view": "NAMES --log --log-failed",
}
"""Commands that only read and print."""

_CARGO = (
    "-q -v -p= --package= --features= --quiet --release --workspace --all --all-targets --all-features --lib --tests "
    "--locked --offline"
)
_GO = "PACKAGES WORDS -v -race"
_JS_TESTS = (
    "TESTS WORDS -t: --run --runInBand --coverage --silent --verbose --ci --watch=false --watchAll=false "
    "--reporter=verbose !-u"
)

WORKERS = {
    "pytest": (
        "TESTS -q -v -x -s -l -k: -m: -n= -ra --lf --ff --tb= --maxfail= --durations= --no-header --collect-only "
        "--cov --no-cov"
    ),
    "mypy": "PATHS --strict --pretty --ignore-missing-imports",
    "ruff check": "PATHS -q --diff --statistics --select= !--fix",
    **dict.fromkeys(("ruff format", "black", "isort"), "PATHS -q !--check !--diff"),
    **dict.fromkeys(("pyright", "flake8", "shellcheck", "yamllint", "helm lint"), "PATHS"),
    "cargo test": f"NAMES {_CARGO} --test= --doc --no-fail-fast -- --nocapture --exact --test-threads=",
    "cargo build": f"{_CARGO} --bin=",
    "cargo check": _CARGO,
    "cargo clippy": f"{_CARGO} -- -D= -W= !--fix",
    "cargo fmt": "--all -p= -- !--check",
    "go test": f"{_GO} -run: -count= -timeout= -short -cover -failfast",
    **dict.fromkeys(("go build", "go vet", "go fmt", "golangci-lint run"), _GO),
    "gofmt": "PATHS WORDS -l -d -s !-w",
    **dict.fromkeys(("jest", "vitest run"), _JS_TESTS),
    **dict.fromkeys(("npm test", "npm run test", "pnpm test", "pnpm run test", "yarn test"), f"{_JS_TESTS} --"),
    "tsc": "WORDS !--noEmit --pretty",
    "eslint": "PATHS --quiet --max-warnings= --ext= !--fix",
    "prettier": "PATHS !--check !--write",
    "rspec": "TESTS --fail-fast -e:",
    "sed -i": "SUBSTITUTION FILES",
    "mkdir": "FILES -p",
    "touch": "FILES",
    "git add": "PATHS -- -v -u -A --all",
    "git commit": "-m: --message: -q -s -a --no-edit !--amend",
    **dict.fromkeys(("git checkout -b", "git switch -c"), "REVISIONS"),
}
"""Commands that test, build, format or record the project's own files."""

RUNNERS = (
    "python -m",
    "python3 -m",
    "uv run",
    "poetry run",
    "pipenv run",
    "pdm run",
    "bundle exec",
    "pnpm exec",
    "yarn exec",
    "npx",
)
"""Wrappers that start a tool of the project; they stay in the pattern."""

VARIABLES = (
    "CI",
    "NO_COLOR",
    "FORCE_COLOR",
    "DEBUG",
    "LOG_LEVEL",
    "TZ",
    "LANG",
    "LC_ALL",
    "RUST_LOG",
    "RUST_BACKTRACE",
    "PYTHONUNBUFFERED",
    "PYTHONDONTWRITEBYTECODE",
    "PYTHONPATH",
    "NODE_ENV",
    "RAILS_ENV",
    "CGO_ENABLED",
    "GOOS",
    "GOARCH",
)
"""Variables that a learned command may set to a plain word; name and value stay in the pattern."""

NEVER_ALLOWED = (
    "eval",
    "exec",
    "export",
    "declare",
    "typeset",
    "local",
    "readonly",
    "set",
    "unset",
    "shopt",
    "alias",
    "trap",
    "hash",
    "enable",
    "read",
    "pushd",
    "popd",
    "env",
    "printenv",
    "sudo",
    "su",
    "doas",
    "ssh",
    "xargs",
    "crontab",
    "at",
    "ln",
    "hivemesh",
    *("claude", "codex", "gemini", "opencode", "copilot", "pi", "cursor-agent", "qwen"),
    "vi",
    "vim",
    "nvim",
    "ed",
    "less",
    "more",
    "man",
    "gdb",
    "tmux",
    "screen",
    "script",
    "git config",
)
"""Commands that change what later ones mean, act with other rights, or take further commands from their terminal."""

PROMPTS = (
    "python",
    "ipython",
    "node",
    "deno",
    "bun",
    "ruby",
    "irb",
    "perl",
    "php",
    "lua",
    "r",
    "julia",
    "ghci",
    "iex",
    "pwsh",
)
"""Interpreters that read code from their terminal unless they are given a file."""

CONTROL_FILES = (
    "*makefile*",
    "*.mk",
    "justfile",
    "taskfile*",
    "rakefile",
    "gemfile",
    "*dockerfile*",
    "*compose*.y*ml",
    "jenkinsfile",
    "cmakelists.txt",
    "package.json",
    "*-lock.*",
    "*.lock",
    "*.toml",
    "*.ini",
    "*.cfg",
    "*.config.*",
    "*.gradle*",
    "pom.xml",
    "go.mod",
    "build.rs",
    "setup.py",
    "conftest.py",
    "noxfile.py",
    "*customize.py",
    "*.pth",
    "requirements*",
    "*.sh",
    "*.bash",
    "*.zsh",
    "*.ps1",
    "settings*.json",
    "claude*.md",
    "agents*.md",
    "gemini.md",
    "skill.md",
    "opencode.json*",
    "lefthook*",
    "hooks.json",
    "githooks",
    "git-hooks",
    "node_modules",
    "venv",
    "site-packages",
    "bin",
    "scripts",
)
"""Names, in lower case, of files and folders that tools run or obey without being told to; no learned line changes
them.
"""
