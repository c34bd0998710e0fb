"""The step that commits the approved documents."""

from tests.unit.node.jobs.lead.test_gates import SPEC, designed


def test_documents_are_committed_only_to_a_folder_that_is_set_and_a_red_check_of_them_asks():
    for folder in ("", "../out"):
        world = designed(approves=True, docs_dir=folder).run()
        assert (world.job.state, world.of("documents")) == ("ready", [])
    world = designed(approves=True, docs_dir="docs")
    world.commands["check.sh"] = lambda call: not any(path.startswith("docs/") for path in call.tree)
    assert world.run().states == {"a": "done", "documents-1": "needs_human"}
    world.order("cancel").order("retry").run()
    assert (world.answer("accept").run().job.state, world.tree["docs/1970-01-01-limit-the-login-job-spec.md"]) == (
        "ready",
        SPEC,
    )


def test_documents_that_are_written_late_hold_no_unapproved_specification():
    world = designed(approves=True, docs_dir="docs")
    world.broken = lambda action: "no room" * ("/documents/" in action.id)
    world.run().job.lead.spec = "- R1: a draft of the next round"
    world.broken = lambda action: ""
    assert world.answer("retry").run().tree["docs/1970-01-01-limit-the-login-job-spec.md"] == SPEC
