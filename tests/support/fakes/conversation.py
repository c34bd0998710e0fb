"""A short session with all kinds of highlights, a key, an idle time, and text that tries to be more than text."""

from __future__ import annotations

from tests.support.fakes.transcripts import Claude

KEY = "sk-ant-api03-" + "Zk3Qw9Lm2Xv7Rt5Yb8Nc4Hd6Jf1Gs0Pa" * 2
HOSTILE = "\x1b]52;c;cm0gLXJm\x07\x1b[2J \u202e\uffff ]]></text></pre><img src=x onerror=alert(1)> ``` ![a](http://example.invalid/a)"


def shop_session(name: str, folder: str, at_ms: int) -> Claude:
    made = Claude(name, cwd=folder, at_ms=at_ms)
    made.title("Round prices")
    made.prompt(
        "Round prices half up, as the tax office wants it: 2.5 cents are 3, not 2. Größe and 価格 stay as they are."
    )
    made.result(made.call("Read", {"file_path": "shop/price.py"}), "only read")
    made.result(
        made.call("Bash", {"command": "pytest -q"}),
        "FAILED tests/test_price.py::test_half - assert 2 == 3\n1 failed, 13 passed in 0.4s",
        failed=True,
    )
    old, new = (
        "def cents(price):\n    return round(price * 100)\n",
        "def cents(price):\n    exact = Decimal(str(price)) * 100\n    return int(exact.quantize(1, ROUND_HALF_UP))\n",
    )
    made.result(made.call("Edit", {"file_path": "shop/price.py", "old_string": old, "new_string": new}))
    made.result(made.call("Bash", {"command": f"API_KEY={KEY} pytest -q"}), f"using {KEY}\n14 passed in 0.4s")
    made.result(made.call("Bash", {"command": "cat notes.txt"}), HOSTILE)
    made.reply("Prices are now rounded half up. All 14 tests pass.")
    made.ended()
    made.at_ms += 2 * 3_600_000 + 60_000
    made.prompt("Commit it")
    made.result(made.call("Bash", {"command": "git commit -am 'Fix the rounding'"}), "[main 4f2a9c1] 1 file changed")
    made.reply("Committed as 4f2a9c1.")
    made.ended()
    return made
