"""Plugin folders through which Claude Code and Codex find the hooks and slash commands.

The hooks in an agent's folder report to one node, and hold absolute paths. The node rewrites a plugin when one of these
moves, but never reinstalls hooks that the user has deleted or disabled. A removed plugin's empty folder stays while
Claude Code runs, which would otherwise block every call.

Claude Code's mod repeats a denial at ``tool.call``, where no other mod can lift it. It leaves a question or a pause to
Claude Code, unless a trial of ``tool.check`` shows that another mod would allow the call.

A plugin changes as seldom as possible, and holds no rule or setting, because Codex's trust covers every file in it.
"""
