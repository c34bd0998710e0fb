"""One look at a stack: brings each layer's branch and pull request to what they are to be, the lowest first.

Each act is decided from what the remote and the forge show now, so one that a crash kept from being recorded is found
done.
"""

from __future__ import annotations

import shlex
from datetime import datetime

from mesh.base.errors import Refused, explained
from mesh.base.printable import one_line
from node.base.git.command import GitFailed
from node.jobs.branch.base import HEADS, named
from node.jobs.branch.branch import CUT_OFF
from node.jobs.delivery import fixes, texts
from node.jobs.delivery.forge import GITEA_DRAFT, STOPPED, Check, verdict_of
from node.jobs.delivery.poll_context import Look
from node.jobs.delivery.questions import Question
from node.jobs.delivery.replies import Pull
from node.jobs.lead.cautions import CAUTIONS_MAX, cautions_of, lines_of
from node.jobs.state.stack import Layer

DIFF_BYTES_MAX = 80_000
"""Size of the diff in an inbox item; of a larger one, the item says so first and names the command that prints it."""
MESSAGES_CHARS_MAX = 16_000
"""The same for its commit messages."""
CAUTIONS_CHARS_MAX = 8_000
"""The same for its cautions."""
_CONFLICT = "it conflicts with"


async def advance(look: Look) -> None:
    """Do all that can be done now; raises a ``MeshError`` at the first thing that fails."""
    below: Layer | None = None
    is_sound_below = True
    for layer in look.stack.layers:
        pull = await _read(look, layer)
        await fixes.collect(look, layer)
        if layer.state == "closed" and not await _may_pass(look, layer):
            return
        if layer.state in ("merged", "passed"):
            continue
        base = below.branch if below else look.stack.site.branch
        await _retarget(look, layer, base, pull)
        if layer.note.startswith(_CONFLICT):  # It is found again if it still holds.
            layer.note = ""
        if layer.fix is None:
            await _update_branch(look, layer, below, pull)
        if not layer.pushed:
            return
        if not layer.number:
            body = texts.body_of(look.run.job, layer, below)
            opened = await look.forge.open(layer.branch, base, layer.title, body, is_draft=look.settings.draft)
            layer.number, layer.state, layer.onto = opened.number, "open", base
            await look.save()
        if pull is not None:
            await _check_mergeable(look, layer, base, pull)
        checks = await look.forge.checks(layer.pushed)
        # A failure that is new may have come to the layer below since that was read.
        is_own, layer.ci = is_sound_below and (below is None or layer.ci == "red"), verdict_of(checks)
        if layer.fix is None and layer.head == layer.pushed:
            await fixes.start(look, layer, checks if is_own else [])
        is_waiting = layer.ci == "pending" or (layer.ci == "stopped" and not await _may_ignore(look, layer, checks))
        # A failure below is also one here, and its fix arrives by a merge.
        is_sound_below &= (
            layer.fix is None
            and layer.head == layer.pushed
            and not is_waiting
            and (layer.ci != "red" or layer.pushed in layer.marks)
        )
        below = layer


async def _read(look: Look, layer: Layer) -> Pull | None:
    lower = {one.branch: one for one in look.stack.layers}
    is_void = layer.onto in lower and lower[layer.onto].state == "passed"
    if not layer.number or layer.state == "passed" or (layer.state == "merged" and not is_void):
        return None
    pull = await look.forge.pull(layer.number)
    if pull.merged_at and (into := lower.get(pull.base.ref)) and await _had_ended(look, into, pull.merged_at):
        remote = await look.branches.fetch(layer.branch)
        layer.note = (
            f"#{layer.number} was merged into {into.branch}, from where it does not reach {look.stack.site.branch}, "
            "so the stage has a new pull request"
        )
        layer.state, layer.number, layer.head, layer.pushed = "new", 0, remote or layer.pushed, remote
        return None
    layer.state = "merged" if pull.merged_at else "open" if pull.state == "open" else "closed"
    if layer.state == "merged":
        layer.onto, layer.note = (
            pull.base.ref,
            "it was merged without its last fix" if layer.fix or layer.head != layer.pushed else "",
        )
    return pull


async def _had_ended(look: Look, layer: Layer, at: datetime) -> bool:
    """Tell whether what came to a layer's branch at some time goes no further."""
    if layer.state == "passed" or not layer.number:
        return layer.state == "passed"
    merged_at = (await look.forge.pull(layer.number)).merged_at
    return merged_at is not None and merged_at <= at


async def _retarget(look: Look, layer: Layer, base: str, pull: Pull | None) -> None:
    """Base a layer anew once the one below is gone; the changes of one that was closed become its own."""
    for lower in reversed(look.stack.layers):
        if lower.state == "passed" and lower.branch == layer.follows:
            layer.under, layer.follows = lower.under, lower.follows
    if pull is not None and layer.onto != base:
        if pull.base.ref != base:
            await look.forge.retarget(layer.number, base)
        layer.onto = base


async def _may_pass(look: Look, layer: Layer) -> bool:
    text = (
        f"{look.link(layer)}\n\nThe stages above it wait. Reopen it to continue. "
        "`continue` puts its changes into the next pull request; `stop` ends the watching."
    )
    await look.questions.ask(
        layer,
        Question(
            "closed", "problem", f"pull request #{layer.number} was closed without a merge", text, ("continue", "stop")
        ),
    )
    answer = layer.answers.pop("closed", "")
    if answer == "continue":
        layer.state = "passed"
    elif answer == "stop":
        look.stack.is_watched = False
    return answer == "continue"


async def _may_ignore(look: Look, layer: Layer, checks: list[Check]) -> bool:
    """Tell whether a person lets the stages above go on without the checks that have stopped, and ask them."""
    stopped = [one for one in checks if one.state in STOPPED]
    text = (
        f"{look.link(layer)}\n\n{named([f'{one_line(one.name, 100)} ({one.state})' for one in stopped])}\n\n"
        "Run these checks again or approve them on the forge, and this item closes. Until then no stage above gets a "
        "fix for its CI. `continue` skips these checks; `wait` leaves this to you."
    )
    name = f"stopped {layer.pushed} {max(one.run for one in stopped)}"
    what = f"pull request #{layer.number}: its CI has stopped without a result"
    await look.questions.ask(layer, Question(name, "problem", what, text, ("continue", "wait")))
    return layer.answers.get(name) == "continue"


async def _update_branch(look: Look, layer: Layer, below: Layer | None, pull: Pull | None) -> None:
    """Take in what others pushed and what changed below, and push the result if it may be."""
    if layer.answers.get(f"push {layer.head}") == "skip" and layer.pushed and layer.head != layer.pushed:
        layer.head, layer.note = layer.pushed, "its last change was not pushed, as you said"
    if not layer.pushed and (signed := await look.branches.signer.newest(layer.under)) != layer.under:
        # A merge would bring the unsigned commits of the stage below along.
        layer.head = await look.branches.signer.rewrite(layer.head, [layer.under], signs=False)
        layer.under = signed
    is_agreed = layer.head == layer.cleared or layer.answers.get(f"push {layer.head}") == "push"
    if (pull is not None and pull.head.sha != layer.pushed) or (layer.head != layer.pushed and is_agreed):
        await _take_remote(look, layer)
    if layer.head == layer.pushed or not layer.pushed:
        await _follow(look, layer, below)
    if layer.head != layer.pushed and await _may_push(look, layer, below):
        await look.save()
        if await look.branches.must_run_hook():
            await _ask_own_push(look, layer)
            return
        await look.branches.push(layer.head, layer.branch)
        layer.pushed, layer.ci = layer.head, ""
        await look.save()
        if below is not None and layer.under != below.pushed:
            await _update_branch(look, layer, below, pull)
    if layer.head == layer.pushed and layer.results and (last := layer.results[-1]).commit and not last.is_pushed:
        last.is_pushed = await look.branches.contains(layer.pushed, await look.branches.signer.newest(last.commit))


async def _take_remote(look: Look, layer: Layer) -> None:
    remote = await look.branches.fetch(layer.branch)
    if remote == layer.pushed:
        return
    if not remote:
        raise Refused(
            f"the branch {layer.branch} was deleted on {look.stack.site.remote}",
            reason="deleted",
            hint="restore it, or close its pull request",
        )
    if layer.head != layer.pushed:  # The person may have pushed it, so the checks that were seen are old.
        layer.ci = ""
    if layer.head == layer.pushed or await look.branches.contains(remote, layer.head):
        layer.head = remote
    elif not layer.pushed:
        raise Refused(
            f"{look.stack.site.remote} has another branch named {layer.branch}",
            reason="taken",
            hint="delete or rename it there",
        )
    else:
        # Commits that somebody removed must not come back with the fix that stands on them.
        is_ahead = await look.branches.contains(remote, layer.pushed)
        merged = (
            await look.branches.merge(layer.head, remote, layer.pushed, f"Merge {layer.branch}") if is_ahead else ""
        )
        layer.head, layer.note = (
            merged or remote,
            "" if merged else "its last change was dropped, since it does not fit what somebody else pushed",
        )
    layer.pushed = remote
    layer.others = (await look.branches.others(remote, look.run.job.line, layer.under))[:CAUTIONS_MAX]


async def _follow(look: Look, layer: Layer, below: Layer | None) -> None:
    """Merge the branch below into a layer: whenever that is a layer that has moved, and once after that was merged by
    squash or rebase.
    """
    name = below.branch if below else look.stack.site.branch
    if below is None and layer.follows == name:
        return
    target = below.pushed if below else await look.branches.fetch(name)
    if not target:
        raise Refused(f"{look.stack.site.remote} no longer has the branch {name}", reason="deleted")
    if below is None and await look.branches.contains(target, layer.under):
        target = layer.under
    if not await look.branches.contains(layer.head, target):
        since = await look.branches.fork_point(layer.head, layer.under)
        merged = await look.branches.merge(layer.head, target, since, f"Merge {name} into {layer.branch}")
        if not merged:
            await _tell_conflict(look, layer, name, await look.branches.conflicts(layer.head, target, since))
            return
        layer.cleared, layer.head = merged if layer.head == layer.pushed else "", merged
    layer.under, layer.follows = target, name


async def _check_mergeable(look: Look, layer: Layer, base: str, pull: Pull) -> None:
    """Tell of a conflict with the base. The forge's word is checked, since it may be old or mean a draft."""
    if layer.note.startswith(_CONFLICT):  # Merging the stage below has shown it already.
        return
    if pull.mergeable is False and (target := await look.branches.fetch(base)):
        since = await look.branches.fork_point(layer.pushed, target)
        if paths := await look.branches.conflicts(layer.pushed, target, since):
            await _tell_conflict(look, layer, base, paths)


async def _tell_conflict(look: Look, layer: Layer, base: str, paths: list[str]) -> None:
    layer.note = f"{_CONFLICT} {base}; merge that into {layer.branch} yourself, and push"
    if layer.number:
        remote, theirs = shlex.quote(look.stack.site.remote), shlex.quote(f"{look.stack.site.remote}/{base}")
        text = (
            f"{look.link(layer)}\n\nIn conflict: {named(paths)}\n\nTo resolve it, in {look.job_branch.base.top}:\n"
            f"  git fetch {remote}\n  git switch {layer.branch}\n  git merge {theirs}\nThen commit and push."
        )
        what = f"pull request #{layer.number} conflicts with {base}"
        await look.questions.ask_stuck(layer, f"conflict {layer.pushed}", what, text)


async def _ask_own_push(look: Look, layer: Layer) -> None:
    """Name the command that pushes with the repository's hook; a later look finds the commit on the remote."""
    site = look.stack.site
    command = ["git", "-C", look.job_branch.base.top, "push", site.remote, f"{layer.head}:{HEADS}{layer.branch}"]
    text = (
        "This repository has a pre-push hook, which a job cannot run. "
        f"Type in a terminal on {look.jobs.ports.context.directory.me.name}:\n  {shlex.join(command)}"
    )
    what = f"stage {look.stack.layers.index(layer) + 1} waits for your own git push"
    await look.questions.ask_stuck(layer, f"hook {layer.head}", what, text)


async def _may_push(look: Look, layer: Layer, below: Layer | None) -> bool:
    """Tell whether a person has agreed to the push of this very commit, and ask if they have not answered. If their git
    signs commits, a yes gives the layer a signed head.
    """
    name, sign_name = f"push {layer.head}", f"sign {layer.head}"
    signs = layer.signed != layer.head and await look.branches.signer.is_wanted()
    if signs and layer.answers.get(name) == "push" and layer.answers.get(sign_name) != "push":
        del layer.answers[name]  # That yes did not cover the person's key.
    if layer.head == layer.cleared and not signs:
        return True
    if name not in layer.answers:
        layer.unsigned = ""
        await _ask_push(look, layer, below, name, sign_name if signs else "")
        return False
    return layer.answers[name] == "push" and (not signs or await _sign(look, layer))


async def _sign(look: Look, layer: Layer) -> bool:
    name, signer = f"unsigned {layer.head}", look.branches.signer
    if layer.answers.get(name) == "unsigned":
        layer.signed, layer.unsigned = layer.head, ""
        return True
    if layer.answers.get(name) == "retry":
        del layer.answers[name]
        layer.unsigned = ""
    if not layer.unsigned:  # A try at each look could open a window for the passphrase every minute.
        published = [layer.under, *(one.pushed for one in look.stack.layers if one.pushed)]
        try:
            layer.head = layer.signed = layer.cleared = await signer.rewrite(layer.head, published, signs=True)
        except Refused as refused:
            layer.unsigned = explained(refused)
        except GitFailed as failed:
            layer.unsigned = (
                f"{one_line(failed.text, 400)}\n\nIf your key needs its passphrase, do not write that here. "
                f"Type in a terminal on {look.jobs.ports.context.directory.me.name}:\n"
                f"  {await signer.with_key(f'hivemesh job pr open {look.run.id[:12]}')}"
            )
        else:
            return True
    text = f"{layer.unsigned}\n\n`retry` tries again; `unsigned` pushes without signatures; `leave` leaves this to you."
    what = f"the commits of stage {look.stack.layers.index(layer) + 1} cannot be signed"
    await look.questions.ask(layer, Question(name, "problem", what, text, ("retry", "unsigned", "leave")))
    return False


def _cautions(look: Look, layer: Layer) -> str:
    job = look.run.job
    found = [one for one in cautions_of(job, look.stack, layer.landings) if one.kind != "unpushed"]
    if layer.results and not layer.results[-1].is_pushed:
        found += layer.results[-1].cautions
    text = "\n".join(lines_of(job, found))
    if len(text) > CAUTIONS_CHARS_MAX:
        return f"THE CAUTIONS BELOW ARE NOT WHOLE: hivemesh job show {job.id[:12]}\n{text[:CAUTIONS_CHARS_MAX]}"
    return text


async def _ask_push(look: Look, layer: Layer, below: Layer | None, name: str, sign_name: str) -> None:
    site, old = look.stack.site, layer.pushed or layer.under
    changes = await look.job_branch.changes(old, layer.head)
    files, binary = (
        [str(one["path"]) for one in changes],
        [str(one["path"]) for one in changes if one["insertions"] is None],
    )
    await look.branches.check_storable(files)
    await look.branches.check_no_secrets(old, layer.head)
    diff = await look.job_branch.diff_text(old, layer.head, DIFF_BYTES_MAX)
    if layer.pushed and layer.head == layer.cleared:
        what, about = f"sign a merge and push it to pull request #{layer.number}", look.link(layer)
    elif layer.pushed:
        what, about = (
            f"push a fix to pull request #{layer.number}",
            f"{look.link(layer)}\nThe agent that wrote this has read text from outside: CI logs or comments.",
        )
    else:
        what = f"push stage {look.stack.layers.index(layer) + 1} and open its pull request"
        title = GITEA_DRAFT + layer.title if look.settings.draft and site.kind == "gitea" else layer.title
        about = (
            f"Into {below.branch if below else site.branch}{', as a draft' * look.settings.draft}: {title}\n\n"
            f"{texts.body_of(look.run.job, layer, below)}"
        )
    is_cut = diff.rstrip("\n").rpartition("\n")[2].startswith(CUT_OFF)
    messages, rewritten, span = (
        await look.branches.messages(old, layer.head),
        await look.branches.rewritten(old, layer.head),
        f"{old[:12]}..{layer.head[:12]}",
    )
    parts = (
        f"A push runs this code with the secrets of your CI. It goes to {layer.branch} of {site.address}",
        f"THE DIFF BELOW IS NOT WHOLE. Read all {len(files)} files first: git diff {old[:12]} {layer.head[:12]}"
        if is_cut
        else "",
        f"NOT SHOWN, since git takes them for binary: {named(binary)}. A script can be such a file: "
        f"git diff --text {span}"
        if binary
        else "",
        f"Several commits change {named(rewritten)}. What a later one takes back is published too: git log -p {span}"
        if rewritten
        else "",
        f"THE COMMIT MESSAGES BELOW ARE NOT WHOLE: git log {span}" if len(messages) > MESSAGES_CHARS_MAX else "",
        "Your git signs commits, so a yes signs these with your key." if sign_name else "",
        _cautions(look, layer),
        about,
        f"Commits:\n{messages[:MESSAGES_CHARS_MAX]}",
        diff,
    )
    await look.questions.ask(
        layer, Question(name, "gate", what, "\n\n".join(filter(None, parts)), ("push", "skip"), sign_name)
    )
