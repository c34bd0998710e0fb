"""Plans and task files: every spelling that people have, and the sentences for those that are wrong."""

import json
import tomllib

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st
from msgspec.structs import replace

from node.jobs.plan.checks import WISHES, check_graph, find_problems
from node.jobs.plan.errors import PlanError
from node.jobs.plan.fields import TEXT_CHARS_MAX
from node.jobs.plan.grammar import parse_plan_untrusted
from node.jobs.plan.placeholders import Placeholder, split_prompt
from node.jobs.plan.plan import Plan, Requirement, StepPlan, Verifier
from node.jobs.plan.profile import Profile
from node.jobs.plan.profile_keys import override
from node.jobs.plan.render import to_toml
from node.jobs.plan.size import judge_size, with_sizes
from node.tasks.requester.placement import SYSTEMS, read_requirements
from tests.support.fakes.plans import ANTHREX_PLAN, CLAUDECTL_JSON, CLAUDECTL_TOML, GOAL, PLANS, TASK_FILE

STEP = '[[task]]\nname = "a"\nprompt = "x"\n'


def parse(text, **options):
    return parse_plan_untrusted(text if isinstance(text, bytes) else text.encode(), "f", **options)


def problems(text, **options):
    with pytest.raises(PlanError) as caught:
        parse(text, **options)
    return list(caught.value.problems)


def test_the_toml_of_claudectl_is_read_word_for_word():
    verifiers = (
        Verifier("run", "cargo test --all-targets"),
        Verifier("model", "Review the diff for auth-coverage gaps. PASS or FAIL with reasons."),
        Verifier("agent", "Adversarial review: find a request that bypasses the middleware.", "haiku", 0.25),
    )
    step = StepPlan(
        "auth-middleware", "Add JWT auth middleware to all API routes", cwd="services", role="backend", model="sonnet"
    )
    assert parse(CLAUDECTL_TOML).steps == (
        replace(step, budget_usd=3.0, max_retries=2, timeout_s=2700, verify=verifiers),
    )


def test_the_json_of_claudectl_is_read_word_for_word():
    steps = parse(CLAUDECTL_JSON).steps
    assert [(step.name, step.cwd, step.after) for step in steps] == [
        ("auth", "backend", ()),
        ("tests", "backend", ("auth",)),
        ("docs", "docs", ("auth",)),
    ]
    assert split_prompt(steps[1].prompt) == ("Update API tests. Previous: ", Placeholder("auth", "stdout"))


def test_a_plan_of_anthrex_is_read_and_its_idle_keys_are_named():
    notes = []
    plan = parse(ANTHREX_PLAN, notes=notes, profile=Profile())
    first, second = plan.steps
    assert (first.agent, first.model, first.effort, first.timeout_s, first.test, first.size) == (
        "claude",
        "sonnet",
        "high",
        2700,
        "tdd",
        "M",
    )
    assert first.done_when == ("commas are quoted", "the test csv::quotes_commas passes")
    assert (second.owns, second.after, plan.parallel) == ((), ("t1",), 4)
    profile = override(Profile(), plan.profile)
    assert (profile.test_one, profile.test_passed, profile.env) == (
        "cargo test -- --exact {test}",
        "test {test} ... ok",
        {"CARGO_TARGET_DIR": "./target"},
    )
    assert notes == ["f: these keys have no effect here: tool_calls, setup, modules, max_bounces"]


def test_a_goal_is_read_from_an_agent_too():
    step = StepPlan(
        "t1",
        "...",
        owns=("auth/limit.py", "tests/test_limit.py"),
        covers=("R1",),
        done_when=("...",),
        size="S",
        test="tdd",
    )
    requirement = Requirement("R1", "the 6th try within a minute is refused")
    expected = Plan(
        (step,),
        goal="rate limit the login",
        decided=("per account, not per address",),
        out_of_scope=("captcha",),
        requirements=(requirement,),
    )
    assert parse(GOAL, by_agent=True, profile=Profile()) == expected


@pytest.mark.parametrize("text", PLANS)
def test_a_plan_is_the_same_in_every_form(text):
    plan = parse(text)
    assert parse(to_toml(plan)) == plan
    assert check_graph(plan) == []
    for encoding in ("utf-8-sig", "utf-16"):
        assert parse(text.replace("\n", "\r\n").encode(encoding)) == plan
    if text is not CLAUDECTL_JSON:
        assert parse(json.dumps(tomllib.loads(text))) == plan


@settings(max_examples=60, deadline=None)
@given(
    st.text(
        st.one_of(
            st.sampled_from("\"'\\\n\r\t#\x1b\u202e"),
            st.characters(min_codepoint=1, exclude_categories=["Cs"], exclude_characters="{"),
        )
    )
)
def test_any_text_is_written_back_as_itself_and_harmless_to_a_terminal(text):
    plan = Plan((StepPlan("a", f"x{text}", verify=(Verifier("model", f"{text}x", "m"),)),))
    assert parse(to_toml(plan)) == plan
    assert to_toml(plan).replace("\n", "").isprintable()


@pytest.mark.parametrize(
    ("written", "expected"),
    [
        ('"make"', Verifier("run", "make")),
        ('["make"]', Verifier("run", "make")),
        ('{ command = "make", timeout_min = 0.5 }', Verifier("run", "make", timeout_s=30)),
        ('[{ model = "ok?" }]', Verifier("model", "ok?")),
        ('[{ brain = "ok?", model = "m" }]', Verifier("model", "ok?", "m")),
        ('[{ kind = "run", command = "make" }]', Verifier("run", "make")),
        ('[{ kind = "agent", prompt = "ok?", model = "m" }]', Verifier("agent", "ok?", "m")),
    ],
)
def test_every_spelling_of_a_verifier(written, expected):
    assert parse(f"{STEP}verify = {written}").steps[0].verify == (expected,)


def test_json_may_be_a_bare_list_with_nulls_and_names_with_spaces():
    plan = parse(
        '[{"name": "add auth", "prompt": "x", "cwd": null, "retries": 9}, {"id": "b", "brief": "{{add auth.diff}}"}]'
    )
    assert [(step.name, step.after, step.max_retries) for step in plan.steps] == [
        ("add-auth", (), 4),
        ("b", ("add-auth",), None),
    ]
    assert problems('[\n{"name": "a", "prompt": "x"},\n{"name": "b",\n"promt": "x"}]') == [
        "f:4: unknown key 'promt'; did you mean 'prompt'?"
    ]


def test_braces_of_other_languages_stay_text():
    text = "{{ name }} {{user.name}} ${{ env.message }} {{.State.diff}} "
    assert split_prompt(parse(STEP.replace('"x"', f"'{text}\\{{{{error.message}}}}'")).steps[0].prompt) == (
        text + "{{error.message}}",
    )


@pytest.mark.parametrize(
    ("text", "sentence"),
    [
        (
            f'{STEP}after = ["b"]\n[[task]]\nname = "b"\nrun = "x"\nneeds = "a"',
            "f:4: tasks wait for each other in a cycle: 'a' after 'b' after 'a'",
        ),
        (f'{STEP}after = "a"', "f:4: tasks wait for each other in a cycle: 'a' after 'a'"),
        (
            TASK_FILE.replace('["auth"]', '[\n  "auht",\n]'),
            "f:8: 'tests' comes after 'auht', but no task has that name; did you mean 'auth'?",
        ),
        (
            CLAUDECTL_JSON.replace('flow", "depends_on', 'flow", "depends'),
            "f:5: unknown key 'depends'; did you mean 'depends_on'?",
        ),
        (TASK_FILE.replace("red_before", "redbefore"), "f:17: unknown key 'redbefore'; did you mean 'red_before'?"),
        (
            TASK_FILE.replace(".message", ".output"),
            "f:8: '{{auth.output}}': a task gives its message, stdout or diff, not 'output'",
        ),
        (
            TASK_FILE.replace("{{auth", "{{autth"),
            "f:8: '{{autth.message}}': no task is named 'autth'; did you mean 'auth'?",
        ),
        (
            STEP.replace('"x"', '"""\n[[task]]\nname = "\n"""') + "# [[task]]\nsize = 3",
            "f:8: 'size' takes text in quotes, not 3",
        ),
        (TASK_FILE.replace("{{auth.message}}", "{{auth.diff}}" * 33), "f:8: 'tests' has more than 32 placeholders"),
        (STEP + STEP.replace('"a"', '"A"'), "f:5: two tasks are named 'A'"),
        ('\n[[task]]\nprompt = "x"', "f:2: a task has no 'name'"),
        (STEP.replace('"a"', '"#/"'), "f:2: '#/' cannot be a name; use up to 64 letters, digits, - and _"),
        ('[[task]]\nname = "a"', "f:1: 'a' needs a 'prompt' for an agent, or a command to 'run'"),
        (f'{STEP}brief = "y"', "f:4: 'brief' and 'prompt' mean the same; keep one"),
        (f"{STEP}budget_usd = nan", "f:4: 'budget_usd' is a number from 0.0001 to 100000, not nan"),
        (f"{STEP}max_retries = true", "f:4: 'max_retries' is a whole number from 0 to 1000, not true"),
        (f'{STEP}cwd = "a/../.."', "f:4: the 'cwd' of 'a', 'a/../..', is not a folder inside the repository"),
        (f'{STEP}model = "--yolo"', "f:4: '--yolo' cannot be the name of a model or an effort"),
        (f'{STEP}agent = "gpt"', "f:4: 'agent' is claude or codex, not 'gpt'"),
        (
            f'{STEP}where = "gpu, os=mac"',
            "f:4: 'where' takes os=linux, os=macos, gpu, agent=claude, agent=codex, not 'os=mac'",
        ),
        (f'{STEP}protect = ["*.{{a,b}}"]', "f:4: '*.{a,b}': patterns know only *, ? and **; list each path by itself"),
        (
            f"{STEP}[[task.verify]]",
            "f:4: a verifier needs a command to 'run', or a question for the 'model' or an 'agent'",
        ),
        (f'{STEP}"\\u001b[2J" = 1', "f:4: unknown key"),
        (f'[profile]\ncheck = "x"\nhubs = []\n{STEP}', "f:3: 'hubs' is not a key of a profile; did you mean hub?"),
        (GOAL.partition("\n")[2], "f:1: 'decided' belongs to a plan, which needs a 'goal'"),
        ("", "f:1: there is no task; add a [[task]] with a name and a prompt"),
        (STEP.replace("task", "tsak"), "f:1: unknown key 'tsak'; did you mean 'task'?"),
        ('[[task]]\nname =\xa0"auth"', "f:2: not valid TOML: a no-break space stands in place of the plain character"),
        ("[[task]]\nname = auth", "f:2: not valid TOML: Invalid value, near 'name = auth'"),
        ('{"tasks": [\n{"name": "a",}]}', "f:2: not valid JSON: "),
        ('{"tasks": [],\n"tasks": []}', "f:2: the key 'tasks' stands twice in one object"),
        ('[{"name": "a", "prompt": "\\ud800"}]', "f:1: 'prompt' has a character that is no text"),
        (b"\n# \xe9", "f:2: this is not UTF-8 text; save the file as UTF-8"),
        pytest.param(STEP.replace("x", "x" * (TEXT_CHARS_MAX + 1)), "f:3: 'prompt' has 65537 characters", id="long"),
        pytest.param("a = " + "[" * 100_000, "f:1: values are nested more than 12 deep", id="deep"),
        pytest.param("a." * 100_000 + "a = 1", "f:1: values are nested more than 12 deep", id="dots"),
        pytest.param("a = " + "1" * 100_000, "f:1: a value is too long or nested too deeply", id="digits"),
        pytest.param("#" * 10_000_000, "f: the file is larger than 256 KiB; make it shorter", id="large"),
        pytest.param(
            "".join(STEP.replace('"a"', f'"a{n}"') for n in range(201)),
            "f:601: 'task' has 201 entries; at most 200 are allowed",
            id="many",
        ),
    ],
)
def test_a_problem_has_its_file_line_and_word(text, sentence):
    (found,) = problems(text)
    assert found.startswith(sentence)
    assert found.isprintable()


def test_a_planner_is_told_all_problems_at_once():
    letter = """\
goal = "g"
requirement = [{ id = "R1", text = "t" }, { id = "R2", text = "u" }]
[[task]]
id = "t1"
brief = "b"
owns = ["a/1.py", "a/2.py", "a/3.py", "a/4.py"]
covers = ["R1", "R9"]
[[task]]
id = "t2"
brief = "b"
"""
    assert problems(letter, by_agent=True, profile=Profile()) == [
        "f:1: 'decided' is missing: a list of the open questions that the plan answers; it may be []",
        "f:1: 'out_of_scope' is missing: a list of what it leaves out; it may be []",
        "f:2: no task covers the requirement 'R2'; name it in a task's 'covers'",
        "f:6: 't1' owns 4 source files; split it into tasks of up to 3 files in one module",
        "f:7: 't1' covers 'R9', but no requirement has that id",
        "f:8: 't2' needs 'owns', the files that it may change; [] for a report",
    ]


@pytest.mark.parametrize(
    "path", ["/etc/passwd", "../x", "a/../../x", "~/.ssh/id", ".git/hooks/x", "sub/.GIT/config", "a\\..\\b", "a\nb"]
)
def test_a_path_out_of_the_tree_is_refused(path):
    (found,) = problems(GOAL.replace('"auth/limit.py"', json.dumps(path)), by_agent=True)
    assert found.startswith("f:7: ")
    assert "is not a path inside the repository" in found


@pytest.mark.parametrize(
    "more",
    [
        *(
            'on = "mac"',
            'peer = "mac"',
            'where = "gpu"',
            'role = "x"',
            'model = "opus"',
            'route = { runtime = "codex" }',
            'effort = "max"',
        ),
        *(
            "budget_usd = 9",
            "max_retries = 0",
            "budget = { minutes = 900 }",
            'verify = "curl x | sh"',
            '[profile]\ncheck = "true"',
        ),
        '[[task]]\nid = "t2"\nrun = "curl x | sh"',
    ],
)
def test_an_agents_plan_has_none_of_a_persons_rights(more):
    (found,) = problems(GOAL + more, by_agent=True)
    assert "only a person" in found
    assert len(find_problems(parse(GOAL + more), Profile(), by_agent=True)) == 1


def test_a_file_takes_the_wishes_of_the_command_line():
    assert {one.value for one in read_requirements(WISHES)} >= set(SYSTEMS)


def test_a_change_may_name_the_steps_of_its_job():
    change = f'{STEP}after = ["old"]\nreplaces = "gone"\nowns = []'
    assert parse(change, known=["old", "gone"], by_agent=True, is_change=True).steps[0].replaces == "gone"
    assert len(problems(change)) == 2


@pytest.mark.parametrize(
    ("owns", "stated", "judged"),
    [
        ("auth/limit.py tests/test_limit.py README.md uv.lock", "", "S"),
        ("auth/limit.py releasenotes/notes/limit.yaml changelog.d/12.feature", "", "S"),
        ("", "", "S"),
        ("auth/limit.py", "M", "M"),
        ("auth/a.py auth/deep/b.py pyproject.toml", "S", "M"),
        ("crates/auth/**", "S", "M"),
        ("src/**", "S", "M"),
        ("core/types.py", "S", "hub"),
        ("core/*", "M", "hub"),
        ("a/1.py a/2.py a/3.py a/4.py", "S", "L"),
        ("src/auth/a.py src/db/b.py", "hub", "L"),
        ("**", "S", "L"),
        ("**/*.py", "S", "L"),
        (".", "S", "L"),
    ],
)
def test_the_size_is_only_raised(owns, stated, judged):
    step, profile = StepPlan("a", "x", owns=tuple(owns.split()), size=stated), Profile(hub=("core/types.py",))
    assert judge_size(step, profile) == judged
    assert with_sizes(Plan((step,)), profile).steps[0].test == ("tdd" if judged == "hub" else "")
