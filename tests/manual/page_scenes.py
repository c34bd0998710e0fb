"""Scenes of the pages that have one topic each."""

from __future__ import annotations

from node.hooks.undo.loss import EDITED, Loss
from node.hooks.undo.save import set_aside
from tests.fakes.chat_server import open_chat_server
from tests.fakes.webhook import open_webhook
from tests.manual.reader import CTRL_C, DETACH, ENTER, Reader
from tests.manual.scenes import AGENTS, alone, certify, export, fleet, live_session, past_session, scene, transcript
from tests.process.nodes import until

SERVED = [("page: .*\n", CTRL_C)]


@scene("ACCESS.md")
def access(read: Reader) -> None:
    laptop = read.machines["laptop"]
    read.to("explain")
    laptop.sh("hivemesh access grant shop --label partner > token.txt; hivemesh access rotate partner --overlap 1s")
    until("the overlap is over", lambda: "refused" in laptop.sh("hivemesh access explain < token.txt || true"))
    read.run("explain")


@scene("CLAIMS.md")
def claims(read: Reader) -> None:
    alone(read)


@scene("INTERRUPTS.md")
def interrupts(read: Reader) -> None:
    alone(read)


@scene("MAIL.md")
def mail(read: Reader) -> None:
    alone(read)


@scene("CLAUDE-CODE.md")
def claude_code(read: Reader) -> None:
    laptop, _ = fleet(read)
    laptop.sh("hivemesh hive learn 'Prices are whole cents.' --project shop; echo 'Be brief.' > ~/.claude/CLAUDE.md")


@scene("GATE.md")
def gate(read: Reader) -> None:
    laptop = alone(read)
    session = transcript(laptop, "Tidy up")
    for _ in range(10):
        session.approved(session.call("Bash", {"command": "make lint"}))
    read.to("inbox")
    past_session(laptop, session)


@scene("HEALTH.md")
def health(read: Reader) -> None:
    laptop = alone(read)
    session = transcript(laptop, "Make the tests pass")
    for _ in range(3):
        session.result(session.call("Bash", {"command": "make test"}), "Exit code 2\nno rule", failed=True)
    session.call("Read", {"file_path": "Makefile"}, usage={"input_tokens": 168_000, "output_tokens": 5})
    session.write(laptop.user / ".claude")
    read.values["3f1c"] = session.session


@scene("HIVE.md")
def hive(read: Reader) -> None:
    laptop, mini = fleet(read)
    read.run("hive lessons")
    read.values["k3vq7a2m"] = next(
        row["lesson"] for row in laptop.ask("hive.lessons") if "deploy" in (row["pattern"] or "")
    )
    read.to("advise")
    session = transcript(mini, "Ship it")
    session.denied(session.call("Bash", {"command": "make deploy"}))
    past_session(mini, session)


@scene("HOLD.md")
def hold(read: Reader) -> None:
    fleet(read)


@scene("HOOKS.md", needs=AGENTS)
def hooks(read: Reader) -> None:
    laptop = alone(read)
    read.run("init")
    laptop.agents.trust_hooks()
    left = read.begin("codex")
    shell = read.shell("laptop")
    shell.wait("shop")
    until("Codex has ended", lambda: shell.type(CTRL_C) or shell.has_ended())
    left()


@scene("INDEX.md")
def index(read: Reader) -> None:
    laptop = alone(read)
    read.run("query status")
    laptop.sh("hivemesh query ask shop 'how are prices calculated?' --json > answer.json")


@scene("MIGRATING.md")
def migrating(read: Reader) -> None:
    read.machines["laptop"].sh(
        "mkdir -p ~/.config/claudectl; printf '[defaults]\\nbudget = 5.0\\n' > ~/.config/claudectl/config.toml"
    )


@scene("MODEL.md")
def model(read: Reader) -> None:
    laptop = alone(read)
    with laptop.network():
        server = laptop.stack.enter_context(open_chat_server())
    read.values |= {"11434": str(server.server_port), "NAME": server.models[0]}


@scene("MOVE.md", needs=AGENTS)
def move(read: Reader) -> None:
    laptop, mini = fleet(read)
    for one in (laptop, mini):
        one.sh("hivemesh init --yes")
    live_session(laptop)
    read.run("move api mini", example=True)


@scene("NOTICES.md")
def notices(read: Reader) -> None:
    laptop = alone(read)
    (notify := laptop.programs / "notify-send").write_text("#!/bin/sh\n")
    notify.chmod(0o755)
    with laptop.network():
        url, posted = laptop.stack.enter_context(open_webhook())
    read.run("add -", keys=[("", f"when status=needs_you for=2m then=ntfy:{url}/topic{ENTER}")])
    read.rest()
    assert posted


@scene("PROJECTS.md")
def projects(read: Reader) -> None:
    alone(read).sh("git init -q ~/acme/docs && git -C ~/acme/docs commit -q --allow-empty -m Begin")


@scene("PROMPTS.md")
def prompts(read: Reader) -> None:
    laptop, _ = fleet(read)
    laptop.sh("hivemesh hive learn 'Prices are whole cents.' --project shop --files src/prices")
    read.run("curriculum", example=True)


@scene("REVIEW.md")
def review(read: Reader) -> None:
    alone(read)


@scene("RULES.md")
def rules(read: Reader) -> None:
    pass


@scene("SEARCH.md")
def search(read: Reader) -> None:
    laptop = read.machines["laptop"]
    (page := laptop.shop / "docs/Reference/Routes.md").parent.mkdir(parents=True)
    page.write_text(
        "# Fastify\n\n## Routes\n\nRoutes are declared one by one.\n\n### Route Prefixing\n\n"
        "To prefix routes, pass `prefix` to `register`.\n"
    )
    laptop.sh("git add -A; git commit -qm Routes; hivemesh query index --project fastify")


@scene("SERVER.md", needs=("curl", "openssl"))
def server(read: Reader) -> None:
    laptop = read.machines["laptop"]
    export(
        read, "laptop", TOKEN=laptop.sh("hivemesh up -d >&2; hivemesh -q query index >&2; hivemesh access grant shop")
    )
    assert "whole cents" in read.run("curl")
    shell = read.shell("laptop")
    shell.begin("kill %1; wait")
    shell.finish()
    certify(laptop, "docs.example.org", "fullchain.pem", "privkey.pem")
    while read.left:
        read.run("serve", keys=SERVED)


@scene("SHARING.md")
def sharing(read: Reader) -> None:
    mini, read.people["ana"] = read.machines["mini"], "mini"
    mini.sh("hivemesh up -d; hivemesh query index; hivemesh hive learn 'Prices are whole cents.' --project shop")
    read.machines["tower"].join(mini)
    read.values |= {"k3vq7a2m": mini.ask("hive.lessons")[0]["lesson"], "3f1c9a52": past_session(mini)}


@scene("SPEND.md")
def spend(read: Reader) -> None:
    past_session(alone(read))
    read.run("spend", example=True)


@scene("TERMINALS.md", needs=(*AGENTS, "top"))
def terminals(read: Reader) -> None:
    laptop, _ = fleet(read)
    (laptop.shop / "screenshot.png").write_bytes(b"\x89PNG\r\n")
    laptop.sh("hivemesh init --yes")
    read.run("--attach", keys=[("Claude", DETACH)])
    read.run("rm api")
    laptop.sh("hivemesh new mini --name api")
    read.run("attach mini", keys=[(r"[$#] ", DETACH)])
    read.values["3f2a"] = live_session(laptop, name="web")
    read.run("open 3f2a", keys=[("Claude", DETACH)])
    read.run("--port", keys=[("Ctrl-C", CTRL_C)], code=130)
    read.run("run -t", keys=[("PID", "q")])


@scene("UNDO.md")
def undo(read: Reader) -> None:
    """The hook's saving with real agents is in ``tests/process/hooks/test_undo_agents.py``."""
    laptop, files = read.machines["laptop"], "src/cart.py src/prices.py tests/test_cart.py"
    laptop.sh(f"mkdir src tests; touch {files}; git add .; git commit -qm Cart; echo work | tee .env {files}")
    for loss, what, by in (
        (Loss([f"{laptop.shop}/.env"]), "rm .env", "codex 019a4f0c"),
        (Loss([str(laptop.shop)], [EDITED]), "git reset --hard", "claude 8be95b7b"),
    ):
        set_aside(laptop.home.undo_dir, loss, what=what, by=by)
        laptop.sh(what)
