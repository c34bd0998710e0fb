"""Gives a task's commands the HTTP proxy of the machine that runs them."""

from __future__ import annotations

import os
from collections.abc import Mapping
from dataclasses import replace
from urllib.parse import unquote_to_bytes

from mesh.link.http_proxy import Proxy, proxy_variables_in
from node.tasks.executor.job import JobSpec
from node.tasks.launcher.bwrap import NETWORK_HOST
from node.tasks.state.context import TaskContext
from node.tasks.state.task import Task

_WITHOUT_LOGIN = b"hivemesh: a sandbox gets no password for the proxy; with network=on, HiveMesh adds it\n"


def machine_proxy(context: TaskContext, task: Task) -> dict[str, str]:
    """Return the node's proxy variables; none for a cluster, which has another network and a shared disk."""
    return {} if task.spec.cluster else proxy_variables_in(context.environment)


def upstream_variables(context: TaskContext, task: Task) -> dict[str, str]:
    """Return the variables for a sandbox's egress proxy, with the certificates of a proxy that opens TLS."""
    if not (variables := machine_proxy(context, task)):
        return {}
    return variables | {name: path for name, path in context.environment.items() if name.startswith("SSL_CERT_")}


def with_proxy_variables(context: TaskContext, task: Task, env: dict[str, str]) -> dict[str, str]:
    """Add the proxy to the environment of a task on the machine's own network, unless a login shell has named one."""
    variables, has_host_network = machine_proxy(context, task), _is_sandboxed_on_host(context, task)
    if not variables or proxy_variables_in(env) or not (has_host_network or context.sandbox == "none"):
        return env
    if has_host_network:
        variables = {name: url.replace(f"{Proxy(url).login}@", "", 1) for name, url in variables.items()}
    direct = variables.get("no_proxy") or variables.get("NO_PROXY", "")
    if direct != "*":  # The servers of a task's own tests are not behind the proxy.
        direct = f"{direct},localhost,127.0.0.1,::1".lstrip(",")
    # Some programs read only one of the two spellings.
    lower = {name.lower(): url for name, url in sorted(variables.items())} | {"no_proxy": direct}
    return env | lower | {name.upper(): url for name, url in lower.items()}


def with_hidden_login(context: TaskContext, task: Task, job: JobSpec) -> JobSpec:
    """Mask the proxy's login in the output of a task that has it, and tell one that lacks it.

    A sandbox's output is not masked, since that would confirm a guess.
    """
    if job.sandbox is None:
        return replace(job, masked=(*job.masked, *_logins(proxy_variables_in(job.env))))
    if _is_sandboxed_on_host(context, task) and _logins(machine_proxy(context, task)):
        return replace(job, notice=job.notice + _WITHOUT_LOGIN)
    return job


def _is_sandboxed_on_host(context: TaskContext, task: Task) -> bool:
    return context.sandbox != "none" and task.caps.network_of(context.settings.network) == NETWORK_HOST


def _logins(variables: Mapping[str, str]) -> set[bytes]:
    written = {os.fsencode(Proxy(url).login) for url in variables.values()} - {b""}
    return written | set(map(unquote_to_bytes, written))
