"""Task files and plans as people write them: those of claudectl and anthrex, and one of each kind of HiveMesh."""

CLAUDECTL_TOML = """\
[[task]]
name        = "auth-middleware"
role        = "backend"
cwd         = "./services"
prompt      = "Add JWT auth middleware to all API routes"
model       = "sonnet"
budget_usd  = 3.00
max_retries = 2
timeout_min = 45

  [[task.verify]]
  run  = "cargo test --all-targets"            # exit code is the verdict

  [[task.verify]]
  brain = "Review the diff for auth-coverage gaps. PASS or FAIL with reasons."
                                                # routed to the local brain — free

  [[task.verify]]
  agent = "Adversarial review: find a request that bypasses the middleware."
  model = "haiku"                               # headless claude -p, own budget
  budget_usd = 0.25
"""
CLAUDECTL_JSON = """\
{
  "tasks": [
    { "name": "auth", "cwd": "./backend", "prompt": "Add JWT auth middleware" },
    { "name": "tests", "cwd": "./backend", "prompt": "Update API tests. Previous: {{auth.stdout}}", "depends_on": ["auth"] },
    { "name": "docs", "cwd": "./docs", "prompt": "Document the new auth flow", "depends_on": ["auth"] }
  ]
}
"""  # noqa: E501
ANTHREX_PLAN = r"""
goal = "Add an export"
max_writers = 4
max_bounces = 3

[profile]
modules = ["crates/*"]
hub = ["crates/proto/**"]
check = "cargo test --workspace"
single_test = "cargo test -- --exact {test}"
test_passed = 'test {test} \.\.\. ok'
setup = "cargo fetch"
[profile.env]
CARGO_TARGET_DIR = "{worktree}/target"

[[task]]
id = "t1"
title = "The format"
kind = "code"
size = "M"
interface_change = false
test_mode = "tdd"
test_mode_reason = ""
owns = ["crates/export/src/csv.rs"]
deps = []
priority = 0
brief = "Write rows as CSV."
acceptance = ["commas are quoted"]
test_to_write = "csv::quotes_commas"
[task.route]
runtime = "claude"
model = "sonnet"
effort = "high"
[task.budget]
tool_calls = 120
minutes = 45

[[task]]
id = "t2"
title = "Other formats"
kind = "research"
size = "S"
deps = ["t1"]
brief = "Which other formats do users ask for?"
acceptance = ["a list"]
"""
TASK_FILE = """\
[[task]]
name = "auth"
run = "./generate.sh"

[[task]]
name = "tests"
after = ["auth"]                    # or depends_on
prompt = "Update the API tests. {{auth.message}}"
on = "any"
where = "agent=claude"
budget_usd = 3.0
max_retries = 2
timeout_min = 45
protect = ["ci/**"]
  [[task.verify]]
  run = "pytest -q"
  red_before = true
  [[task.verify]]
  agent = "Find a request that passes without a token."
  budget_usd = 0.25
"""
GOAL = """\
goal = "rate limit the login"
decided = ["per account, not per address"]   # must be there, may be empty
out_of_scope = ["captcha"]
requirement = [{ id = "R1", text = "the 6th try within a minute is refused" }]
[[task]]
id = "t1"
owns = ["auth/limit.py", "tests/test_limit.py"]
brief = "..."
done_when = ["..."]
how = { size = "S", test = "tdd", needs = [], covers = ["R1"], stage = 1, replaces = "" }
"""
PLANS = (CLAUDECTL_TOML, CLAUDECTL_JSON, ANTHREX_PLAN, TASK_FILE, GOAL)
