"""``share remove --outsider``: ends one token, or all links to a project."""

from __future__ import annotations

from contextlib import suppress
from typing import Any

from mesh.base.clock import read_clock
from mesh.base.errors import MeshError, NotRunning, Refused, Usage
from mesh.base.names import NodeId, base32, typed_project, unbase32
from node.base import replies
from node.cli.commands.share.index.local_grants import all_grants, grant_names, has_grants, open_grants, publication_of
from node.cli.commands.share.index.publish import print_unpublished
from node.cli.console import Console, counted, shown
from node.machines.query_server.leftovers import Leftover, read_leftovers


class ProjectLinks:
    """The outsiders' links that a word on the command line can mean, on all of the owner's machines.

    Attributes:
        active: The active links to the project of that name.
        named: The grants with that id or label, which win over a project.
    """

    def __init__(self, console: Console, word: str) -> None:
        from query.access.grants import named_grants

        self._console = console
        self.project = word
        rows = []
        with suppress(MeshError):  # A label need not be a valid project name.
            rows = all_grants(console, is_quiet=True)
            self.project = typed_project(word)
        self.active = grant_names(
            row for row in rows if row["project"] == self.project and row.get("state") == "active"
        )
        self.named = named_grants(word, grant_names(rows))

    def warn(self) -> None:
        """Name the active links."""
        self._console.flush()
        self._console.warn(f"outsiders can still read {self.project} through {counted(len(self.active), 'link')}:")
        for link in self.active:
            self._console.warn(shown(f"  {base32(link.grant)}  {link.label}".rstrip()), quotes=True)

    def hint(self) -> str:
        """Tell how to end the active links."""
        if self.named:
            return "to end one: hivemesh share remove --outsider ID"
        return f"to end them: hivemesh share remove --outsider {self.project} --yes"

    def offer_end(self) -> bool:
        """Ask, and after a yes revoke the active links; returns the answer."""
        if not self._console.ask(f"End {counted(len(self.active), 'link')} permanently?"):
            return False
        revoked = []
        for link in self.active:
            revoked.append(_revoke_one(self._console, base32(link.grant)))
            if not self._console.as_json:
                _print_revoked(self._console, revoked[-1])
        if self._console.as_json:
            self._console.json({"project": self.project, "revoked": revoked})
        if revoked:
            _offer_cleanup(self._console, revoked[-1])
        return True


def revoke(console: Console, name: str) -> None:
    """Revoke the grant with an id or label, or else all links to the project of that name."""
    try:
        revoked = _revoke_one(console, name)
    except MeshError as error:
        if error.kind != Usage.kind:
            raise
        links = ProjectLinks(console, name)
        if links.named or not links.active:
            raise
        _revoke_project(console, links)
        return
    console.show(revoked, _print_revoked)
    _offer_cleanup(console, revoked)
    if name != revoked["grant"] and (links := ProjectLinks(console, name)).active:
        links.warn()
        console.warn(links.hint())


def remove_via(console: Console, project: str, via: str) -> int:
    """End a project's links, and delete its index from its host; returns the exit code."""
    links = ProjectLinks(console, project)
    host = publication_of(console, links.project)
    if host is None:
        hint = f"run this on the machine that shared it, or on {shown(via)}"
        raise Usage(f"{shown(project)} is not published from here", hint=hint)
    name = via.partition("~")[0].casefold()
    if host.state == "hosted":
        own = console.call(replies.STATUS)["node"]
        host = host._replace(name=own["name"], node=NodeId(unbase32(own["id"])))
    if not (name and (host.name.casefold().startswith(name) or base32(host.node).startswith(name))):
        raise Usage(f"{links.project} is published to {shown(host.name)}", hint="name that machine after --via")
    if links.active and not console.yes:
        links.warn()
        console.confirm(f"End {counted(len(links.active), 'link')} permanently?", "no link was ended")
    revoked = [_revoke_one(console, base32(link.grant)) for link in links.active]
    found: Any = console.call("share.index.unpublish", {"project": links.project})
    console.note(f"ended {counted(len(revoked), 'link')}")
    console.show(found | {"revoked": revoked}, print_unpublished)
    return int(bool(found["problem"]))


def _offer_cleanup(console: Console, revoked: Any) -> None:
    """After a project's last link, offer a person to remove its copy and to close the port; a script is only told."""
    console.flush()
    project = revoked["project"]
    if revoked.get("node"):
        if not ProjectLinks(console, project).active:
            console.note(f"to see which port or copy is left, run on {shown(revoked['node'])}: hivemesh status")
        return
    leftovers = []
    with suppress(MeshError), open_grants(console) as register:
        leftovers = read_leftovers(register, console.read_settings())
    for leftover in leftovers:
        if leftover.project in ("", project) and not _remove_if_agreed(console, leftover):
            console.note(shown(leftover.warning))


def _remove_if_agreed(console: Console, leftover: Leftover) -> bool:
    question = "Close it?"
    if leftover.project:
        question = "Remove that?"
    if not console.offer(f"{shown(leftover.text)}. {question}"):
        return False
    try:
        if leftover.project:
            print_unpublished(console, console.call("share.index.unpublish", {"project": leftover.project}))
        else:
            console.call(replies.CONFIG_SET, {"key": "query.serve", "value": "off"})
            console.note("the port is closed")
    except MeshError as error:  # The link has ended all the same.
        console.warn(f"warning: {shown(error.message)}")
        return False
    return True


def _revoke_project(console: Console, links: ProjectLinks) -> None:
    if not console.yes:
        links.warn()
        if not console.may_ask():
            raise Usage("ending all links to a project needs a confirmation", hint=links.hint())
    if not links.offer_end():
        raise Refused("no link was ended", reason="declined")


def _revoke_one(console: Console, name: str) -> Any:
    try:
        return console.call("share.remove.outsider", {"grant": name})
    except NotRunning:
        if not has_grants(console):
            raise
        return _revoke_here(console, name)


def warn_unreached(console: Console, host: dict[str, Any], effect: str) -> None:
    """Warn that the host of a published index has not got a change."""
    console.flush()
    console.warn(f"warning: {shown(host['node'])} was not reached ({shown(host['problem'])}). Until it is, {effect}")


def _print_revoked(console: Console, found: Any) -> None:
    console.line(f"revoked {shown(found['grant'])}")
    if (host := found.get("host")) and host["problem"]:
        now = f"hivemesh share remove {shown(found['grant'])} --outsider"
        warn_unreached(console, host, f"the token still works there. To end it now, run there: {now}")
    elif host:
        console.line(f"{shown(host['node'])} refuses the token from now on")
    if found.get("node"):
        console.flush()
        console.note(
            f"the token works until the node on {shown(found['node'])} learns this; "
            "if that is offline, revoke it there too"
        )


def _revoke_here(console: Console, name: str) -> dict[str, Any]:
    """Revoke a grant of this machine while no node runs; the server runs without one."""
    from node.base.operations.caller import refuse_agents_here

    refuse_agents_here("share remove --outsider", console.home, creates=False)
    now = read_clock()
    with open_grants(console) as grants:
        try:
            row = grants.revoke(name, now)
        except Usage as error:
            raise Usage(
                f"on this machine, {error.message}",
                hint=f"{error.hint}; for another machine's grant, first: hivemesh up -d",
            ) from None
    if (one := publication_of(console, row.project)) and one.state != "hosted":
        host = {"node": one.name, "problem": "HiveMesh does not run here", "url": one.url or None}
        return row.as_json(now.wall_ms) | {"host": host}
    console.note("the token has ended; your other machines learn it when the node runs again")
    return row.as_json(now.wall_ms)
