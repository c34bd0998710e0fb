"""The setup script ``.hivemesh/setup`` of a repository: its identity, the lock files it names, and the command that
runs it or the installs in its place.

It runs before the task's command, in the same place and sandbox. If it succeeds, the folders named by ``tasks.keep``
are copied to a cache, and later tasks with the same setup script get them in their tree (decisions/0032).
"""

from __future__ import annotations

import os
import re
import shlex
from collections.abc import Iterable, Sequence

from mesh.base.text import decode
from node.base.git.bare import object_id
from node.base.messages.auto_setup import Install
from node.base.operations.protocol import INSTALL_FAILED
from node.tasks.environment.installers import INSTALLERS
from node.tasks.worker.install_outcomes import name_of

SETUP_BYTES_MAX = 64 << 10
"""Largest setup script; a task with a longer one is refused (`setup`)."""
INSIDE_TREE, INSIDE_HOME = "/tree", "/home/task"
"""Fixed paths of the tree and home in the sandbox of an agent or a task with a setup script. Caches and conversations
contain absolute paths, which later tasks use.
"""
_LOCK_LINE = re.compile(rb"^# hivemesh: lock[ \t](.*)", re.MULTILINE)
_IGNORE_LINE = re.compile(rb"^# hivemesh: ignore[ \t](.*)", re.MULTILINE)
_FIRST_WORD = re.compile(
    rb"(?m)(?:^|[;&|(])[ \t]*(?:(?:exec|if|then|else|do|!|[A-Za-z_]+=[^\s;&|(]*)[ "
    rb"\t]+)*([A-Za-z0-9_][A-Za-z0-9_.+-]*)(?=[ \t;&|)\r]|$)"
)
_PROGRAMS_MAX = 50

AGAIN = "again"
"""File in a cache entry that lacks something: an install failed, or left files in the tree, such as a compiled
extension. Only version 0.4.0 and older ones go by it alone.
"""
RECORD = "record"
"""Folder with the facts about a setup's tree (:mod:`node.tasks.worker.setup_sources`), also in a cache entry."""
OUTCOMES = "installs"
"""File in that folder with the outcomes of the installs (:mod:`node.tasks.worker.install_outcomes`)."""
_START = r"""
out=$1 blocks=$2 homes=$3 left=
shift 3
made() { [ $# -eq 0 ] || find . -name .git -prune -o -type d \( "$@" \) -prune -print 2>/dev/null | LC_ALL=C sort; }

made "$@" >"$TMPDIR/there"
"""
_RUN_SCRIPT = r"""
script=.hivemesh/setup cr=$(printf '\r')
case $(od -An -tx1 -N3 "$script" | tr -d ' ') in
    fffe* | feff*) convert='iconv -f UTF-16 -t UTF-8' ;;
    efbbbf) convert='tail -c +4' ;;
    *) if grep -q "$cr\$" "$script"; then convert=cat; else convert=; fi ;;
esac
if [ -n "$convert" ]; then
    # The copy lies beside the script, which may find the tree by its own path.
    script=.hivemesh/.setup-$$
    text=$($convert <.hivemesh/setup) && printf '%s\n' "$text" | LC_ALL=C sed "s/$cr\$//" >"$script" || exit
fi
IFS= read -r first <"$script"
case $first in '#!'*) program=${first#??} ;; *) program=sh ;; esac
if [ -x "$script" ]; then "./$script"; else $program "$script"; fi
code=$?
[ -z "$convert" ] || rm -f "$script"
if [ "$code" -ne 0 ]; then
    echo "hivemesh: .hivemesh/setup ended with $code" >&2
    exit "$code"
fi
"""
_WATCH_READS = r"""
if [ -n "$out" ] && [ -d "$out/record" ]; then
    index=$(sed -n 's/^gitdir: //p' .git 2>/dev/null)/index
    touch -c -a -t 200001010000 "$out/record/sources" "$index" 2>/dev/null
    : >"$out/began"
    sleep 0.02 # File times have ticks of up to 10 ms.
    head -c 1 "$out/record/sources" >/dev/null
fi
"""
_LIST_READS = r"""
was_read() { [ -n "$(find "$1" -anewer "$out/began" 2>/dev/null)" ]; }
if [ -n "$out" ] && [ -d "$out/record" ]; then
    # Some disks keep no access times, and git reads files only to compare them with its index.
    if was_read "$out/record/sources" && ! was_read "$index"; then
        find . \( -name .git -o -name .venv -o -name .tox -o -name node_modules \) -prune \
            -o -type f -anewer "$out/began" ! -newer "$out/began" -print0 >"$out/record/read" 2>/dev/null
    else
        echo "hivemesh: cannot tell which files the setup read; after changing one that it does not name, use --fresh" >&2
    fi
fi
"""  # noqa: E501
_RUN_INSTALLS = r"""
outcomes=%(outcomes)s sent=%(sent)s
name_replaced() {
    tr '\0' '\n' <"$TMPDIR/written" | awk 'NR == FNR { was[$0]; next } substr($0, 42) in was' - "$sent" | head -n 200 |
    while read -r id path; do
        now=$(git -C / hash-object --stdin <"$path") && [ "$now" != "$id" ] && printf '%%s\n' "${path#./}"
    done | sed -n '1,5s/^/hivemesh: the install has replaced your copy of /p' >&2
}
install() {
    printf 'hivemesh: %%s\n' "$3" >&2
    printf '@%%s\0' "$5" >>"$outcomes"
    : >"$TMPDIR/began"
    sleep 0.02 # File times have ticks of up to 10 ms.
    # A folder that the tree brings along is not cached.
    ! grep -qxF -e "./${1:+$1/}.venv" -e "./${1:+$1/}node_modules" "$TMPDIR/there" || left=yes
    (cd "./$1" && sh -c "$2") </dev/null >&2
    code=$?
    find . \( -name .git -o -name .venv -o -name .tox -o -name node_modules -o -name __pycache__ -o -name '*.egg-info' -o -path '*/.husky/_' %(cached)s \) -prune \
        -o ! -type d -newer "$TMPDIR/began" -print0 >"$TMPDIR/written" 2>/dev/null
    [ ! -s "$TMPDIR/written" ] || left=yes
    [ ! -s "$TMPDIR/written" ] || [ ! -s "$sent" ] || name_replaced
    cat "$TMPDIR/written" >>"$outcomes"
    rm -f "$TMPDIR/began" "$TMPDIR/written"
    [ "$code" -ne 0 ] || return 0
    printf '!\0' >>"$outcomes"
    echo "%(failed)s $code" >&2
    case $5 in sh/*) ;; *) echo "hivemesh: add --no-setup to skip this, or write a script .hivemesh/setup" >&2 ;; esac
    [ -n "$4" ] || exit "$code"
    echo "hivemesh: the task continues without it" >&2
    left=yes
}
%(calls)s
"""  # noqa: E501
NOT_KEPT = "hivemesh: agents and later tasks do not get this file of the setup, since tasks.keep lacks its folder: ~/"
"""Start of a line in a setup's output; a path in the home follows."""
_HOME_CACHES = (
    ".cache",
    ".npm",
    ".local/state",
    ".local/share/virtualenv",
    ".config/go/telemetry",
    ".cargo/.*",
    "go/pkg/sumdb",
    "Library/Caches",
)
"""Patterns of what tools write into the home by the way, and do not miss later."""
_LIST_HOME = r"""
in_home() { (cd && find . \( %s \) -prune -o -type l -print -o -type f -exec cksum {} +) 2>/dev/null | LC_ALL=C sort; }
in_home >"$TMPDIR/at-home"
"""
_TELL_HOME = rf"""
in_home | LC_ALL=C comm -13 "$TMPDIR/at-home" - | sed -n '1s|^[^/]*/|{NOT_KEPT}|p' >&2
rm -f "$TMPDIR/at-home"
"""
FAILED_SETUP = "setup-failed.log"
"""File in a task's TMPDIR with the output of a setup that failed and did not stop the task."""
_MAY_FAIL = f"""
"$@" >"$TMPDIR/setup.log" 2>&1 || cp "$TMPDIR/setup.log" "$TMPDIR/{FAILED_SETUP}"
cat "$TMPDIR/setup.log" >&2
exit 0
"""
_SAVE = r"""
[ -n "$out" ] || exit 0

keep() {
    made "$@" | LC_ALL=C comm -13 "$TMPDIR/there" -
    for one in $homes; do [ ! -d "$HOME/$one" ] || printf '~/%s\n' "$one"; done
}
keep "$@" >"$TMPDIR/made"
mkdir "$out/new" || exit 0
[ -z "$left" ] || : >"$out/new/again"
[ ! -d "$out/record" ] || cp -R "$out/record" "$out/new/record" || exit 0
number=0
while IFS= read -r path; do
    case $path in "~/"*) from=$HOME/${path#??} ;; *) from=$path ;; esac
    cp -a "$from" "$out/new/$number" || break
    printf '%s\n' "$path" >>"$out/new/paths"
    number=$((number + 1))
done <"$TMPDIR/made"
if [ "$number" -eq "$(wc -l <"$TMPDIR/made")" ] && [ "$(du -sk "$out/new" | cut -f 1)" -le "$blocks" ]; then
    mv "$out/new" "$out/files"
else
    echo "hivemesh: the folders that the setup made are not cached: there is not enough room" >&2
fi
rm -f "$TMPDIR/there" "$TMPDIR/made"
"""


def blob_id(content: bytes, *, sha256: bool) -> bytes:
    """Return git's blob id of a file's content."""
    return bytes.fromhex(object_id("blob", content, sha256=sha256))


def lock_files(content: bytes) -> list[bytes]:
    """List the files that a setup script declares as dependencies with lines such as
    ``# hivemesh: lock uv.lock package-lock.json``.
    """
    return [name for line in _LOCK_LINE.findall(decode(content).encode()) for name in line.split()]


def ignored_files(content: bytes) -> list[bytes]:
    """List the files for which a setup script does not run again, by lines such as ``# hivemesh: ignore src``."""
    return [name for line in _IGNORE_LINE.findall(decode(content).encode()) for name in line.split()]


def programs_in(content: bytes) -> list[str]:
    """List the first words of all commands in a setup script, each once; some may be no programs."""
    return [name.decode() for name in dict.fromkeys(_FIRST_WORD.findall(decode(content).encode()))][:_PROGRAMS_MAX]


def _install_call(install: Install) -> str:
    words = (install.folder, install.command, str(install), "may fail" * install.may_fail, name_of(install))
    return shlex.join(("install", *words))


def setup_command(
    keep: Iterable[str],
    out: str,
    bytes_max: int,
    installs: Sequence[Install] = (),
    *,
    may_fail: bool = False,
    watches_home: bool = False,
    outcomes: str = os.devnull,
    sent: str = os.devnull,
) -> tuple[bytes, ...]:
    """Return the command that runs a setup; it must start at the top of the tree.

    Args:
        keep: Setting ``tasks.keep``: names of folders anywhere in the tree, paths from its top, or ``~/`` and a path in
            the home.
        out: Folder that gets the folders to cache, as ``files``; empty caches nothing.
        bytes_max: Largest total size that is cached.
        installs: Commands in place of the setup script; their output goes to stderr.
        may_fail: It ends with 0 even if the setup fails, and then leaves :data:`FAILED_SETUP`.
        watches_home: It prints :data:`NOT_KEPT` if the setup writes into the home outside of the folders to cache.
        outcomes: File to which the outcome of each install is appended.
        sent: Has a line ``ID ./PATH`` for each ignored file that was sent; an install names those that it changes.
    """
    calls = "\n".join(_install_call(install) for install in installs)
    is_built = any(one.tool in INSTALLERS and INSTALLERS[one.tool].build for one in installs)
    cached_output = "-o -name target" if is_built else ""
    values = {"outcomes": shlex.quote(outcomes), "cached": cached_output, "failed": INSTALL_FAILED, "calls": calls}
    values["sent"] = shlex.quote(sent)
    run = _RUN_INSTALLS % values if installs else _RUN_SCRIPT
    if not installs or any(one.tool not in INSTALLERS for one in installs):
        run = _WATCH_READS + run + _LIST_READS
    if watches_home:
        passed = (*_HOME_CACHES, *(name[2:] for name in keep if name.startswith("~/")))
        run = _LIST_HOME % " -o ".join(f"-path {shlex.quote(f'./{name}')}" for name in passed) + run + _TELL_HOME
    script = _START + run + _SAVE
    here = [name for name in keep if not name.startswith("~/")]
    tests = [word for name in here for word in ("-o", *(("-path", f"./{name}") if "/" in name else ("-name", name)))][
        1:
    ]
    homes = " ".join(name[2:] for name in keep if name.startswith("~/"))
    words = (*("sh", "-c", _MAY_FAIL, "sh") * may_fail, "sh", "-c", script, "sh", out, str(bytes_max // 1024), homes)
    return tuple(word.encode() for word in (*words, *tests))
