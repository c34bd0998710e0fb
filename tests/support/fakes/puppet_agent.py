"""A light Claude Code that makes a tool call whenever a test leaves an order in its folder.

It finds its hooks as the real one does, in ``--settings`` or in the user's plugin, so it can be started in every way.
Its prompt has ``puppet-NAME``. It makes a folder of that name, and answers each ``N.order`` in it by an ``N.reply``.
"""

import glob
import json
import os
import re
import subprocess
import sys
import time
import uuid

WORDS, SESSION = sys.argv[1:], str(uuid.uuid4())
IS_HEADLESS = "-p" in WORDS or "--print" in WORDS
LOGIN = os.path.expanduser("~/.claude")
TRANSCRIPT = f"{LOGIN}/projects/p/{SESSION}.jsonl"


def read(path):
    with open(path) as file:
        return file.read()


def find_hooks():
    given = [WORDS[at + 1] for at, word in enumerate(WORDS) if word == "--settings"]
    sources = given or glob.glob(f"{LOGIN}/**/hooks.json", recursive=True)[:1]
    return json.loads(sources[0] if sources[0].startswith("{") else read(sources[0]))["hooks"] if sources else {}


def hook(event, **fields):
    if not (groups := find_hooks().get(event)):
        return {}
    given = {"session_id": SESSION, "cwd": os.getcwd(), "transcript_path": TRANSCRIPT, "hook_event_name": event}
    ran = subprocess.run(
        ["sh", "-c", groups[0]["hooks"][0]["command"]],
        input=json.dumps(given | fields).encode(),
        env=os.environ | {"CLAUDE_CODE_ENTRYPOINT": "sdk-cli" if IS_HEADLESS else "cli"},
        stdout=subprocess.PIPE,
        check=True,
    )
    return json.loads(ran.stdout or b"{}")


def spend():
    message = {
        "id": f"msg_{uuid.uuid4().hex}",
        "role": "assistant",
        "model": "claude-sonnet-4-5",
        "content": [{"type": "text", "text": "Yes."}],
        "usage": {"input_tokens": 1_000, "output_tokens": 0},
    }
    at = time.strftime("%Y-%m-%dT%H:%M:%S.000Z", time.gmtime())
    row = {"type": "assistant", "message": message, "sessionId": SESSION, "cwd": os.getcwd(), "timestamp": at}
    line = json.dumps(row | {"uuid": str(uuid.uuid4())}, separators=(",", ":"))
    os.makedirs(os.path.dirname(TRANSCRIPT), exist_ok=True)
    with open(TRANSCRIPT, "a") as file:
        print(line, file=file)
    print(line, flush=True)


def main():
    if "--version" in WORDS:
        print("2.1.361 (Claude Code)")
        return
    name = (re.search(r"puppet-\w+", WORDS[-1]) or re.search(r"puppet-\w+", sys.stdin.read()))[0]
    print(json.dumps({"type": "system", "subtype": "init", "session_id": SESSION}), flush=True)
    hook("SessionStart", source="startup")
    spend()
    os.mkdir(name)
    while os.path.isdir(name):
        for order in glob.glob(f"{name}/*.order"):
            command = os.readlink(order)
            if command == "prompt":
                reply = hook("UserPromptSubmit", prompt="Go on.")
            else:
                reply = hook("PreToolUse", tool_name="Bash", tool_input={"command": command})
            os.unlink(order)
            with open(f"{order}.new", "w") as file:
                json.dump(reply, file)
            os.rename(f"{order}.new", order.removesuffix("order") + "reply")
        time.sleep(0.1)


if __name__ == "__main__":
    main()
