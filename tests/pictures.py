"""Makes the pictures in ``docs/pictures`` from real nodes: ``python -m tests.pictures``.

Four nodes run on loopback with made-up sessions. The page uses the fonts Inter and JetBrains Mono where they are
installed.
"""

from __future__ import annotations

import tempfile
from pathlib import Path

from tests.browser.fleet import working_day
from tests.browser.page import Page
from tests.fakes.browser import open_browser
from tests.process.nodes import ROOT, open_network

PICTURES = (("dashboard", "sessions", 1440, 900, "dark", 1.25), ("phone", "inbox", 380, 780, "light", 1.5))
"""Name, view, width, height, colour scheme and pixels per point."""


def main() -> None:
    """Write the pictures, and print their names."""
    with (
        tempfile.TemporaryDirectory() as folder,
        open_network(Path(folder)) as network,
        open_browser(Path(folder)) as browser,
    ):
        (laptop, *_), ids = working_day(network)
        try:
            page = Page(browser)
            for name, view, *screen in PICTURES:
                browser.emulate(*screen)
                page.log_in(laptop)
                page.find(".overview .plot" if view == "sessions" else ".request")
                page.go(view)
                page.find("main", "to apply")
                page.settle()
                assert folder not in page.text()
                path = ROOT / "docs" / "pictures" / f"{name}.png"
                path.parent.mkdir(exist_ok=True)
                print(f"{path.relative_to(ROOT)}: {path.write_bytes(browser.screenshot()) // 1000} kB")
        finally:
            laptop.run("cancel", ids["tests"])
            laptop.run("wait", ids["tests"], code=None)


if __name__ == "__main__":
    main()
