"""What exports, recordings and links show of a call that writes a file."""

from __future__ import annotations

import json

import pytest

from node.base.agents.calls import tool_call
from node.base.agents.transcript import Kind, Row
from node.sessions.show.tool_output import without_tool_output
from node.sessions.show.turns import last_parts, turns_json
from node.web.phone_access.shared_session import _STATE, view_of

TEXT = "dbpass: plumtree"
PATCH = f"*** Begin Patch\n*** Add File: db.yml\n+{TEXT}\n*** End Patch"
WRITES = [
    ("Write", {"file_path": "db.yml", "content": TEXT}),
    ("Edit", {"file_path": "db.yml", "old_string": TEXT, "new_string": "none"}),
    ("NotebookEdit", {"notebook_path": "db.yml", "new_source": TEXT}),
    ("apply_patch", {"input": PATCH}),
    ("exec_command", {"cmd": f"apply_patch <<'EOF'\n{PATCH}\nEOF"}),
    ("shell", {"command": ["apply_patch", PATCH]}),
    ("mcp__files__put", {"target": "db.yml", "content": TEXT}),
    ("Bash", {"command": f"cat > db.yml <<'EOF'\n{TEXT}\nEOF"}),
    ("Bash", {"command": f"tee db.yml <<< '{TEXT}'"}),
    ("Bash", {"command": f"cd config && echo '{TEXT}' >> db.yml"}),
    ("Bash", {"command": f"printf '{TEXT}' | sudo tee db.yml"}),
    ("Bash", {"command": f"echo '{TEXT} {'and more ' * 2000}' > db.yml"}),
    ("Bash", {"command": f"sed -i 's/^x.*/{TEXT}/' db.yml"}),
    ("Bash", {"command": f"python3 -c \"open('db.yml', 'w').write('{TEXT}')\""}),
]


def turns_of(tool: str, arguments: dict) -> list[dict]:
    row = Row(Kind.REPLY, at_ms=1, calls=(tool_call("c1", tool, arguments),))
    return turns_json(last_parts([row], {}, str, count=10, open_state="done"))


def test_the_text_that_a_call_writes_is_shown_only_with_tool_output():
    for tool, arguments in WRITES:
        turns = turns_of(tool, arguments)
        assert TEXT in json.dumps(view_of(None, turns, tool_output=True)), arguments
        assert "plumtree" not in json.dumps(view_of(None, turns)), arguments
        assert "plumtree" not in json.dumps(without_tool_output(turns[0]["parts"][0])), arguments


def test_the_running_call_of_a_link_lacks_that_text_too():
    row = dict.fromkeys(_STATE) | dict.fromkeys(("doing", "waiting_for"), f"Bash cat <<EOF > db.yml {TEXT} EOF")
    state = view_of(row, [])["state"]
    assert state["doing"] == state["waiting_for"] == "Bash cat <<EOF > db.yml …"


@pytest.mark.parametrize("command", ["pytest -q > out.log 2>&1", "echo start; make 2>/dev/null", "sed -n 1,9p a.py"])
def test_other_commands_stay_whole(command):
    part = without_tool_output(turns_of("Bash", {"command": command})[0]["parts"][0])
    assert (part["text"], part["input"]) == (command, {"command": command})
