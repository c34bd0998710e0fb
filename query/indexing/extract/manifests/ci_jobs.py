"""Job names of CI files. Steps, scripts, variables and comments are never quoted."""

from __future__ import annotations

import re

from query.indexing.extract.manifests.facts import FACT_DEPTH_MAX, fact
from query.indexing.extract.manifests.members import Member, members_of
from query.indexing.extract.sections import view_of
from query.search.spans import FILE_SPANS_MAX, Span

_GITLAB_KEYWORDS = (
    "default|include|stages|types|variables|workflow|spec|image|services|cache|before_script|after_script"
)
_SERVICES = {
    "github": ("GitHub Actions", "jobs/[^/]+", "jobs/[^/]+/name"),
    "forgejo": ("Forgejo or Gitea Actions", "jobs/[^/]+", "jobs/[^/]+/name"),
    "gitlab": ("GitLab", rf"(?!(?:{_GITLAB_KEYWORDS})\Z)[^/.][^/]*", "(?!)"),
    "circleci": ("CircleCI", "(?:workflows/[^/]+/)?jobs/[^/]+", "workflows/[^/]+/jobs"),
    "azure": ("Azure Pipelines", "(?!)", "(?:stages/)?jobs/(?:job|deployment)"),
    "travis": ("Travis", "(?!)", "(?:jobs|matrix)/include/name"),
}
"""Name of each service, and patterns for the keys that are a job's name and for those whose value is one."""
_EXPRESSION = re.compile(r" ?\(\$\{\{[^{}]*+\}\}\)| ?\$\{\{[^{}]*+\}\}")
_BLANK = re.compile(rb"\s{1,200}+")


def extract_untrusted(format_name: str, data: bytes) -> list[Span]:
    """Extract the names of the jobs of a CI file.

    Args:
        format_name: ``github``, ``forgejo``, ``gitlab``, ``circleci``, ``azure`` or ``travis``.
        data: Content of the file, at most 1 MiB, UTF-8.

    Returns:
        Spans of kind ``fact`` in the file's order.

    Raises:
        Malformed: The file has a syntax error.
    """
    view = view_of(data)
    members = members_of("yaml", view)
    service, as_key, as_value = _SERVICES[format_name]
    jobs: dict[str, Member] = {}
    for member in (member for member in members if len(member.path) <= FACT_DEPTH_MAX):
        keys = "/".join(key.replace("/", " ") for key in member.path)
        if (
            member.start == member.end
            or "<<" in member.path
            or not re.fullmatch(as_key if member.value is None else as_value, keys)
        ):
            continue
        name = member.path[-1] if member.value is None else _display_name(member.value)
        job = jobs.get(member.path[-2]) if member.value and len(member.path) > 1 else None
        if job and _BLANK.fullmatch(view, job.end, member.start):
            key = member.path[-2]
            del jobs[key]
            heading = key if name.lower() in ("", key) else f"{key}: {name}"
            jobs.setdefault(heading, Member(job.path, job.start, member.end, name))
        elif name:
            jobs.setdefault(name, member)
        if len(jobs) > FILE_SPANS_MAX:
            break
    trail = (f"CI jobs (continuous integration, {service})",)
    return [span for name, job in jobs.items() for span in fact(view, f"CI job {name}", trail, job.start, job.end)]


def _display_name(value: str) -> str:
    """Return a job's name without its expressions and the separators that they leave; empty if no word remains."""
    name, count = _EXPRESSION.subn("", value)
    if not count:
        return name.strip("\"' ")
    return name.strip("\"' |/:,-") if re.search(r"(?<!\.)[^\W\d_]", name) else ""
