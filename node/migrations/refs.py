"""Moves the refs that releases up to 0.9.0 kept in a clone into its ref store."""

from __future__ import annotations

import os

import trio

from mesh.base.errors import OurFault
from node.base.home.paths import Home
from node.base.system.build import IS_TRIAL
from node.tasks.state.ref_store import RefStore, as_lines, change_refs, read_refs
from node.tasks.state.result import REFS


async def take_over_refs(store: RefStore, home: Home | None = None) -> bool:
    """Move a clone's refs into its store; returns False if they must be used where they are.

    Args:
        store: The clone's store.
        home: A home that may be one of several, and so takes only its own refs.
    """
    async with store.context.stores.locks[store.clone]:
        refs = await read_refs(store.context.own_git, store.clone, REFS)
        if refs and IS_TRIAL:  # The old version must find them if the update is taken back.
            return False
        if refs and home is not None:
            from node.machines.uninstall.inventory import select_own_refs  # slow to import

            refs = await trio.to_thread.run_sync(select_own_refs, home, refs)
        if refs:
            await _move(store, refs)
    return True


async def _move(store: RefStore, refs: dict[str, str]) -> None:
    """Move refs from the clone into the store. They are deleted only when the store has all that they reach."""
    git, stored = store.context.own_git, await store.read(REFS)
    moved = {ref: commit for ref, commit in refs.items() if stored.get(ref, commit) == commit}
    # A name that is taken, and the entries of a reflog, get refs of their own.
    logged = await git.run(["rev-list", "--walk-reflogs", "--stdin"], git_dir=store.clone, feed=as_lines(refs))
    others = {*refs.values(), *logged.decode().split()}.difference(moved.values())
    moved |= {f"{REFS}earlier/{commit}": commit for commit in others}
    await store.change(f"update {ref} {commit}" for ref, commit in moved.items())
    # A partial clone lacks objects itself.
    check, feed = ["rev-list", "--objects", "--quiet", "--missing=print", "--stdin"], as_lines(moved.values())
    there = await store.context.isolated_git.run(check, git_dir=store.git_dir, feed=feed)
    if there and set(there.split()) - set((await git.run(check, git_dir=store.clone, feed=feed)).split()):
        raise OurFault(f"the copy of the refs of {store.clone} in {store.git_dir} is incomplete, so they stay")
    await trio.to_thread.run_sync(os.sync)
    await change_refs(git, store.clone, (f"delete {ref} {commit}" for ref, commit in refs.items()))
