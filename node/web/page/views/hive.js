// The hive: lessons, and one of them in full, to accept or forget.

import { path, post } from "../api.js";
import { h } from "../dom.js";
import { age, link } from "../format.js";
import { isArmed } from "../guard.js";
import { fetched } from "../resource.js";
import { may, state } from "../state.js";
import { action, badge, button, detail, draft, empty, facts, heading, listRow, loading, matching, meta, openAfter, paged, problem, refusal, search } from "../widgets.js";
import { details } from "../wording.js";

function stateOf(row) {
  if (row.retired) return "retired";
  if (row.in_use) return "accepted";
  if (row.state === "mine" && row.category === "lesson" && row.in_use === false) return "not in use";
  return row.listed_as === "rule" && row.state === "mine" ? "suggested" : row.state;
}

function lessonRow(row, chosen) {
  return listRow("lesson", row.lesson, link("hive", row.lesson), chosen,
    h("span.what", h("span.sentence", row.sentence), h("span.hint", [row.place, row.evidence, row.use].filter(Boolean).join(" · "))),
    h("span.number", badge(stateOf(row))));
}

function lessonDetail(id) {
  const { value: row, error } = fetched(path("hive", "lessons", id), { version: state.lessonChanges });
  const frame = { key: id, title: `${row?.listed_as === "rule" ? "Rule" : "Lesson"} ${id}`, close: "#/hive" };
  if (!row) return detail(frame, problem(error) ?? loading());
  const teaching = action(`lesson ${id}`);
  const send = (verb, body) => post(path("hive", "lessons", id, verb), body).finally(() => (state.lessonChanges += 1));
  const accept = () => teaching.run(() => send("accept", { content: row.content }));
  const forget = () => teaching.run(() => openAfter(send("forget"), () => frame.close));
  const guard = `${id} ${row.content}`;
  const inert = () => teaching.blocked || !isArmed(guard);
  const offered = (verb) => may("teach") && refusal(row, verb) === "";
  return detail({ ...frame, top: h("div.tools", badge(stateOf(row)), meta(row.place)) },
    h("pre.command", row.sentence),
    facts({
      About: ["failure", "artifact"].includes(row.category) && `${row.tool}: ${row.pattern}`,
      Evidence: row.evidence,
      Use: row.use,
      From: row.owner && `${row.owner} on ${row.name}`,
      "Last seen": row.last_observed && `${age(row.last_observed)} ago`,
      Files: row.files?.join(", "),
    }),
    row.quotes.length > 0 && [h("h3", "Learned from"), row.quotes.map((text) => h("pre.command", text))],
    offered("accept") && h("p.hint", row.effect),
    h("div.tools",
      offered("accept") && button("Accept", () => inert() || accept(), { class: "primary", "data-guard": guard, "aria-disabled": String(inert()) }),
      offered("forget") && button("Forget", () => confirm("Forget this lesson?") && forget(), { class: "danger", disabled: teaching.blocked })),
    problem(teaching.error ?? error));
}

export function hiveView(id) {
  const { value, error } = fetched(path("hive", "lessons"), { version: state.lessonChanges });
  const rows = matching("lessons", value ?? [], (row) => [row.sentence, row.place, stateOf(row), row.evidence]);
  const [lessons, rules] = ["lesson", "rule"].map((kind) => rows.filter((row) => row.listed_as === kind));
  const list = (name, all) => paged(name, all, (shown) => h("ul.panel.list", shown.map((row) => lessonRow(row, row.lesson === id))));
  const none = draft("lessons") ? empty("No lesson matches", "Try fewer words.")
    : empty("No lessons yet",
      "A lesson is suggested when you correct an agent, or when the same change fixes a failed command in two sessions.",
      details('To write one yourself: hivemesh lesson add "TEXT"', "To have a model find what you keep telling your agents: hivemesh lesson distill"));
  return [
    h("div.pane.master",
      heading("Lessons", search("lessons", "Search lessons")),
      problem(error),
      lessons.length ? list("lessons", lessons) : value ? none : !error && loading(),
      rules.length > 0 && [h("h2", "Rules suggested by answers to prompts"), list("rules", rules)]),
    id && lessonDetail(id),
  ];
}
