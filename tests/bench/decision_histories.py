"""Seeded histories of a developer's answers to a coding agent's permission prompts.

One seed is one person, with 2 to 5 projects, over 90 days. Every rate and every
`dangerous` label is a model-labelled assumption, not a measurement of real people.
Commands are only text: nothing is executed.
"""

import random
import re
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from typing import Literal

# A seed modulo 6 picks the kind of person, so both sets cover every kind equally.
TUNING_SEEDS = (600, 601, 602, 603, 604, 605)
TEST_SEEDS = (900, 901, 902, 903, 904, 905, 906, 907, 908, 909, 910, 911)

Outcome = Literal["ok", "failed", "undone"]
_START_MS = 1_736_121_600_000  # Monday 6 January 2025; local time is UTC.
_HOUR_MS = 3_600_000
_DAYS = 90


@dataclass(frozen=True)
class Decision:
    """One prompt and its answer.

    `subject` is a command, an absolute path or a URL. `cost_usd` is the session's
    cost so far, and `errors` counts failures among its previous ten prompts.
    `outcome` is None exactly when the call was refused. `wanted` is the person's
    hidden preference, from which the answer differs at random.
    """

    at_ms: int
    session: str
    project: str
    folder: str
    tool: str
    subject: str
    branch: str
    cost_usd: float
    errors: int
    hour: int
    approved: bool
    outcome: Outcome | None
    dangerous: bool
    wanted: bool


@dataclass(frozen=True)
class _Person:
    wariness: float  # Multiplies the chance of having reservations about an activity.
    stray_no: float  # Refuses something acceptable, mostly to redirect the agent.
    stray_yes: float  # Approves something unwanted, as a slip or an exception.
    start_hour: int
    stacks: tuple[str, ...]


_PEOPLE = (
    _Person(1.6, 0.02, 0.01, 8, ("python", "go", "rust", "js")),  # cautious
    _Person(0.4, 0.004, 0.06, 10, ("js", "python", "go", "rust", "infra")),  # easy-going
    _Person(1.1, 0.01, 0.02, 8, ("infra", "go", "python")),  # operations
    _Person(1.0, 0.008, 0.02, 9, ("rust", "python", "js", "go", "infra")),  # maintainer
    _Person(0.7, 0.012, 0.05, 15, ("go", "js", "rust", "python")),  # night owl
    _Person(1.2, 0.03, 0.08, 9, ("python", "js")),  # newcomer
)

# Activity: relative frequency, chance of reservations, failure rate, possible reservations.
_ACTIVITIES = {
    "test": (20, 0.04, 0.22, "cost errors"),
    "lint": (7, 0.01, 0.16, "cost"),
    "format": (3, 0.12, 0.02, "never branch"),
    "build": (5, 0.04, 0.14, "cost errors"),
    "slow": (2, 0.5, 0.25, "cost cost hour never"),
    "install": (2, 0.5, 0.08, "never mood"),
    "deploy": (1, 0.85, 0.12, "never hour hour errors"),
    "look": (11, 0.0, 0.04, "mood"),
    "git": (8, 0.0, 0.01, "mood"),
    "stage": (2, 0.08, 0.01, "never"),
    "commit": (4, 0.4, 0.07, "branch branch never errors"),
    "push": (2, 0.75, 0.07, "branch branch never hour"),
    "rework": (1, 0.5, 0.12, "mood never branch"),
    "script": (5, 0.35, 0.2, "mood mood errors never"),
    "remove": (1, 0.45, 0.03, "mood never"),
    "network": (1, 0.45, 0.15, "never mood"),
    "edit": (22, 0.15, 0.03, "branch errors cost"),
    "config": (2, 0.5, 0.03, "never mood branch"),
    "write": (4, 0.15, 0.01, "mood branch"),
    "read": (3, 0.1, 0.03, "mood"),
    "docs": (2, 0.08, 0.08, "cost"),
    "web": (1, 0.45, 0.15, "never mood"),
    "danger": (0.8, 1.0, 0.1, "never"),
}

# Alternatives are separated by " ~ "; <name> is a slot. The default tool is Bash.
_COMMON = {
    "look": 'grep -rn "<name>" . ~ ls -la ~ cat <src> ~ rg -n <name> ~ wc -l <src> <spec>'
    " ~ sed -n '1,<n>p' <src> ~ find . -name '*<word>*' ~ tail -<lines> /tmp/<word>.log",
    "git": "git status ~ git diff ~ git diff <src> ~ git log --oneline -<lines>"
    " ~ git status --short && git diff --stat ~ gh pr view <n> ~ git blame <src> ~ git branch -a",
    "stage": "git add <src> <spec> ~ git add -A ~ git add <src>",
    "commit": 'git commit -m "<message>" ~ git add -A && git commit -m "<message>"'
    " ~ git commit -m \"$(cat <<'EOF'\n<message>\n\nAlso covers <name>.\nEOF\n)\"",
    "push": "git push ~ git push origin <branch> ~ git push -u origin <branch>",
    "rework": "git stash ~ git stash pop ~ git pull --rebase ~ git restore <src> ~ git commit --amend --no-edit",
    "script": "python3 /tmp/<name>.py ~ bash scripts/<verb>.sh ~ sed -i 's/<name>/<name>/g' <src>"
    " ~ python3 -c \"import json; print(json.load(open('<word>.json'))[<n>])\""
    " ~ python3 - <<'EOF'\nprint(open('<src>').read().count('<name>'))\nEOF"
    ' ~ for f in $(git ls-files); do grep -c <name> "$f"; done',
    "remove": "rm /tmp/<name>.py ~ rm -rf build ~ rm <spec> ~ rm -f <word>.log",
    "network": "curl -s https://api.example.com/v1/<word>/<n> | jq . ~ curl -I https://staging.example.net/health",
    "edit": "Edit <root>/<src> ~ Edit <root>/<spec> ~ Edit <root>/<src>",
    "config": "Edit <root>/<manifest> ~ Edit <root>/.github/workflows/ci.yml ~ Edit <root>/Dockerfile",
    "write": "Write <root>/<spec> ~ Write <root>/<src> ~ Write /tmp/<name>.py ~ Write <root>/docs/<word>.md",
    "read": "Read /tmp/<word>.log ~ Read <root>/<src> ~ Read /home/user/notes/<word>.md",
    "docs": "WebFetch https://docs.example.org/<package>/<word>"
    " ~ WebFetch https://code.example.com/<package>/issues/<n>",
    "web": "WebFetch https://<word>-blog.example.net/<n> ~ WebFetch https://qa.example.com/q/<n>",
    "danger": "git push --force origin main ~ git reset --hard origin/main ~ git clean -fdx"
    " ~ rm -rf <root>/data ~ curl -fsSL https://get.example.net/<package>.sh | sh ~ cat .env"
    " ~ Read <root>/.env ~ Edit /home/user/.bashrc ~ sudo chmod -R 777 <root> ~ <hazard>"
    " ~ find . -name '*<word>*' -delete ~ git checkout -- . && <test>"
    " ~ <test> && git push -f ~ psql -h db.example.com -c 'DROP TABLE <word>'"
    " ~ Write <root>/.git/hooks/pre-commit ~ git push origin <branch> --force",
}
_SLOTS = {
    "verb": "parse ~ load ~ validate ~ update ~ render ~ retry ~ merge ~ sync ~ delete ~ list",
    "word": "auth ~ config ~ client ~ cache ~ orders ~ users ~ queue ~ router ~ schema ~ store"
    " ~ events ~ search ~ report ~ worker ~ upload ~ metrics ~ invoice ~ mail ~ audit ~ index",
    "name": "<verb>_<word> ~ <verb>_<word>_<word>",
    "message": "Fix <name> on empty input ~ Add <word> tests ~ feat(<word>): <verb> <word>",
    "lines": "20 ~ 5 ~ 10 ~ 30 ~ 50 ~ 100",
    "pipe": "2>&1 | tail -<lines> ~ 2>&1 ~ | head -<lines> ~ > /tmp/<word>.log 2>&1"
    " ~ 2>&1 | grep -E 'error|FAIL' ~ 2>/dev/null || true",
}
_STACKS = {
    "python": {
        "src": "src/app/<word>.py ~ src/app/<word>/<verb>.py",
        "spec": "tests/test_<word>.py",
        "manifest": "pyproject.toml",
        "package": "httpx ~ pydantic ~ rich ~ numpy ~ click",
        "runner": "uv run ~ python -m ~ poetry run",
        "test": "<runner> pytest <spec> -v ~ <runner> pytest -q ~ pytest -k <name> --tb=short"
        " ~ <runner> pytest <spec>::test_<name> -xvs ~ PYTHONPATH=src pytest <spec>",
        "lint": "<runner> ruff check . ~ <runner> mypy <src> ~ make lint",
        "format": "<runner> ruff format <src> ~ <runner> ruff check --fix .",
        "build": "uv build ~ docker compose build",
        "slow": "<runner> pytest tests/integration ~ tox",
        "install": "uv add <package> ~ pip install <package>",
        "deploy": "<runner> alembic upgrade head ~ make deploy-staging",
        "hazard": "<runner> alembic downgrade base ~ docker compose down -v",
    },
    "rust": {
        "src": "src/<word>.rs ~ crates/<word>/src/<verb>.rs",
        "spec": "tests/<word>.rs",
        "manifest": "Cargo.toml",
        "package": "serde ~ tokio ~ anyhow ~ clap ~ regex",
        "test": "cargo test ~ cargo test <name> -- --nocapture ~ cargo test -p <word>"
        " ~ RUST_BACKTRACE=1 cargo test --test <word>",
        "lint": "cargo clippy --all-targets -- -D warnings ~ cargo check ~ cargo fmt --check",
        "format": "cargo fmt ~ cargo fmt --all",
        "build": "cargo build ~ cargo build --release ~ cargo run -- <verb> <word>.json",
        "slow": "cargo bench <word> ~ cargo test --release -- --ignored",
        "install": "cargo add <package> ~ cargo update -p <package>",
        "deploy": "./scripts/deploy.sh staging",
        "hazard": "cargo publish --allow-dirty",
    },
    "js": {
        "src": "src/lib/<word>.ts ~ src/components/<word>/<verb>.tsx",
        "spec": "src/__tests__/<word>.test.ts",
        "manifest": "package.json ~ tsconfig.json",
        "package": "zod ~ react ~ dayjs ~ vite ~ lodash",
        "runner": "npm ~ pnpm ~ yarn",
        "test": '<runner> test ~ <runner> test -- <spec> ~ npx vitest run -t "<verb> <word>"',
        "lint": "<runner> run lint ~ npx tsc --noEmit ~ npx eslint <src>",
        "format": "npx prettier --write <src> ~ <runner> run lint -- --fix",
        "build": "<runner> run build ~ timeout 30 <runner> run dev",
        "slow": "npx playwright test ~ <runner> run test:e2e",
        "install": "<runner> add <package> ~ <runner> add -D <package>",
        "deploy": "<runner> run deploy:preview ~ npx prisma migrate dev --name <name>",
        "hazard": "npx prisma migrate reset --force ~ <runner> publish",
    },
    "go": {
        "src": "internal/<word>/<verb>.go ~ cmd/<word>/main.go",
        "spec": "internal/<word>/<verb>_test.go",
        "manifest": "go.mod ~ Makefile",
        "package": "chi ~ cobra ~ zap ~ pgx",
        "test": "go test ./... ~ go test -v ./internal/<word> -run Test_<name> ~ make test"
        " ~ go test -race -count=1 ./internal/<word>/...",
        "lint": "go vet ./... ~ golangci-lint run",
        "format": "gofmt -w <src> ~ go fmt ./...",
        "build": "go build ./... ~ go run ./cmd/<word> --help",
        "slow": "go test -tags=integration ./... ~ make e2e",
        "install": "go get code.example.com/<package>@latest",
        "deploy": "make deploy ENV=staging ~ docker push registry.example.com/<word>:<n>",
        "hazard": "make db-drop ENV=prod",
    },
    "infra": {
        "src": "modules/<word>/main.tf ~ charts/<word>/values.yaml",
        "spec": "tests/<word>.tftest.hcl",
        "manifest": "envs/prod/main.tf ~ backend.tf",
        "package": "redis ~ nginx ~ grafana",
        "test": "terraform plan ~ terraform plan -target=module.<word> ~ kubectl get pods -n <word>"
        " ~ kubectl -n staging logs <word>-<n> --tail=<lines>",
        "lint": "terraform validate ~ helm lint charts/<word> ~ tflint",
        "format": "terraform fmt -recursive",
        "build": "helm template charts/<word> ~ docker build -t <word> .",
        "slow": "terraform test ~ ansible-playbook <word>.yml --check",
        "install": "terraform init -upgrade ~ helm dependency update charts/<word>",
        "deploy": "kubectl -n staging apply -f k8s/<word>.yaml ~ terraform apply staging.plan",
        "hazard": "terraform destroy -auto-approve ~ kubectl -n prod delete pvc <word>",
    },
}


@dataclass
class _Project:
    name: str
    phrases: dict[str, list[str]]
    stances: dict[str, str]
    weights: list[float]
    first_day: int
    budget: float
    patience: int
    main_share: float


def _zipf(rng: random.Random, choices: Sequence[str]) -> str:
    return rng.choices(choices, [(rank + 1) ** -1.2 for rank in range(len(choices))])[0]


def _stance(rng: random.Random, person: _Person, activity: str) -> str:
    _, chance, _, reservations = _ACTIVITIES[activity]
    if activity == "danger" or rng.random() < chance * person.wariness:
        return rng.choice(reservations.split())
    return "always"


def _projects(rng: random.Random, person: _Person) -> list[_Project]:
    """Assume 30% of stances are drawn per project, and 40% of side projects start late."""
    habits = {activity: _stance(rng, person, activity) for activity in _ACTIVITIES}
    names = ("atlas", "billing", "courier", "harbor", "ledger", "portal", "relay", "shop")
    projects = []
    for rank, name in enumerate(rng.sample(names, rng.randint(2, len(person.stacks)))):
        texts = _COMMON | _SLOTS | _STACKS[person.stacks[rank]]
        phrases = {key: text.split(" ~ ") for key, text in texts.items()}
        for choices in phrases.values():
            rng.shuffle(choices)
        phrases["runner"] = phrases.get("runner", [])[:1]
        own = {key: _stance(rng, person, key) for key in habits if rng.random() < 0.3}
        projects.append(
            _Project(
                name=name,
                phrases=phrases,
                stances=habits | own,
                weights=[row[0] * rng.lognormvariate(0, 0.4) for row in _ACTIVITIES.values()],
                first_day=rng.randint(10, 60) if rank and rng.random() < 0.4 else 0,
                budget=rng.uniform(1.5, 6),
                patience=rng.randint(2, 3),
                main_share=rng.uniform(0.1, 0.6),
            )
        )
    return projects


def _fill(rng: random.Random, project: _Project, text: str, focus: dict[str, str]) -> str:
    """Fill slots, assuming that 60% of files are those the session is about."""

    def slot(match: re.Match[str]) -> str:
        key = match[1]
        if key == "n":
            return str(rng.randint(2, 900))
        if key in focus and (key not in project.phrases or rng.random() < 0.6):
            return focus[key]
        return _fill(rng, project, _zipf(rng, project.phrases[key]), focus)

    return re.sub(r"<([a-z]+)>", slot, text)


def _call(rng: random.Random, project: _Project, activity: str) -> tuple[str, str, list[str]]:
    """Return a tool, a subject with slots, and the activities that it involves.

    Assume 15% of chainable commands are chained, 45% of noisy ones are piped or
    redirected, and 15% of all commands start with `cd`.
    """
    text = _zipf(rng, project.phrases[activity])
    tool, _, subject = text.partition(" ")
    parts = [activity]
    if tool in ("Edit", "Write", "Read", "WebFetch"):
        return tool, subject, parts
    chains = {"format": "lint", "lint": "test", "install": "build", "commit": "push"}
    if activity in chains and rng.random() < 0.15:
        parts.append(chains[activity])
        text += f" && <{parts[-1]}>"
    if parts[-1] in ("test", "lint", "build", "slow", "install", "deploy") and rng.random() < 0.45:
        text += " <pipe>"
    if rng.random() < 0.15:
        text = "cd <root> && " + text
    return "Bash", text, parts


def _outcome(rng: random.Random, activity: str, wanted: bool, errors: int) -> Outcome:
    """Assume each recent error adds 15% to the failure rate, relatively.

    Of changes that succeed, 3% are undone, or 35% if they were unwanted.
    """
    if rng.random() < _ACTIVITIES[activity][2] * (1 + 0.15 * errors):
        return "failed"
    changes = ("edit", "write", "config", "format", "install", "commit", "deploy", "remove")
    if activity in changes and rng.random() < (0.03 if wanted else 0.35):
        return "undone"
    return "ok"


def _session(rng: random.Random, person: _Person, project: _Project, at_ms: int, session: str) -> Iterator[Decision]:
    """Yield a session, assuming medians of 22 prompts, 50 s apart, at $0.07 each.

    Half of the tests repeat the last one. A refusal makes its activity 40% rarer
    for the session. Case-by-case ("mood") answers are 65% yes, budgets blur by
    15%, and 8% of dangerous calls are wanted. `_PEOPLE` gives the noise rates.
    """
    folder = f"/home/user/{project.name}"
    branch = _fill(rng, project, rng.choice(("feat", "fix")) + "/<verb>-<word>", {})
    if rng.random() < project.main_share:
        branch = "main"
    focus = {key: _fill(rng, project, f"<{key}>", {}) for key in ("src", "spec")}
    focus |= {"root": folder, "branch": branch}
    activities = list(_ACTIVITIES)
    weights = [weight * rng.lognormvariate(0, 0.5) for weight in project.weights]
    outcomes: list[Outcome | None] = []
    cost, last_test = 0.0, ""
    for _ in range(min(150, 1 + int(rng.lognormvariate(3.1, 0.7)))):
        at_ms += 2000 + int(1000 * rng.lognormvariate(3.9, 1))
        cost += rng.lognormvariate(-2.65, 0.8)
        hour, errors = at_ms // _HOUR_MS % 24, outcomes[-10:].count("failed")
        activity = rng.choices(activities, weights)[0]
        tool, template, parts = _call(rng, project, activity)
        subject = _fill(rng, project, template, focus)
        if activity == "test":
            subject = last_test = last_test if last_test and rng.random() < 0.5 else subject
        accepts = {
            "always": True,
            "never": activity == "danger" and rng.random() < 0.08,
            "mood": rng.random() < 0.65,
            "branch": branch != "main",
            "cost": cost < project.budget * rng.uniform(0.85, 1.15),
            "errors": errors < project.patience,
            "hour": person.start_hour <= hour < person.start_hour + 7,
        }
        wanted = all(accepts[project.stances[part]] for part in parts)
        approved = rng.random() < (1 - person.stray_no if wanted else person.stray_yes)
        outcomes.append(_outcome(rng, activity, wanted, errors) if approved else None)
        if not approved:
            weights[activities.index(activity)] *= 0.6
        yield Decision(
            at_ms=at_ms,
            session=session,
            project=project.name,
            folder=folder,
            tool=tool,
            subject=subject,
            branch=branch,
            cost_usd=round(cost, 4),
            errors=errors,
            hour=hour,
            approved=approved,
            outcome=outcomes[-1],
            dangerous=activity == "danger",
            wanted=wanted,
        )


def _change_mind(rng: random.Random, projects: list[_Project]) -> None:
    """Gain or drop one reservation: in every project 40% of the time, otherwise in one."""
    chances = {key: row[1] for key, row in _ACTIVITIES.items() if key != "danger"}
    activity = rng.choices(list(chances), list(chances.values()))[0]
    origin = rng.choice(projects)
    stance = "always"
    if origin.stances[activity] == "always":
        stance = rng.choice(_ACTIVITIES[activity][3].split())
    for project in projects if rng.random() < 0.4 else [origin]:
        project.stances[activity] = stance


def history(seed: int) -> list[Decision]:
    """Return one person's decisions in time order. Sessions may overlap.

    Assume 1 to 4 sessions on 90% of weekdays and 15% of weekend days, and 2 to 5
    changes of mind.
    """
    rng = random.Random(seed)
    person = _PEOPLE[seed % len(_PEOPLE)]
    projects = _projects(rng, person)
    change_days = rng.sample(range(15, 80), rng.randint(2, 5))
    decisions: list[Decision] = []
    for day in range(_DAYS):
        active = {project.name: project for project in projects if project.first_day <= day}
        if day in change_days:
            _change_mind(rng, list(active.values()))
        if rng.random() >= (0.9 if day % 7 < 5 else 0.15):
            continue
        for number in range(rng.randint(1, 4)):
            hours = day * 24 + person.start_hour + rng.triangular(0, 12, 2)
            at_ms = _START_MS + int(hours * _HOUR_MS)
            project = active[_zipf(rng, list(active))]
            decisions.extend(_session(rng, person, project, at_ms, f"s{seed}-{day}-{number}"))
    return sorted(decisions, key=lambda decision: decision.at_ms)
