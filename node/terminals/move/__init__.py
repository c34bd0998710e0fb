"""Moves a session with its conversation and tree to another machine.

The target first checks that it can take the session. The source then ends the agent, sends conversation and tree, and
marks its copy, which its hook blocks even while the node is down. ``state`` keeps two machines from writing one
conversation.

An arriving transcript is untrusted. Prompts, replies, calls, results and summaries are kept; modes, permissions, system
prompts, results of hooks and unknown rows are dropped. An existing transcript is only appended to.

Submodules and decrypted files are marked ``assume-unchanged`` at the target, so that no commit there takes them in. A
session that returns is merged into the folder that it left, without touching HEAD or the index. If that merge is
refused, nothing moves.
"""
