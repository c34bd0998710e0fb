"""Makes the pictures in ``docs/pictures``: ``python -m tests.pictures [dashboard] [tui] [job]``, by default all.

For the dashboard and the phone, four real nodes run on loopback with made-up sessions. The TUI shows the made-up fleet
of its tests. The fonts are Inter and JetBrains Mono where they are installed.
"""

from __future__ import annotations

import asyncio
import re
import sys
import tempfile
from pathlib import Path

from tests.browser.fleet import working_day
from tests.browser.page import Page
from tests.process.nodes import ROOT, open_network
from tests.support.fakes.browser import Browser, open_browser
from tests.support.fakes.fleet_screen import app_of, part, ready, sample, shows, turns

PICTURES = (("dashboard", "sessions", 1440, 900, "dark", 1.25), ("phone", "sessions/{session}", 390, 810, "light", 1.5))
"""Name, view, width, height, colour scheme and pixels per point."""


def save(name: str, content: bytes) -> None:
    """Write a picture, and print its name."""
    path = ROOT / "docs" / "pictures" / name
    print(f"{path.relative_to(ROOT)}: {path.write_bytes(content) // 1000} kB")


def dashboard(browser: Browser, folder: Path) -> None:
    """Photograph the dashboard on a wide screen and on a phone."""
    with open_network(folder) as network:
        (laptop, *_), ids = working_day(network)
        try:
            page = Page(browser)
            for name, view, *screen in PICTURES:
                browser.emulate(*screen)
                page.log_in(laptop)
                page.find(".overview .plot" if view == "sessions" else "a.session")
                page.find("main", "to apply")
                page.go(view.format(**ids))
                page.find(".says.amber" if view == "sessions" else ".call")
                page.settle()
                assert str(folder) not in page.text()
                save(f"{name}.png", browser.screenshot())
        finally:
            laptop.run("task", "cancel", ids["tests"])
            laptop.run("wait", ids["tests"], code=None)


def photograph(browser: Browser, path: Path, svg: str) -> None:
    """Save a drawing as a PNG, which looks the same without its fonts."""
    width, height = (round(float(size)) for size in re.findall(r'viewBox="0 0 (\S+) (\S+)"', svg)[0])
    path.write_text(f'<meta charset="utf-8"><body style="margin:0;overflow:hidden;background:#292929">{svg}')
    browser.emulate(width, height, scale=1600 / width)
    browser.call("/url", url=path.as_uri())
    save(f"{path.stem}.png", browser.screenshot())


async def _tui_drawing() -> str:
    app = app_of(sample())
    app.state.ready = [ready("result", "task-typos", "Fix the typos")]
    app.client.answers["session.turns"] = turns(
        "Move orders to the new schema",
        part("migrations/0042_orders.sql", "Write", diff="+alter table orders add total int;"),
        part("The migration is **ready**:\n\n- `total` is new\n- nothing is dropped\n\nShall I run it?"),
    )
    async with app.run_test(size=(120, 28)) as pilot:
        await shows(app, "Shall I")
        await pilot.pause()
        return app.export_screenshot(title="hivemesh")


def tui(browser: Browser, folder: Path) -> None:
    """Photograph the TUI, with local fonts in place of those that the export would download."""
    svg = re.sub(r"@font-face \{[^}]*\}", "", asyncio.run(_tui_drawing()))
    photograph(browser, folder / "tui.html", svg.replace("Fira Code", "JetBrains Mono, DejaVu Sans Mono"))


def job(browser: Browser, folder: Path) -> None:
    """Draw the way of a job from its goal to the user's branch."""
    colours = {"You": "#fbd994", "An agent": "#cfe3fa", "HiveMesh": "#e4e4e0"}
    rows = {
        20: (("You", "describe the goal"), ("An agent", "writes a plan"), ("You", "approve the plan")),
        160: (("An agent", "writes the code"), ("HiveMesh", "runs your tests"), ("An agent", "reviews the change")),
        330: (("HiveMesh", "tests the merged steps"), ("An agent", "reviews the whole"), ("You", "accept the result")),
    }
    arrows = ["M660 76V100H140V158", "M660 216V250H140V218", "M760 188H772V304H140V328"]
    shapes = [
        '<marker id="tip" markerWidth="6" markerHeight="6" refX="5" refY="3" orient="auto">'
        '<path d="M0 0L6 3L0 6" fill="#555"/></marker>',
        '<rect width="800" height="406" fill="white"/>',
        '<rect x="16" y="118" width="770" height="168" rx="10" fill="#fafaf8" stroke="#999" stroke-dasharray="5"/>',
        '<text x="460" y="144">For each step, on any free machine. Independent steps run in parallel.</text>',
        '<path d="M400 216V250" stroke="#555" stroke-width="1.5"/>',
        '<text x="400" y="272">A failed test or review sends the step back.</text>',
    ]
    for y, boxes in rows.items():
        arrows += [f"M{x} {y + 28}h58" for x in (240, 500)]
        for x, (who, action) in zip((140, 400, 660), boxes, strict=True):
            shapes += [
                f'<rect x="{x - 100}" y="{y}" width="200" height="56" rx="8" fill="{colours[who]}"/>',
                f'<text x="{x}" y="{y + 23}" font-weight="bold">{who}</text>',
                f'<text x="{x}" y="{y + 43}">{action}</text>',
            ]
    shapes += [
        f'<path d="{way}" fill="none" stroke="#555" stroke-width="1.5" marker-end="url(#tip)"/>' for way in arrows
    ]
    style = "font:15px Inter,sans-serif;text-anchor:middle"
    photograph(browser, folder / "job.html", f'<svg viewBox="0 0 800 406" style="{style}">{"".join(shapes)}</svg>')


def main() -> None:
    """Make the pictures that the command line names."""
    makers = {"dashboard": dashboard, "tui": tui, "job": job}
    chosen = [makers[name] for name in sys.argv[1:] or makers]
    with tempfile.TemporaryDirectory() as folder, open_browser(Path(folder)) as browser:
        for make in chosen:
            make(browser, Path(folder))


if __name__ == "__main__":
    main()
