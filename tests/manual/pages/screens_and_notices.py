"""Scene of guides/screens-and-notices.md."""

from __future__ import annotations

from tests.manual.reader import DETACH, Reader
from tests.manual.scenes import alone, past_session, scene, vpn
from tests.support.fakes.webhook import open_webhook


@scene("guides/screens-and-notices.md")
def screens_and_notices(read: Reader) -> None:
    vpn(laptop := alone(read))
    (notify := laptop.programs / "notify-send").write_text("#!/bin/sh\n")
    notify.chmod(0o755)
    with laptop.network():
        url, posted = laptop.stack.enter_context(open_webhook())
    read.values |= {"https://ntfy.sh/SECRET_TOPIC": f"{url}/topic", "3f1c9a52": past_session(laptop)}
    read.run("tui", keys=[(r"\? help", DETACH)])
    read.rest()
    assert posted
    assert "Round prices" in (laptop.shop / "talk.html").read_text()
