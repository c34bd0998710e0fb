"""OpenAI's Codex."""

from node.base.agents.record import Agent


class _Codex(Agent):
    name = "codex"
    title = "Codex"
    program = "codex"
    install = "npm install -g @openai/codex"
    tested = ("0.171.0", "0.183.0")
    marks = ("CODEX_SANDBOX", "CODEX_THREAD_ID")
    folder = ".codex"
    folder_variable = "CODEX_HOME"
    login_signs = ("auth.json", "installation_id", "sessions/*/*/*/rollout-*")
    session_variable = "CODEX_THREAD_ID"
    variable_prefixes = ("CODEX_", "OPENAI_")
    secret_files = ("auth.json",)
    folder_settings = ("config.toml", "hooks.json", "plugins", "rules")
    settings_paths = (*(f".codex/{name}" for name in folder_settings), "/etc/codex")
    settings_commands = (
        "codex plugin|plugins disable|uninstall|remove|install|add",
        "codex mcp add*",
        "codex features disable",
    )
    hookless_commands = ("codex --disable=hooks|--disable=plugins", "codex ** features.hooks=false")
    hooks_question = r"Continue\s+without\s+trusting\s+\(hooks|(?m:^Hooks need review$)"
    # "Review hooks" sends the first prompt at once, without them.
    hooks_menus = rf"{hooks_question}|Lifecycle\s+hooks\s+from|(?m:^[A-Z]\w+ hooks$)"
    hooks_choice = "Trust all and continue"
    prompt_command = "[!/]"
    prompt_mention = ""
    instruction_files = ("AGENTS.md", "AGENTS.override.md")
    works_in_jobs = True
    project_paths = (".codex/",)


AGENT = _Codex()
