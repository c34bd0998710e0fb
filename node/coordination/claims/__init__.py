"""Claims: who may change which paths of a repository.

The way of a soft claim:

1. Before a call that writes in a work tree, the hook names the paths (``node.hooks.gate.claims``) and waits for the
   node, which loads the code at the first one (``handlers``).
2. The node judges and takes the claims in one step (``judge_write``, ``soft_claim_table``), stores them, and ends them
   with their process (``service``).
3. After a command it looks at the files that others hold (``changed_held_files``). Other machines read the claims in
   the session's record (``remote``).
"""
