"""The cause of a failed request, as Claude Code states it in its transcript and its headless output."""

from __future__ import annotations

from node.base.agents.service_errors import Cause, cause_of


def stated_cause(text: str, *, error: object, api_error: object, status: object, stop_reason: object) -> Cause | None:
    """Read the typed fields of an error; None if they tell nothing, as in old versions."""
    if stop_reason == "refusal":
        return "refusal"
    if api_error == "request_forbidden":  # Also a web filter's page; its ``error`` is ``authentication_failed``.
        return "other"
    if error == "authentication_failed" and (status != 403 or api_error == "token_revoked"):
        return "login"
    # A network's login page is an unexpected response.
    if error == "server_error" or api_error in ("connection_failed", "stream_idle_timeout", "unexpected_response"):
        return "outage"
    if type(status) is int and 400 <= status < 600:
        return cause_of(text, status)
    return "other" if error in ("invalid_request", "billing_error", "max_output_tokens") else None
