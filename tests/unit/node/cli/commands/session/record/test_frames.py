"""Films and documents: highlights, idle time, every format, and text that stays text."""

from __future__ import annotations

import io
import json
import re
import sys
from functools import partial
from html.parser import HTMLParser
from xml.etree import ElementTree

import pytest
from markdown_it import MarkdownIt

from hive.redaction.redact import redact
from mesh.base.errors import Usage
from node.base.agents.formats import sessions_of
from node.base.messages.sessions import TurnPart
from node.cli.commands.session.record import cast, document, output, svg
from node.cli.commands.session.record.frames import Animation, Frame, Span
from node.cli.commands.session.record.highlights import COLUMNS, ROWS, animation_of
from node.cli.commands.session.record.mask import masked
from node.cli.text_width import width_of
from node.sessions.show.turns import OPEN_PARTS_MAX, all_parts, last_highlights, turns_json
from node.sessions.transcripts import reader
from tests.support.fakes.conversation import HOSTILE, KEY, shop_session
from tests.support.fakes.transcripts import START_MS, Claude

ALWAYS = range(1 << 47)
FACTS = {"session": HOSTILE, "agent": "claude", "title": HOSTILE, "project": "shop", "model": None, "cut": False}


def parts_of(made, period=ALWAYS, read=all_parts):
    rows = (row for line in made.lines for row in sessions_of("claude").parse(line.encode()))
    return [
        {"role": part.role, **turns_json([part])[0]["parts"][0]}
        for part in read(rows, redact, period)
        if isinstance(part, TurnPart)
    ]


def hostile_parts():
    """Parts as a machine would send them that has cleaned nothing."""
    text = {
        "role": "user",
        "kind": "text",
        "at": None,
        "text": f"{HOSTILE}\r\n\n````\n# {HOSTILE}",
        "tool": None,
        "input": None,
        "diff": None,
        "result": None,
        "ok": None,
    }
    call = text | {
        "role": "assistant",
        "kind": "call",
        "tool": HOSTILE,
        "input": {HOSTILE: HOSTILE},
        "result": HOSTILE,
        "ok": False,
    }
    return [
        text,
        call,
        call | {"diff": f"+{HOSTILE}\n-{{0}}", "ok": True},
        text | {"role": "assistant", "text": "価" * 300},
    ]


def texts(frame):
    return ["".join(span.text for span in line) for line in frame.lines]


def test_the_key_is_in_no_frame_and_two_idle_hours_take_no_time():
    animation = animation_of(
        parts_of(shop_session("s", "/srv/shop", START_MS), read=partial(last_highlights, count=20)), "shop"
    )
    assert (len(animation.frames), animation.length_ms < 30_000) == (9, True)
    assert not any(KEY[20:28] in "".join(texts(frame)) for frame in animation.frames)
    assert "··· 2h later" in texts(animation.frames[-1])


def test_hostile_text_moves_no_cursor_and_makes_no_element_in_a_film():
    animation = animation_of(hostile_parts(), HOSTILE * 3)
    assert all(len(frame.lines) <= ROWS and max(map(width_of, texts(frame))) <= COLUMNS for frame in animation.frames)
    _, *events = map(json.loads, b"".join(cast.encode_animation(animation)).splitlines())
    assert re.sub(r"\x1b\[[0-9;?]*[mHKJlh]", "", "".join(event[2] for event in events)).isprintable()
    assert "".join(event[2] for event in events).count("\x1b[2J") == 1
    root = ElementTree.fromstring(b"".join(svg.encode_animation(animation)))
    assert {element.tag.partition("}")[2] for element in root.iter()} == {
        "svg",
        "title",
        "style",
        "defs",
        "g",
        "text",
        "rect",
        "use",
    }


def test_hostile_text_makes_no_element_in_an_export():
    class Tags(HTMLParser):
        def handle_starttag(self, tag, attrs):
            seen.update([tag, *(name for name, _ in attrs)])

    seen = set()
    Tags().feed(page := "".join(document.html(FACTS, hostile_parts())))
    assert seen.isdisjoint({"img", "script", "a", "src", "onerror"})
    assert "default-src 'none'" in page
    seen.clear()
    Tags().feed(MarkdownIt().render(text := "".join(document.markdown(FACTS, hostile_parts()))))
    assert seen == {"h1", "h2", "p", "code", "pre", "strong", "class"}
    assert (page + text).replace("\n", "").isprintable()


def test_a_gif_has_each_frame_with_its_time():
    image = pytest.importorskip("PIL.Image", reason="the extra gif is not installed")
    animation = animation_of(hostile_parts(), "shop")
    with image.open(io.BytesIO(b"".join(output.animation_encoder("a.GIF")(animation)))) as opened:
        pictures = [
            (opened.seek(at) or opened.convert("RGB").tobytes(), opened.info["duration"])
            for at in range(opened.n_frames)
        ]
    assert [stays for _, stays in pictures] == [frame.stays_ms for frame in animation.frames]
    assert len({picture for picture, _ in pictures}) == len(animation.frames)


def test_without_the_extra_one_line_says_how_to_get_it(monkeypatch):
    monkeypatch.setitem(sys.modules, "PIL", None)
    with pytest.raises(Usage, match="needs Pillow") as raised:
        output.animation_encoder("demo.gif")
    assert "pillow" in raised.value.hint.rpartition(" ")[2]


def test_a_long_conversation_keeps_every_result_and_a_film_its_last_highlights():
    made = Claude("s")
    for number in range(OPEN_PARTS_MAX):
        made.result(made.call("Bash", {"command": f"make {number}"}), f"made {number}")
    parts = parts_of(made)
    assert [part["result"] for part in parts if part["tool"]] == [f"made {number}" for number in range(OPEN_PARTS_MAX)]
    assert [part["text"] for part in parts_of(made, read=partial(last_highlights, count=2))] == [
        f"make {OPEN_PARTS_MAX - back}" for back in (2, 1)
    ]
    assert parts_of(made, range(made.at_ms + 1, 1 << 47)) == []


def test_long_broken_and_unfinished_lines_cost_only_themselves(tmp_path, monkeypatch):
    monkeypatch.setattr(reader, "LINE_BYTES_MAX", 2000)
    made = Claude("s")
    for text in ("first", "x" * 5000, "last"):
        made.prompt(text)
    (tmp_path / "s.jsonl").write_bytes(b"\xff\0\n\n" + "\r\n".join(made.lines).encode() + b'\n{"type":"us')
    assert [row.text for row in reader.each_row("claude", str(tmp_path / "s.jsonl"))] == ["first", "last"]
    (tmp_path / "s.jsonl").write_text("\r".join(line for line in made.lines if "xxx" not in line))
    assert [row.text for row in reader.each_row("claude", str(tmp_path / "s.jsonl"))] == ["first", "last"]
    assert list(reader.each_row("claude", str(tmp_path / "gone.jsonl"))) == []


def test_a_file_is_replaced_whole_or_not_at_all_and_keeps_its_mode(tmp_path):
    def failing():
        yield b"half"
        raise OSError(28, "No space left on device")

    (path := tmp_path / "a.svg").write_bytes(b"old")
    path.chmod(0o600)
    with pytest.raises(Usage, match="No space"):
        output.write_file(str(path), failing())
    assert [one.read_bytes() for one in tmp_path.iterdir()] == [b"old"]
    assert (output.write_file(str(path), [b"new"]), path.stat().st_mode & 0o777) == (3, 0o600)


def screens(*pictures):
    frames = [Frame(tuple((Span(row[:14]), Span(row[14:], bold=True)) for row in rows), 100) for rows in pictures]
    return [texts(frame) for frame in Animation("", 60, 4, masked(frames)).frames]


def test_a_key_on_the_screen_is_blanked_also_wrapped_cut_and_half_typed():
    typed = ["api    │$ export K=" + KEY[:18], "web    │"]
    wrapped = ["api    │$ export K=" + KEY[:29], "価格   │" + KEY[29:69], "       │" + KEY[69:], "       │$ make"]
    cut = ["api    │…" + KEY[40:52] + " was used"]
    after = screens(typed, wrapped, cut)
    assert after[0] == ["api    │$ export K=" + "*" * 18, "web    │"]
    assert after[1] == [
        "api    │$ export K=" + "*" * 29,
        "価格   │" + "*" * 40,
        "       │" + "*" * len(KEY[69:]),
        "       │$ make",
    ]
    assert after[2] == ["api    │…" + "*" * 12 + " was used"]


def test_a_private_key_and_personal_data_on_the_screen_are_blanked():
    rows = [
        "│-----BEGIN OPENSSH PRIVATE KEY-----",
        "│b3BlbnNzaC1rZXktdjEAAAAABG5vbmU",
        "│-----END OPENSSH PRIVATE KEY-----",
        "│in /home/carla/shop by carla@example.org",
    ]
    text = "\n".join(screens(rows)[0])
    assert not any(words in text for words in ("b3Bl", "carla"))
    assert "/shop by" in text


AWS, GITHUB = "AKIA" + "IOSFODNN7EXAMPLE", "ghp_" + "a1B2c3D4e5F6g7H8i9J0k1L2m3N4o5P6q7R8"


@pytest.mark.parametrize(
    ("text", "piece"),
    [
        (f"\x1b[01;31m\x1b[K{AWS[:4]}\x1b[m\x1b[K{AWS[4:]}", AWS[4:]),
        (f"{GITHUB[:3]}\x1b(B\x1b[38:5:1m{GITHUB[3:]}", GITHUB[4:]),
        (f"{AWS[:9]}\x1b]8;;file:///a\x1b\\{AWS[9:]}\x1b]8;;\x07", AWS[9:]),
        ('\x1b[34;1m"password"\x1b[0m: \x1b[32m"hunter2x"\x1b[0m', "hunter2x"),
        (f"{AWS[:10]}\n{AWS[10:]}", AWS[10:]),
        (f"{KEY[:30]}\r\n  {KEY[30:60]}\r\n  {KEY[60:]}", KEY[60:]),
    ],
)
def test_a_secret_that_colours_or_line_ends_have_split_is_taken_out(text, piece):
    made = Claude("s")
    made.prompt(text)
    made.result(made.call("Bash", {"command": text}), text)
    made.result(made.call("Write", {"file_path": "a", "content": text}))
    made.result(made.call("mcp__notes__add", {"lines": [text]}))
    assert piece not in repr(parts_of(made))


def test_colours_wide_spaces_and_progress_lines_read_as_they_looked():
    made = Claude("s")
    made.result(made.call("Bash", {"command": "make"}), "\x1b[32m14\xa0passed\x1b[0m\u3000ok\r100%")
    assert "\n14\xa0passed\u3000ok\n100%\n" in "".join(document.markdown(FACTS, parts_of(made)))
    assert "  14 passed ok" in texts(animation_of(parts_of(made), "shop").frames[-1])


def test_a_new_file_is_as_private_as_the_transcript(tmp_path):
    output.write_file(str(path := tmp_path / "a.md"), [b"new"])
    assert path.stat().st_mode & 0o777 == 0o600


def test_a_cast_wraps_no_line_and_leaves_the_terminal_as_it_was_wherever_it_is_stopped():
    animation = animation_of(hostile_parts(), "shop")
    head, *events = map(json.loads, b"".join(cast.encode_animation(animation)).splitlines())
    assert all(text.startswith("\x1b[?7l") and text.endswith(f"\x1b[?7h\x1b[{ROWS + 1};1H") for _, _, text in events)
    assert (head["height"], "?25l" in repr(events)) == (ROWS + 1, False)
