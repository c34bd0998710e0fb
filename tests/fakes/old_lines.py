"""A command line for each row of the table of claudectl and anthrex, by the test that runs it."""

ASKING = {
    "claudectl": "fleet",
    "claudectl -l --filter-status=waiting": "fleet --status your_turn",
    "claudectl relay fleet --all": "fleet --all",
    "claudectl relay invite": "invite",
    "claudectl relay discover": "discover",
    "claudectl relay connect mini 127.0.0.1:9": "connect mini 127.0.0.1:9",
    "claudectl relay peers": "peers",
    (
        'claudectl relay delegate mac-mini "run the full test suite" --cwd ~/run'
    ): "delegate mac-mini 'run the full test suite'",
    "claudectl relay delegate mini x --git-ref main --detach": "delegate mini x --ref main --detach",
    "claudectl relay status": "tasks",
    "claudectl relay interrupt --peer mini a stop": "cancel a",
    "claudectl relay interrupt a nudge go on": "say a 'go on'",
    "claudectl relay identity": "mesh identity",
    "claudectl relay forget mini": "peers forget mini",
    "claudectl hive status": "hive status",
    "claudectl hive knowledge": "hive lessons",
    "claudectl access grant --project p --label 'a b' --scopes project.query --expires 30d": (
        "access grant p --label 'a b' --scope query --expires 30d"
    ),
    "claudectl access grant --project=p": "access grant p",
    "claudectl access list": "access list",
    "claudectl access revoke gr_a38487": "access revoke gr_a38487",
    "anthrex ls": "fleet",
    "anthrex ls --dir .": "fleet",
    "anthrex tree": "fleet --tree",
    "anthrex tree --project shop": "fleet --tree --project shop",
    "anthrex tree --all": "fleet --tree --all",
    "anthrex daemon status": "status",
}
"""Lines that only ask the node, with their counterparts."""
WITH_NODES = {
    "anthrex daemon start --foreground": "reachable at",
    "claudectl relay serve --listen 127.0.0.1:0": "reachable at",
    "anthrex daemon start": "reachable at",
    "claudectl relay join LINK": "joined",
    "claudectl relay connect ADDRESS": "mini",
    "claudectl --config": "tasks.slots",
    "claudectl --budget 5 --kill-on-budget": "limit usd=5 per=session then=end",
    "claudectl --stats --since 24h": "limit usd=5",
    "claudectl --policy init": "created",
    "claudectl --policy": "git push",
    'claudectl --brain-query --tool Bash --tool-input "git push -f"': '"verdict":"deny"',
    "claudectl --notify": "then=notify",
    "claudectl --webhook URL --webhook-on NeedsInput,Finished": "status=ended then=webhook:***",
    "claudectl --hooks": "then=notify",
    "claudectl coord events": "rule.added",
    "claudectl supervisor drain": "on hold",
    "claudectl supervisor undrain": "released",
    "claudectl supervisor metrics 127.0.0.1:0": "serving",
    "claudectl init --non-interactive": "claude",
    "claudectl --init --upgrade --yes": "up to date",
    "claudectl doctor": "hooks",
    "claudectl --doctor": "hooks",
    "claudectl --uninstall --yes": "removed",
    "claudectl access audit --verify": "intact",
    "claudectl query serve --listen 127.0.0.1:0": "127.0.0.1:",
    "claudectl query stdio other": "other has no index",
    "anthrex daemon stop": "stopped",
    "claudectl --headless": "events --follow",
}
"""Lines that run in this order on a real machine, with a part of what each prints."""
WITH_DECISIONS = {
    "claudectl --brain --auto-run": "gate auto",
    "claudectl --brain": "gate advise",
    "claudectl --mode off": "gate off",
    "claudectl --mode=on": "gate advise",
    "claudectl --mode auto": "gate auto",
    "claudectl --mode status": "gate status",
    "claudectl --brain-review": "gate review",
    "claudectl --brain-export": "gate decisions --export md",
    "claudectl --brain-export json --project acme": "gate decisions --export json --project acme",
    "claudectl --pid 77 --brain-export json": "gate decisions --export json --pid 77",
    "claudectl --brain --insights off": "config set gate.insights off",
    "claudectl --brain --insights on": "config set gate.insights on",
    "claudectl --insights status": "config get gate.insights",
    "claudectl --brain --insights": "gate insights",
    "claudectl --brain-stats impact": "stats impact",
    "claudectl --brain-stats learning-curve --since 7d": "stats learning --since 7d",
    "claudectl hive distill": "hive distill",
    "claudectl hive curriculum": "hive curriculum",
    "anthrex lessons list --all": "lessons list --all --project old",
    "anthrex lessons approve ID --yes": "lessons approve ID",
    "anthrex lessons reject ID --yes": "lessons reject ID",
    "anthrex lessons forget ID --yes": "lessons forget ID",
}
"""Lines that run in this order on a machine with decisions and a lesson, with their counterparts."""
WITH_TERMINALS = {
    "anthrex new --runtime claude --name api": "new --agent claude --name api",
    'anthrex new --runtime codex --worktree fix-login --prompt "fix the flaky login test"': (
        "new --agent codex --worktree fix-login --prompt 'fix the flaky login test'"
    ),
    "anthrex --dir backend new --runtime shell --name sh": "new --agent shell --name sh --dir backend",
    "anthrex ls": "fleet",
    "anthrex tree --project .": "fleet --tree --project shop",
    "anthrex attach api": "tui --keys anthrex api",
    "anthrex": "tui --keys anthrex",
    "anthrex rename sh web": "rename sh web",
    "anthrex restart web": "restart web",
    "anthrex kill web": "kill web",
    "anthrex rm web": "rm web",
    "anthrex rm ID --worktree --force": "rm ID --worktree --force",
    "anthrex daemon stop": "down --terminals",
    'claudectl --new --cwd ./backend --prompt "Add auth"': "new --agent claude --cwd ./backend --prompt 'Add auth'",
    "claudectl --resume ID --cwd ./backend": "new --agent claude --resume ID --cwd ./backend",
    "claudectl": "tui --keys claudectl",
}
"""Lines that ``tests/process/cli/test_old_terminal_lines.py`` runs in a repository, with their counterparts."""
WITH_JOBS = {
    (
        'claudectl supervisor submit --name "auth-middleware" --cwd ~/work/services --prompt "Add JWT" --role backend '
        "--budget-usd 3.00"
    ): (
        "job add --detach --name auth-middleware --cwd '~/work/services' --prompt 'Add JWT' --role backend "
        "--budget-usd 3.00"
    ),
    "claudectl supervisor run tasks.toml --dry-run": "job run --detach tasks.toml --dry-run",
    "claudectl supervisor status --state RUNNING": "job list --state running",
    "claudectl supervisor status --state DONE": "job list --state ready",
    "claudectl supervisor logs ID": "job show --log ID",
    "claudectl supervisor cancel ID": "job cancel ID",
    "claudectl supervisor init --force": "job init --force",
    "claudectl supervisor validate tasks.toml": "job check tasks.toml",
    "claudectl --run tasks.json": "job run tasks.json --parallel 1",
    "claudectl --run tasks.json --parallel": "job run tasks.json",
    "claudectl --parallel --run tasks.json": "job run tasks.json",
    'claudectl --decompose "Add auth, write tests"': "job start --plan-only 'Add auth, write tests'",
    "anthrex run prs ID": "job prs ID",
    "anthrex run deliver ID": "job deliver ID",
    "anthrex run watch ID --on": "job watch ID",
    "anthrex run edit ID --submit": "job show ID",
    "anthrex run watch ID --off": "job watch ID --off",
    "claudectl supervisor pr ID": "job comment ID",
    (
        'anthrex run start --goal "add a limit" --design full --delivery local --orchestrator codex:x --continue ID '
        "--trust-project"
    ): ("job start --detach --design full --deliver local --lead codex:x --after ID 'add a limit'"),
    "anthrex run start --plan plan.toml": "job start --detach --plan plan.toml",
    "anthrex run start --goal G --design off": "job start --detach --design auto G",
    "anthrex run status": "job list",
    "anthrex run status ID": "job show ID",
    "anthrex run show ID --doc spec": "job show ID --document spec",
    "anthrex run edit-doc ID --file spec.md": "job edit ID spec.md",
    "anthrex run edit ID --file plan.toml": "job change ID plan.toml",
    "anthrex run message ID t1 use the cache": "job say ID/t1 'use the cache'",
    "anthrex run message ID --kind change a,b mind it": (
        "job say ID/a,b 'The plan or the code around your step has changed. mind it'"
    ),
    "anthrex run changes ID --gate spec --note less --no-review": "job changes --gate spec ID less",
    "anthrex run back ID --gate plan --note why": "job back --gate plan ID why",
    "anthrex run resume ID --rebaseline": "job resume ID",
    "anthrex profile detect --trust-project": "profile detect",
    "anthrex profile show --proposed": "profile show",
    "anthrex profile edit hub --unset": "profile edit hub ''",
    """anthrex profile edit check '"make test"'""": "profile edit check 'make test'",
    "anthrex run start --goal G": "job start --detach --design large G",
    "anthrex run promote ID --orchestrator claude": "job promote ID --lead claude",
    (
        "anthrex run show ID --doc spec --version 1 --diff --findings"
    ): "job show ID --document spec --version 1 --diff --findings",
    "anthrex run message ID --kind stop_and_wait t1 why": (
        "job pause ID/t1 --reason 'Your step was paused, and goes on now. The reason was: why'"
    ),
    "anthrex run iterate ID more": "job more ID more",
    "anthrex run reject ID --confirm ID": "job reject ID",
    **{
        f"anthrex run {words}": f"job {words}"
        for words in (
            *(
                "approve ID --gate plan --hold H",
                "changes ID less",
                "rethink ID",
                "back ID",
                "retry ID t1",
                "override ID t1 --reason fine",
            ),
            *("cancel ID", "resume ID", "refresh ID t1", "accept ID --base abcd", "discard ID --reason wrong", "stats"),
        )
    },
    **{
        f"anthrex profile {words}": f"profile {words}"
        for words in ("status", "detect", "show", "use", "confirm", "reject", "edit check make --anyway")
    },
    **{f"anthrex hold {word}": f"hold {word}" for word in ("on", "off", "status")},
}
"""Lines of jobs with their counterparts; ``tests/process/jobs/test_job_commands.py`` runs the main ones."""
WITH_SESSIONS = {
    "claudectl bus role bind planner ~/work/proj-plan": (
        "role bind planner --cwd ~/work/proj-plan",
        "planner@proj-plan is bound",
    ),
    "claudectl bus role bind impl    ~/work/proj-impl": (
        "role bind impl --cwd ~/work/proj-impl",
        "impl@proj-impl is bound",
    ),
    "claudectl bus role list": ("role list", "~/work/proj-plan"),
    'claudectl bus send impl "review the auth diff" --from planner --priority high': (
        "send impl 'review the auth diff' --from planner --priority high",
        "impl",
    ),
    "claudectl bus inbox": ("mail", "review the auth diff"),
    "claudectl bus inbox --role impl --peek": ("mail --role impl --peek", ""),
    "claudectl bus whoami": ("role", "impl@proj-impl"),
    "claudectl bus role bind --self frontend": ("role bind frontend", "frontend@myproject is bound to session"),
    "claudectl bus role bind tester . --pid PID": ("", "tester@myproject is bound to session"),
    "claudectl bus role suggest --top 3": ("role suggest", "ROLE"),
    "claudectl bus stop-hook": ("hook Stop --agent claude", ""),
    "claudectl bus stdio": ("mcp", "jsonrpc"),
    "claudectl bus prune --days 7": ("", "nothing to prune"),
    "claudectl coord prune": ("", "nothing to prune"),
    "claudectl coord claim --session sess_1 --path src/app.rs --mode exclusive": (
        "claim src/app.rs --session sess_1 --mode exclusive",
        "token",
    ),
    "claudectl coord leases": ("claim list", "src/app.rs"),
    "claudectl coord release lease_123": ("claim free lease_123", "src/app.rs"),
    "claudectl coord claim --session sess_1 --path list --mode advisory --reason why": (
        "claim ./list --session sess_1 --mode soft --why why",
        "claimed list",
    ),
    "claudectl coord handoff --from sess_1 --to sess_2 --task task_1 --summary 'Fix path normalization'": (
        "send --kind handoff sess_2 'Fix path normalization' --from sess_1 --goal task_1",
        "",
    ),
    "claudectl coord handoffs": ("mail --kind handoff --all", "Fix path normalization"),
    "claudectl coord accept HANDOFF": ("mail take HANDOFF", ""),
    "claudectl coord raise --type pause --target sess_1 --reason 'lease conflict'": (
        "send sess_1 'lease conflict' --kind pause",
        "",
    ),
    "claudectl coord interrupts": ("mail --kind interrupt --all", "lease conflict"),
    "claudectl coord ack intr_123": ("mail ack intr_123", "done"),
    (
        "claudectl coord raise --type nudge --target sess_2 --reason go --priority low --delivery waiting_only "
        "--dedupe k --expires 600"
    ): ("send sess_2 go --kind nudge --priority low --when idle --dedupe k --ttl 600s", ""),
    "claudectl coord 'interrupts'": ("mail --kind interrupt --all", "nudge"),
    "claudectl coord block --task task_1 --session sess_2 --waiting-for schema --depends-on task_0": (
        "send --kind blocker sess_2 'task_1 waits for: schema (depends on task_0)'",
        "",
    ),
    "claudectl coord blockers": ("mail --kind blocker --all", "task_1 waits for: schema"),
    "claudectl coord unblock BLOCKER": ("mail ack BLOCKER", "done"),
    "claudectl coord 'blockers'": ("mail --kind blocker --all", "no open mail"),
    "claudectl coord events 1 lease_released": ("events --last 1 --event claim.freed", "claim.freed"),
    "claudectl coord memory search two words": ("hive lessons --search 'two words'", "no such lessons"),
    "claudectl coord promote --project myproject": ("hive promote --project myproject", ""),
    "claudectl coord memory": ("hive lessons", ""),
    "claudectl coord context --session sess_1": ("session context sess_1", ""),
    "claudectl coord metrics": ("stats coordination", "claims"),
    "claudectl coord adapters codex": ("doctor --agents", "delivers mail"),
}
"""Lines of ``coord`` and ``bus`` that run in this order with two sessions: their counterpart, and a part of what each
prints.
"""
TRANSLATED = {
    "claudectl init --plugin-only --skip-skills": "init --hooks",
    (
        "claudectl init --non-interactive --skip-plugin --budget 50 --bus-role impl"
    ): "init --no-hooks --weekly-usd 50 --role impl",
    "claudectl --init -s user": "init",
    "claudectl completions zsh": "completion zsh",
    "claudectl query index": "query index",
    "claudectl relay pair": "invite --code",
    "claudectl relay accept CODE mini": "join CODE",
    "claudectl hive on": "config set hive.lessons on",
    "claudectl hive off": "config set hive.lessons off",
    "claudectl hive explore --scope project:shop": "hive lessons --scope project:shop",
    (
        "claudectl hive effectiveness --category workflow --state live --peer ann --min-decided 2 --limit 5"
    ): "hive lessons --class workflow_pattern --state accepted --from ann --limit 5",
    "claudectl hive knowledge --scope universal": "hive lessons --scope global",
    "claudectl hive dead-weight --min-injected 3": "hive lessons --all --state stale",
    "claudectl hive clusters --problem Bash:cargo": "hive lessons --state contested '--search=Bash cargo'",
    "claudectl hive cluster 'Bash:cargo test'": "hive lessons '--search=Bash cargo test'",
    "claudectl hive experts technique --limit 3": "hive trust",
    "claudectl hive review --unfreeze ann": "hive trust ann normal",
    "claudectl hive consent ID --allow-peer ann": "hive share ID --with ann",
    "claudectl hive consent ID --exclude-peer ann": "hive hide ID --from ann",
    "claudectl hive pending --type skill": "skills list",
    "claudectl hive install deploy": "skills install deploy",
    "claudectl --init --dry-run": "init --check",
    "claudectl --focus HighContext": "fleet --focus high-context",
    "claudectl --brain-stats tier": "stats accuracy --by severity",
    "claudectl --brain-stats latency --since 7d": "stats times --since 7d",
    "claudectl --brain-stats incidents": "gate decisions --corrected",
    "claudectl --brain-baseline --tool Bash --top 3": "hive lessons --category permission --search 'Bash(' --limit 3",
    "claudectl --brain-lite conservative": "config set danger deny",
    "claudectl hive archive": "hive lessons --all",
    "claudectl hive welcome": "hive preview",
    "claudectl hive expose ID": "hive share ID",
    "claudectl hive hide --all": "hive hide --global",
    "claudectl hive export": "hive export",
    "claudectl hive import units.json": "hive import units.json",
    "claudectl hive forget ID": "hive forget ID",
    "claudectl hive trust ann 0.9": "hive trust ann high",
    "claudectl --duration 5 --record demo.gif": "tui --keys claudectl --record demo.gif --duration 5s",
    "claudectl --summary": "report --since 24h",
    "claudectl --history": "fleet --status ended",
    "claudectl --autopsy --session /x/ID.jsonl": "session show ID",
    "claudectl --config-template": "config show",
    "claudectl --config-validate": "rules check",
    "claudectl --config-init": "rules init",
    "claudectl --url http://localhost:11434/api/generate": "config set brain.url http://localhost:11434/v1",
    "claudectl --brain-model gemma4:27b": "config set brain.model gemma4:27b",
    "claudectl --brain --brain-eval": "gate drill",
    "claudectl --brain-outcomes --project shop": "gate decisions --project shop",
    "claudectl --brain-baseline": "hive lessons --category permission",
    "claudectl --brain-briefing --project shop": "hive curriculum --project shop",
    "claudectl --brain-garden": "hive export --claude --as md --dry-run",
    "claudectl --brain-garden --apply": "hive export --claude --as md",
    "claudectl --brain-review list": "gate review",
    "claudectl --brain-stats false-approve": "stats accuracy",
    (
        "claudectl -w -i 500 --theme dark --format '{pid} ${cost}'"
    ): "fleet --watch '--format={session:.8} ${cost_usd:.2f}'",
}
"""Lines of claudectl that only become a command which has its own tests."""
ANSWERED = {
    "claudectl --version": "hivemesh ",
    "anthrex --version": "hivemesh ",
    "claudectl man": "hivemesh claudectl",
    "claudectl init --reset": "nothing to reset",
    "claudectl relay disconnect mini": "hivemesh machine remove",
    "claudectl hive accept-mode": "manual",
    "claudectl --brain-prompts": "You review one tool call",
    "claudectl ingest --hook Stop": "by themselves",
    "claudectl help coord claim": "--session",
}
"""Lines that need no node and change nothing, with a part of what each prints."""
IN_THE_WALK = ("claudectl --brain-mark-canonical ID", "claudectl --clean")
"""Lines that ``tests/process/cli/test_claudectl_readme.py`` runs besides those of the README."""
WITH_THE_DRILL = ("claudectl coord eval",)
WITH_THE_DEMO = ("claudectl demo", "claudectl --demo")
README_RULES = """\
[[rules]]
name = "approve-cargo"
match_tool = ["Bash"]
match_command = ["cargo"]
action = "approve"

[[rules]]
name = "deny-rm-rf"
match_command = ["rm -rf"]
action = "deny"

[[rules]]
name = "kill-runaway"
match_cost_above = 20.0
action = "terminate"
"""
"""The three rules in the README of claudectl."""
