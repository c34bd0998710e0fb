"""Recipes that run each further agent against the scripted model of ``models.py``, without an account.

To test one more agent, pin it in ``.ci/run`` and add a recipe. In variables and files, ``@URL@`` stands for the model's
address and ``@KEY@`` for a made-up key.
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace


@dataclass(frozen=True)
class Recipe:
    """One agent, as after its first start.

    Attributes:
        program: Name of its program.
        headless: Arguments with which it takes a prompt from standard input, with its own approvals off.
        ready: Pattern on its screen once it takes prompts.
        environ: Its variables.
        files: JSON documents by their paths in the home.
        prefix: Folder below HIVEMESH_AGENTS in which npm installed it; other tests do not have it on PATH.
        needs_new_node: It runs in the Node.js that ``.ci/run`` puts below HIVEMESH_AGENTS, if that is there.
    """

    program: str
    headless: tuple[str, ...]
    ready: str
    environ: Mapping[str, str] = field(default_factory=dict)
    files: Mapping[str, object] = field(default_factory=dict)
    prefix: str = "further"
    needs_new_node: bool = False


_OPENCODE = Recipe(
    "opencode",
    ("run",),
    "Ask anything",
    {"OPENCODE_DISABLE_MODELS_FETCH": "1", "OPENCODE_DISABLE_AUTOUPDATE": "1", "npm_config_offline": "true"},
    {
        ".config/opencode/opencode.json": {
            "model": "stub/m",
            "provider": {
                "stub": {
                    "npm": "@ai-sdk/openai-compatible",
                    "options": {"baseURL": "@URL@/v1", "apiKey": "@KEY@"},
                    "models": {"m": {}},
                }
            },
        }
    },
)
RECIPES = {
    "opencode": _OPENCODE,
    "opencode1": replace(_OPENCODE, prefix="opencode1"),
    "copilot": Recipe(
        "copilot",
        ("--allow-all",),
        "/ commands",
        {
            "COPILOT_OFFLINE": "true",
            "COPILOT_PROVIDER_BASE_URL": "@URL@/v1",
            "COPILOT_PROVIDER_API_KEY": "@KEY@",
            "COPILOT_MODEL": "stub-model",
            "COPILOT_AUTO_UPDATE": "false",
        },
    ),
    "pi": Recipe(
        "pi",
        (),  # It has no approvals, and needs no option to read a pipe.
        "/ commands",
        {"PI_OFFLINE": "1"},
        {
            ".pi/agent/settings.json": {"defaultProvider": "stub", "defaultModel": "m"},
            ".pi/agent/models.json": {
                "providers": {
                    "stub": {
                        "baseUrl": "@URL@/v1",
                        "api": "openai-completions",
                        "apiKey": "@KEY@",
                        "models": [{"id": "m", "cost": {"input": 3, "output": 15, "cacheRead": 1, "cacheWrite": 4}}],
                    }
                }
            },
        },
        needs_new_node=True,
    ),
    "gemini": Recipe(
        "gemini",
        ("--yolo", "--skip-trust"),
        "Type your message",
        {"GEMINI_API_KEY": "@KEY@", "GOOGLE_GEMINI_BASE_URL": "@URL@", "GEMINI_CLI_NO_RELAUNCH": "true"},
        {
            ".gemini/settings.json": {
                "security": {"auth": {"selectedType": "gemini-api-key"}},
                "model": {"name": "gemini-2.5-pro"},
                "privacy": {"usageStatisticsEnabled": False},
                "general": {"enableAutoUpdate": False, "enableAutoUpdateNotification": False},
            }
        },
    ),
}
