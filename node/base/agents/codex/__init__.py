"""OpenAI's Codex."""

from node.base.agents.record import Agent


class _Codex(Agent):
    name = "codex"
    title = "Codex"
    program = "codex"
    install = "npm install -g @openai/codex"
    tested = ("0.171.0", "0.177.3")
    since = "0.1.0"
    marks = ("CODEX_SANDBOX", "CODEX_THREAD_ID")
    folder = ".codex"
    folder_variable = "CODEX_HOME"
    login_signs = ("auth.json", "installation_id", "sessions/*/*/*/rollout-*")
    instruction_files = ("AGENTS.md", "AGENTS.override.md")
    works_in_jobs = True
    project_paths = (".codex/",)


AGENT = _Codex()
