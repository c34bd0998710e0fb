"""Claims: who may change which paths of a repository.

A soft claim protects files in one work tree, and an exclusive claim in all clones, which are known by their first
commit. An automatic claim ends some minutes after the last write, or with its process. Tasks and sandboxed terminals
work on copies, and take no claims.

A command counts as an edit if its line shows which file it writes. Other changes are found afterwards by their times,
and are not undone, since a person's editor may have made them. Claims fail open while the node is down; only an expired
exclusive claim still stops its former holder.

The way of a soft claim:

1. Before a call that writes in a work tree, the hook names the paths (``node.hooks.gate.claims``) and waits for the
   node, which loads the code at the first one (``handlers``).
2. The node judges and takes the claims in one step (``judge_write``, ``soft_claim_table``), stores them, and ends them
   with their process (``service``).
3. After a command it looks at the files that others hold (``changed_held_files``). Other machines read the claims in
   the session's record (``remote``).
"""
