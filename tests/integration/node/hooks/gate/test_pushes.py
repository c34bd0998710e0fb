"""Routine on a side branch does not ask (``node.hooks.gate.pushes``)."""

from node.cli.commands.rule.command import TEMPLATE

LEASE = "git push --force-with-lease"


def test_a_lease_asks_only_for_a_shared_or_unknown_branch(gate):
    gate.commit()
    gate.git("worktree", "add", "-q", "../fix")
    gate.git("tag", "v1")
    gate.git("symbolic-ref", "refs/remotes/origin/HEAD", "refs/remotes/origin/stable")
    side = [f"{LEASE} origin fix", f"{LEASE} origin HEAD:refs/heads/fix", f"git switch fix && {LEASE}"]
    side += [f"cd ../fix && git rebase main && {LEASE}", f"git -C ../fix {LEASE[4:]} -u origin HEAD"]
    current = f'{LEASE} origin "$(git branch --show-current)"'
    assert not gate.other_than("none", [*side, f"cd ../fix; {current}"])
    assert not gate.other_than("ask", [current, f'cd ../fix; {current} "$B"'])
    shared = [f"{LEASE} {rest}" for rest in ("", "origin fix:main", "origin fix main", "origin stable", "origin v1")]
    shared += [f"{LEASE} origin {rest}" for rest in ('"$B"', "+fix", "fix -f", "'refs/heads/*'", "--all")]
    shared += [f"cd ../fix; {first}; {LEASE}" for first in ("git checkout main", "git switch -", "git rebase a main")]
    assert not gate.other_than("ask", shared)
    gate.git("config", "branch.fix.merge", "refs/heads/main")
    assert gate.verdict(f"cd ../fix; {LEASE}") == "ask"


def test_a_lease_after_an_unfinished_rebase_is_for_its_branch(gate):
    gate.commit()
    gate.git("checkout", "-q", "--detach")
    assert gate.verdict(LEASE) == "ask"
    gate.write("refs/heads/fix\n", ".git/rebase-merge/head-name")
    assert gate.verdict(f"git rebase --continue && {LEASE}") == "none"


def test_only_a_merged_branch_is_deleted_without_a_question(gate):
    gate.commit()
    for name in ("merged", "squashed", "open"):
        gate.git("checkout", "-q", "-b", name, "main")
        gate.write(name, f"{name}.txt")
        gate.commit()
        gate.git("update-ref", f"refs/remotes/origin/{name}", name)
    gate.git("checkout", "-q", "main")
    gate.git("merge", "-q", "merged")
    gate.git("merge", "-q", "--squash", "squashed")
    gate.commit()
    gate.git("update-ref", "refs/remotes/origin/main", "main")
    assert not gate.other_than("none", ["git push origin --delete merged squashed", "git push origin :merged"])
    assert not gate.other_than(
        "ask", [f"git push -d origin {names}" for names in ("open", "merged open", "unfetched", "main", '"$B"')]
    )


def test_the_template_denies_force_on_the_default_branch_only(gate):
    gate.write(TEMPLATE.format(branch="main"))
    gate.commit()
    gate.git("worktree", "add", "-q", "../fix")
    assert not gate.other_than("deny", [LEASE, "git push -f origin HEAD", "cd ../fix; git push origin +fix:main"])
    assert not gate.other_than("none", [f"{LEASE} origin fix", f"cd ../fix && {LEASE}", "git push"])
    assert gate.verdict("git push -f origin fix") == "ask"


def test_a_line_with_a_full_ref_matches_only_a_push_that_spells_it(gate):
    gate.set('deny command="git push refs/heads/main"')
    assert gate.verdict("git push origin refs/heads/main") == "deny"
    assert not gate.other_than("none", ["git push", "git push origin main", "git push origin HEAD"])


def test_a_person_s_lines_still_match_routine(gate):
    gate.set('deny command="git push --force*"', 'ask command="git --no-verify"', 'deny command="git push * main"')
    assert [gate.verdict(line) for line in (f"{LEASE} origin fix", "git commit -nm x", "git push")] == [
        "deny",
        "ask",
        "none",
    ]
