"""Adds the numbers of roles, mail and claims to the metrics, without loading any of them."""

from __future__ import annotations

from mesh.base.names import base32
from node.base.features import Node
from node.coordination.claims.feature import CLAIMS
from node.coordination.mail.feature import MAIL
from node.sessions.feature import FLEET
from node.web.metrics.series import Values, add


def count_coordination(node: Node, values: Values) -> None:
    """Add the samples; raises Damaged or OurFault if the mail cannot be read."""
    me = base32(node.replica.me.node)
    for row in node.get(FLEET).rows():
        if row.get("role") and row["status"] != "ended" and not row["stale"]:
            add(values, "hivemesh_roles", "here" if row["node"] == me else "elsewhere")
    if mail := node.find(MAIL):
        add(
            values,
            "hivemesh_mail_unread",
            amount=mail.database.read(
                lambda connection: connection.execute("SELECT count(*) FROM mail WHERE unread IS NOT NULL").get
            ),
        )
    if claims := node.find(CLAIMS):
        add(values, "hivemesh_soft_claims", amount=len(claims.claims.here()))
