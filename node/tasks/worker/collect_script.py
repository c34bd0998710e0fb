"""Collects the result of a run: a shell script that runs after the command, in the same sandbox and without network.

A command may have left anything in its work tree and repository: a filter, a hook, an fsmonitor, a nested repository, a
``.git`` that points elsewhere. Any program that reads them may be made to run them. So the node never reads them: the
script does, with the rights of the task, and the node treats its output as untrusted (threats.md, "A run's result").

The script prints a header (see ``result``) and a thin pack:

- The result commit always has the sent commit among its ancestors, so any machine that has the sent one can complete
  the pack.
- Commits made by the command stay unchanged. Uncommitted files that git does not ignore become one further commit.
- Commits on other branches and in the stash become parents of a separate commit, because the repository is deleted
  afterwards.
- Files that git cannot convert or that are too large are left out, and named in the file LEFT_OUT.
- Files that hold the agent's login are left out and named too. If a commit holds it, there is no result.
- With ``--keep-dirty`` the task's HEAD and index differ from the sent commit, so the tree is compared with the index of
  the checkout, which ``git_state`` has kept. A HEAD that has not moved counts as the sent commit.
"""

from __future__ import annotations

import os
import re

from node.base.messages.tasks import TaskSpec
from node.base.messages.transfer import RESULT_BYTES_MAX
from node.tasks.agent.given_login import LOGIN_FORMS
from node.tasks.state.result import COLLECTOR_EMAIL

COLLECT_S_MAX = 300.0
"""Longest time to collect a result; after it the collection is stopped and the run has no result."""
SETTINGS = {
    "core.bigFileThreshold": "16m",
    "core.quotePath": "true",
    "init.templateDir": "",
    "pack.threads": "1",
    "pack.windowMemory": "64m",
}
AUTHOR = {
    "GIT_AUTHOR_NAME": "HiveMesh run",
    "GIT_AUTHOR_EMAIL": COLLECTOR_EMAIL,
    "GIT_COMMITTER_NAME": "HiveMesh run",
    "GIT_COMMITTER_EMAIL": COLLECTOR_EMAIL,
}
LEFT_OUT = "LEFT_OUT"
"""File in the task's repository that names, one a line, the files that are too large or unreadable for the result, and
repositories inside the tree.
"""
LEFT_OUT_BYTES_MAX = 4_096
"""Size of that file; further names are cut off."""
RESULT_INDEX = "RESULT_INDEX"
"""File in the task's repository with the index of its result, if that has changes."""
JOINED = "JOINED"
"""Folder in the task's repository with links to the objects made from pieces, which ``git gc`` may delete."""
STATUS = "STATUS"
"""File in the task's repository with the script's ``git status``, which also lists the ignored files."""
STATUS_BYTES_MAX = 4 << 20
"""Size of that file; with a longer one, the whole tree is searched for the task's output."""
_PLAIN_CHANGE = re.compile(r'(\?\?| M| D) .*[^/"]"?')
_BLOCK_BYTES = 512

# A phone can have an isolated terminal's changes collected, and no rule would check a filter that its agent has set.
_WITHOUT_FILTERS = r"""
while IFS= read -r key && [ -n "$key" ]; do
    at=${GIT_CONFIG_COUNT:-0}
    export "GIT_CONFIG_KEY_$at=$key" "GIT_CONFIG_VALUE_$at=" "GIT_CONFIG_COUNT=$((at + 1))"
done <<END
$(git --git-dir="$1" config --name-only --get-regexp '^filter\.')
END
"""
SCRIPT = r"""
umask 077
repo=$1 tree=$2 sent=$3 blocks=$4 logins=$5
tip= strays= left= found=
began=$sent branch= bases= view=$repo
[ ! -f "$repo/BEGAN" ] || IFS=: read -r began branch bases <"$repo/BEGAN"
[ ! -d "$repo/sent" ] || view=$repo/sent

fail() { printf 'hivemesh-result 1\nfault %s\n\n' "$1"; exit 0; }

# Deletes what a git command leaves when a signal stops it, because a file exceeds the size limit of a result. On a full
# disk, only this makes room for the file's name.
clean='rm -f "$GIT_INDEX_FILE.lock" "$repo"/objects/??/tmp_obj_* "$repo"/objects/pack/tmp_*'

# Add all changed files to the index. Git adds none if it cannot convert or store one of them. Then it gets them in groups, and those of a
# failing group one by one, so that only the files that fail are left out.
add_changes() {
    git add -A --ignore-errors 2>"$scratch/errors"
    code=$?
    # Git only warns about a directory that it cannot read.
    [ ! -s "$scratch/errors" ] || sed -n "s/^error: unable to index file '\(.*\)'\$/\1/p; s/^warning: could not open directory '\(.*\)': .*/\1/p
        s/^error: '\(.*\)' does not have a commit checked out\$/\1/p" "$scratch/errors" | uniq >>"$scratch/left"
    [ "$code" -ne 1 ] || left="${left}left files\n"
    [ "$code" -gt 1 ] || return 0
    eval "$clean"
    { git diff-files --name-only -z && git ls-files -o -z --exclude-standard; } >"$scratch/names" || fail changes
    GIT_LITERAL_PATHSPECS=1 xargs -0 -n 64 sh -c '
        repo=$1 names=$2
        shift 2
        git add -A -- "$@" && exit
        for one do
            '"$clean"'
            git add -A -- "$one" || { '"$clean"'; printf "%s\n" "$one" >>"$names"; } || exit 255
        done
        '"$clean" sh "$repo" "$scratch/left" <"$scratch/names" 2>/dev/null || fail changes
}

# Take uncommitted files over a size out of the index again, so that the result becomes small enough.
leave_out() {
    export GIT_DIR="$repo" GIT_INDEX_FILE="$scratch/index"
    git diff-index --cached --no-renames --no-abbrev "$base" >"$scratch/changed" || fail changes
    cut -d ' ' -f 4 "$scratch/changed" | git cat-file --batch-check='%(objectsize)' | paste -d ' ' - "$scratch/changed" | awk -v most="$1" '{
        tab = index($0, "\t")
        split(substr($0, 1, tab - 1), field, " ")
        if (field[1] + 0 > most) print substr(field[2], 2) " " field[4] substr($0, tab)
    }' >"$scratch/large"
    cut -f 2- "$scratch/large" >>"$scratch/left" || fail room
    git update-index --index-info <"$scratch/large" || fail changes
    make_tip
}

# Whether one of the objects whose ids are on stdin holds the agent's login. An error of grep counts as a yes. Without "tr", grep would
# keep a binary file in memory as one line.
holds_login() {
    git cat-file --batch | LC_ALL=C tr '\000' '\n' | LC_ALL=C grep -aqFf "$logins"
    [ $? -ne 1 ]
}

# Take the files that hold it out of the index again. Each candidate has a file's id, a blank, and the entry that replaces it.
leave_out_logins() {
    git diff-index --cached --no-renames --no-abbrev "$base" |
        LC_ALL=C sed 's/^:\([0-7]*\) [0-7]* \([0-9a-f]*\) \([0-9a-f]*\) [A-Z]/\3 \1 \2/' >"$scratch/candidates" || fail changes
    cut -d ' ' -f 1 "$scratch/candidates" | holds_login || return 0
    while read -r id entry; do
        ! echo "$id" | holds_login || printf '%s\n' "$entry"
    done <"$scratch/candidates" >"$scratch/secret"
    cut -f 2- "$scratch/secret" >>"$scratch/left" || fail room
    git update-index --index-info <"$scratch/secret" || fail changes
}

is_where_it_began() {
    [ -f "$repo/HEAD" ] && read -r line <"$repo/HEAD" && ! has_other_branches || return 1
    if [ -n "$branch" ]; then [ "$line" = "ref: $branch" ]; else [ "$line" = "$began" ]; fi
}

# Most runs change no file, and one process can tell. Any warning counts as a change. The last line shows that the list is whole.
is_unchanged() {
    is_where_it_began && listed=$(git --git-dir="$view" --work-tree="$tree" -c core.bigFileThreshold=256m \
        status --porcelain -uall --ignored=matching --no-renames --ignore-submodules=none 2>&1 && echo '!! .git') || return 1
    [ -e "$repo/STATUS" ] || [ -h "$repo/STATUS" ] || printf '%s\n' "$listed" >"$repo/STATUS"
    [ "$listed" != '!! .git' ] || return 0
    found=$(printf '%s\n' "$listed" | grep -av '^!! ')
    [ $? -eq 1 ]
}

# Whether that process listed only untracked files. Then it has compared all others, which takes long in a new checkout.
has_only_untracked() { [ -n "$found" ] && [ "$(printf '%s\n' "$found" | grep -cv '^?? ')" = 0 ]; }

# Add just the files that it listed, which saves a second scan of the tree. Fails, and leaves no index, if it listed anything but new, edited
# and deleted files, or if git warns about one. New files are listed last; add_all explains the time of the index.
add_listed() {
    [ -n "$found" ] && printf '%s\n' "$found" | awk '!/^(\?\?| M| D) / || /\/"?$/ { exit 1 } { print substr($0, 4) }' >"$scratch/listed" || return 1
    case $found in
    '??'*) cp "$view/index" "$scratch/index" && touch -t 203701010000 "$scratch/index" ;;
    *) cp -p "$view/index" "$scratch/index" ;;
    esac && git update-index --add --remove --stdin <"$scratch/listed" 2>"$scratch/errors" && [ ! -s "$scratch/errors" ] && return
    rm -f "$scratch/index"
    eval "$clean"
    return 1
}

# Checks for the requester's HEAD or one of its base branches.
is_requesters() {
    case " $began $bases " in *" $1 "*) return 0 ;; esac
    return 1
}

# Git begins packed-refs with a comment whenever it writes that file.
has_other_branches() {
    if [ -d "$repo/refs/heads" ] || [ -f "$repo/refs/stash" ]; then return 0; fi
    [ -f "$repo/packed-refs" ] || return 1
    while read -r packed name; do
        is_requesters "$packed" || return 0
    done <"$repo/packed-refs"
    return 1
}

list_branches() {
    git for-each-ref --count=64 --format='%(if:equals=commit)%(objecttype)%(then)%(objectname)%(end)' refs/heads refs/stash
    git rev-list -g --skip=1 --max-count=64 refs/stash -- 2>/dev/null
}

# Files that the task added with "git add -f" are only in its own index.
add_forced() {
    GIT_INDEX_FILE="$repo/index" git ls-files -z -c -i --exclude-standard >"$scratch/forced"
    [ ! -s "$scratch/forced" ] || git update-index -z --add --remove --stdin <"$scratch/forced" || eval "$clean"
} 2>/dev/null

# A stash, or a commit on another branch, also takes the requester's uncommitted changes out of the tree. Put them back, or applying the
# result would delete them.
restore_sent_changes() {
    [ -n "$began" ] && has_other_branches || return 0
    count=0
    for one in $(list_branches); do
        from=$(git merge-base "$one" "$at" $bases) && [ "$from" != "$one" ] || continue
        count=$((count + 1))
        git diff-tree -r --ignore-submodules=all "$from" "$one"
        git diff-tree -r --root --no-commit-id "$one^3" -- 2>/dev/null
    done >"$scratch/aside"
    [ -s "$scratch/aside" ] || return 0
    git ls-files -s >"$scratch/now" && git diff-tree -r "$began" "$sent" >"$scratch/dirty" || fail changes
    awk -F '\t' -v zero="$(printf %s "$sent" | tr 0-9a-f 0)" '
        { split($1, field, " ") }
        FILENAME == ARGV[1] { aside[$2] = 1; next }
        FILENAME == ARGV[2] { now[$2] = field[2]; next }
        $2 in aside { print field[2] "\t" field[3] "\t" field[4] "\t" (($2 in now) ? now[$2] : zero) "\t" $2 }
    ' "$scratch/aside" "$scratch/now" "$scratch/dirty" | while IFS=$(printf '\t') read -r mode old new now path; do
        [ "$now" = "$old" ] || new=$(merge_blobs "$now" "$old" "$new" 2>/dev/null) || continue
        printf '%s %s\t%s\n' "$mode" "$new" "$path"
    done | git update-index --index-info || fail changes
    # If that stash or branch is all that the task left, it is the result.
    if [ "$count" -eq 1 ] && [ "$head" = "$sent" ] && git diff-index --cached --quiet "$sent"; then
        sed 's/^:[0-7]* \([0-7]*\) [0-9a-f]* \([0-9a-f]*\) [A-Z]/\1 \2/' "$scratch/aside" | git update-index --index-info || fail changes
    fi
}

merge_blobs() {
    git cat-file blob "$1" >"$scratch/ours" && git cat-file blob "$2" >"$scratch/old" && git cat-file blob "$3" >"$scratch/theirs" &&
        git merge-file -q "$scratch/ours" "$scratch/old" "$scratch/theirs" && git hash-object -w --no-filters "$scratch/ours"
}

add_all() {
    # Work on a copy of the index, so that a leftover lock or a broken index does no harm. "cp -p" keeps its time: git reads files again that
    # changed in the same second as the index. The refresh does that once, by hash; "add" would store them all again. A time far in the
    # future then tells git that no file is newer than the index. Above the threshold git would also compress what it hashes.
    cp -p "$view/index" "$scratch/index" 2>/dev/null &&
        { has_only_untracked || git -c core.bigFileThreshold=256m update-index -q --refresh --force-write-index >/dev/null 2>&1; }
    code=$?
    [ ! -f "$scratch/index" ] || touch -t 203701010000 "$scratch/index"
    [ "$code" -eq 0 ] || git ls-files -s >/dev/null 2>&1 || { rm -f "$scratch/index"; git read-tree "$sent"; } || fail changes
    add_changes
}

collect_changes() {
    export GIT_DIR="$repo" GIT_INDEX_FILE="$scratch/index"
    at=$began head=$sent
    is_where_it_began || at=$(git rev-parse -q --verify 'HEAD^{commit}') || at=$began
    [ "$at" = "$began" ] || head=$at
    add_listed || add_all
    [ "$view" = "$repo" ] || { add_forced; restore_sent_changes; }
    base=$head
    [ "$head" = "$sent" ] || git merge-base --is-ancestor "$sent" "$head" || base=$sent
    [ ! -s "$logins" ] || leave_out_logins
    make_tip
}

make_tip() {
    tip=
    git diff-index --cached --no-renames --no-abbrev "$sent" >"$scratch/changed" || fail changes
    [ -s "$scratch/changed" ] || [ "$head" != "$sent" ] || return 0
    # A nested repository would be returned as the id of a commit that the requester does not have.
    if grep -q '^:[0-7]* 160000 ' "$scratch/changed"; then
        zero=$(printf %s "$sent" | tr 0-9a-f 0)
        sed -n "s/^:[0-7]* 160000 [0-9a-f]* [0-9a-f]* [A-Z]$(printf '\t')/0 $zero$(printf '\t')/p" "$scratch/changed" >"$scratch/nested"
        left="${left}left repositories\n"
        cut -f 2- "$scratch/nested" >>"$scratch/repositories"
        git update-index --index-info <"$scratch/nested" || fail changes
    fi
    files=$(git write-tree) || fail changes
    if [ "$base" = "$head" ]; then
        tip=$head
        [ "$files" = "$(git rev-parse "$head^{tree}")" ] || tip=$(commit -p "$head") || fail changes
    elif git merge-base --is-ancestor "$head" "$sent"; then
        [ "$files" = "$(git rev-parse "$sent^{tree}")" ] || tip=$(commit -p "$sent") || fail changes
    else
        tip=$(commit -p "$sent" -p "$head") || fail changes
    fi
    [ "$tip" != "$sent" ] || tip=
}

collect_other_branches() {
    has_other_branches || return 0
    for one in $(list_branches); do
        is_requesters "$one" || git merge-base --is-ancestor "$one" "${tip:-$sent}" || set -- "$@" -p "$one"
    done
    [ $# -eq 0 ] || strays=$(git commit-tree "$sent^{tree}" -p "$sent" "$@" -m 'branches that the run left') || fail changes
}

commit() { git commit-tree "$files" "$@" -m 'what the run left uncommitted'; }

[ -z "$sent" ] || command -v git >/dev/null || fail no_git
[ ! -d "$repo/JOINED" ] || git --git-dir="$repo" cat-file -e "$sent" || cp -R "$repo/JOINED/." "$repo/objects" 2>/dev/null
[ -n "$sent" ] && ! is_unchanged || { printf 'hivemesh-result 1\n\n'; exit 0; }
scratch=$(mktemp -d "${TMPDIR:-/tmp}/gather.XXXXXXXX") && cd "$tree" || fail room
# This fails if the task's own limit is lower already.
ulimit -f "$blocks" 2>/dev/null
export GIT_WORK_TREE="$tree"
collect_changes
collect_other_branches

# Of an edited file below the threshold, only the change is packed. That takes about four times its size in memory.
pack() {
    [ -z "$tip$strays" ] ||
        printf '%s\n' $tip $strays "^$sent" | git -c core.bigFileThreshold=64m pack-objects --revs --thin --stdout --delta-base-offset -q >"$scratch/pack" 2>/dev/null
}

# If the result is too large, leave out uncommitted files by size, so that at least the commits come back.
set -- 100000000 1000000 0
until pack; do
    [ $# -gt 0 ] || fail size
    rm -f "$scratch/pack"
    leave_out "$1"
    shift
done
if [ -s "$logins" ] && [ -n "$tip$strays" ]; then
    git rev-list --objects $tip $strays "^$sent" -- >"$scratch/objects" || fail changes
    ! LC_ALL=C cut -d ' ' -f 1 "$scratch/objects" | holds_login || fail login
fi
[ ! -s "$scratch/left" ] || left="${left}left files\n"
[ -z "$left" ] || cat "$scratch/left" "$scratch/repositories" 2>/dev/null | head -c 4096 >"$repo/LEFT_OUT"
printf 'hivemesh-result 1\n'
[ -z "$tip" ] || printf 'tip %s\n' "$tip"
[ -z "$strays" ] || printf 'strays %s\n' "$strays"
[ -z "$tip" ] || mv -f "$scratch/index" "$repo/RESULT_INDEX" 2>/dev/null
printf "$left\n"
[ -z "$tip$strays" ] || cat "$scratch/pack"
"""  # noqa: E501


def ignored_in(status: bytes) -> set[str] | None:
    """Return the ignored files and folders that the file STATUS lists; None if there may be others.

    A task can write that file, and so hide its own output from the list that its user sees, but nothing more.
    """
    lines = os.fsdecode(status).split("\n")
    if lines[-2:] != ["!! .git", ""]:
        return None
    ignored = set()
    for line in lines[:-2]:
        if line.startswith("!! ") and "\\" not in line:
            ignored.add(line[3:].strip('"').rstrip("/"))
        elif not _PLAIN_CHANGE.fullmatch(line):
            return None
    return ignored


def collect_command(spec: TaskSpec, folder: str) -> tuple[bytes, ...]:
    """Return the command that collects the result of a run.

    Args:
        spec: Spec of the task; :func:`has_result` must be true for it.
        folder: The task's folder, absolute; the command worked in its ``repo`` and ``tree``.

    Returns:
        The arguments, to be run in ``tree`` with :data:`AUTHOR` in the environment.
    """
    blocks = RESULT_BYTES_MAX // _BLOCK_BYTES
    words = [
        "sh",
        "-c",
        _WITHOUT_FILTERS + SCRIPT if spec.terminal and spec.access.isolated else SCRIPT,
        "sh",
        f"{folder}/repo",
        f"{folder}/tree",
        spec.tree or "",
        str(blocks),
        f"{folder}/{LOGIN_FORMS}",
    ]
    return tuple(word.encode("utf-8", "surrogateescape") for word in words)
