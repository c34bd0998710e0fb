"""Merges two answers of one clone, for a migration or a restore. Every refusal wins. No I/O."""

from __future__ import annotations

from copy import deepcopy

from node.tasks.requester.files.clone_answer import BUILD_NO, CloneAnswer, asked_id


def merge_refusals(answer: CloneAnswer, other: CloneAnswer) -> CloneAnswer:
    """Add the refusals of another answer. An approval that only the other has may be revoked, so it is dropped."""
    merged = deepcopy(answer)
    for option in ("install", "as_me", "auto", "agents_paths"):
        if getattr(other, option) is False:
            setattr(merged, option, False)
    if other.install is False:
        merged.keep_dirty = False
    if other.ports == []:
        merged.ports = []
    for machines, others in ((merged.folder, other.folder), (merged.agents_folder, other.agents_folder)):
        if others.is_closed:
            machines.agreed = [node for node in machines.agreed if node in others.agreed]
            machines.is_closed = True
    merged.declined += [path for path in other.declined if path not in answer.declined]
    merged.kept += [path for path in other.kept if path not in answer.kept]
    merged.builds |= {pattern: letter for pattern, letter in other.builds.items() if letter == BUILD_NO}
    merged.builds_with_values |= {mark: False for mark, is_yes in other.builds_with_values.items() if not is_yes}
    merged.despite_denial |= {path: False for path, is_yes in other.despite_denial.items() if not is_yes}
    if refused := set(other.asked).difference(map(asked_id, other.paths)):
        # Such a no is stored as a hash, and may lie in any folder. So a yes that the other lacks is asked again.
        merged.paths = [path for path in answer.paths if path in other.paths]
        merged.private = {name: is_wide for name, is_wide in answer.private.items() if name in other.private}
        reopened = {asked_id(path) for path in answer.paths if path not in other.paths}
        merged.asked = sorted(set(answer.asked).difference(reopened) | refused)
    return merged
