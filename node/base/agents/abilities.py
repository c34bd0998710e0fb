"""What HiveMesh can do with an agent, derived from its parts; for ``doctor --agents`` and the manual."""

from __future__ import annotations

from node.base.agents.record import Agent

ABILITIES = {
    "sessions": "shows its sessions",
    "cost": "counts its use",
    "terminal": "starts its terminals",
    "delegate": "delegates to it",
    "jobs": "uses it in jobs",
    "move": "moves its sessions",
    "quota": "reads its quota",
    "gate": "checks its calls",
    "undo": "saves work for undo",
    "pause": "pauses its calls",
    "end_turn": "ends a paused turn",
    "claims": "claims its edits",
    "lessons": "gives it lessons",
    "dialog": "asks in its dialog",
    "answer": "answers its prompts",
    "tools": "gives it tools",
    "mail": "delivers mail",
    "wake": "wakes it when idle",
}
"""Description of each ability, by its key in JSON. Those from ``gate`` on need the plugin."""


def abilities_of(agent: Agent) -> dict[str, bool]:
    """Say for each of ABILITIES whether an agent has it; this loads all its parts."""
    hook, sessions = agent.hook, agent.sessions
    found = {
        "sessions": sessions or hook,
        "cost": sessions,
        "terminal": agent.terminal,
        "delegate": agent.task,
        "jobs": agent.works_in_jobs,
        "move": agent.terminal and agent.terminal.can_move,
        "quota": agent.extras and agent.extras.quota,
        **dict.fromkeys(("gate", "undo", "pause", "claims", "mail"), hook),
        "end_turn": agent.pause_ends_turn,
        "lessons": hook and hook.can("SessionStart", "teach"),
        "dialog": hook and hook.can("PreToolUse", "ask"),
        "answer": hook and hook.answers,
        "tools": agent.plugin and agent.plugin.servers_file,
        "wake": hook and ("Idle" in hook.events or (sessions and sessions.wakes)),
    }
    return {name: bool(found[name]) for name in ABILITIES}
