"""Protected paths: files that steer agents or run outside of a sandbox later. Only an exact entry of ``owns`` opens
one.
"""

from __future__ import annotations

from collections.abc import Iterable

from node.base.agents.registry import all_agents
from node.jobs.plan.patterns import is_exact, matches

_OF_AGENTS = dict.fromkeys(name for one in all_agents() for name in (*one.project_paths, *one.instruction_files))
PROTECTED = (
    *(f"**/{name}**" if name.endswith("/") else f"**/{name}" for name in _OF_AGENTS),
    "**/.mcp.json",
    "**/.agents/**",
    ".github/workflows/**",
    ".github/actions/**",
    ".gitlab-ci.yml",
    ".circleci/**",
    ".buildkite/**",
    "Jenkinsfile",
    "azure-pipelines.yml",
    ".githooks/**",
    ".husky/**",
    ".pre-commit-config.yaml",
    "**/.cargo/**",
    "**/rust-toolchain",
    "**/rust-toolchain.toml",
    ".gitea/workflows/**",
    ".forgejo/workflows/**",
    ".hivemesh/**",
)


def is_protected(path: str, more: Iterable[str] = ()) -> bool:
    """Return whether a path is protected, in upper or lower case, since a Mac takes both for one file.

    Args:
        path: Relative to the top of the repository.
        more: The profile's additions.
    """
    folded = path.casefold()
    # A link named `.github` would replace the folder of the workflows.
    return folded == ".github" or any(matches(pattern.casefold(), folded) for pattern in (*PROTECTED, *more))


def protected_in(owns: Iterable[str] | None) -> list[str]:
    """List the protected paths that an ``owns`` opens."""
    return [entry for entry in owns or () if is_exact(entry) and is_protected(entry)]
