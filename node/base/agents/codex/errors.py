"""The cause of a failed turn, as Codex states it in ``codex_error_info``.

The kinds are those of ``CodexErrorInfo`` in ``codex app-server generate-json-schema``.
"""

from __future__ import annotations

from node.base.agents.service_errors import Cause, cause_of
from node.base.agents.transcript import count, mapping

_KINDS: dict[Cause, tuple[str, ...]] = {
    "outage": ("server_overloaded", "internal_server_error", "rate_limit_exceeded", "flex_unavailable"),
    "login": ("unauthorized",),
    "refusal": ("cyber_policy", "bio_policy", "misalignment_policy_violation", "inference_hook_denied"),
    "other": ("context_window_exceeded", "session_budget_exceeded", "model_not_found", "too_many_denials"),
}


def stated_cause(message: str, info: object) -> Cause:
    """Classify an error. A stalled reply and a content filter both have the kind ``other``, so their words count."""
    for cause, kinds in _KINDS.items():
        if info in kinds:
            return cause
    for details in mapping(info).values():
        if "http_status_code" in mapping(details):
            return cause_of(message, count(details["http_status_code"]) or 0)
    return cause_of(message)
