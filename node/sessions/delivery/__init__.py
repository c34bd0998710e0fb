"""The ways by which a text reaches a running session, shared by ``say`` and mail. Start with ``service``.

``say`` and mail share one limit on how often they may keep an agent working. They have separate queues, because the
agent gets ``say`` as the user's instruction, but mail only as a quotation.

A text that can be neither typed nor submitted as a prompt arrives as follows:

- in a working session, when the agent would end its turn;
- in an idle Claude Code, opencode or pi, by a hook that waits in the background;
- in an idle Codex, through its server or its queue, or pasted into its terminal;
- in an idle Gemini CLI or Copilot CLI, at the end of its next turn.

Claude Code takes such a text as a notification, so it cannot answer a prompt. After about eight in a row, it holds
further ones back until somebody types. A text can arrive twice if the node is killed during its delivery.
"""
