// The hive: lessons, and one of them in full, to accept or forget.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { age, link } from "../format.js";
import { isArmed } from "../guard.js";
import { resource } from "../resource.js";
import { may, state } from "../state.js";
import { action, badge, button, detail, dot, draft, empty, facts, heading, loading, matching, meta, openAfter, paged, problem, refusal, search, tone } from "../widgets.js";

const subject = (row) => row.text || (row.tool ? `${row.tool}(${row.pattern})` : row.pattern);
const stateOf = (row) => (row.retired ? "retired" : row.in_use ? "accepted" : row.state);
const people = (row) => (row.owners ?? []).join(", ");

function lessonRow(row, chosen) {
  return h("li", { key: row.lesson },
    h("a.row.lesson", { href: link("hive", row.lesson), "data-row": true, "aria-current": chosen && "true" },
      dot(row.stance),
      h("span.what", h("span.line", { class: row.text ? "title" : "mono" }, subject(row)), meta(row.scope, people(row), `${row.positive} yes, ${row.negative} no`)),
      h("span.toned.number", { class: tone(row.stance) }, row.stance),
      h("span.number", badge(stateOf(row)))));
}

function lessonDetail(id) {
  const { value: row, error } = resource(`lesson ${id}`, () => get(path("hive", "lessons", id)), { version: state.lessonChanges });
  const frame = { key: id, title: `Lesson ${id}`, close: "#/hive" };
  if (!row) return detail(frame, problem(error) ?? loading());
  const teaching = action(`lesson ${id}`);
  const send = (verb, body) => post(path("hive", "lessons", id, verb), body).finally(() => (state.lessonChanges += 1));
  const accept = () => teaching.run(() => send("accept", { content: row.content }));
  const forget = () => teaching.run(() => openAfter(send("forget"), () => frame.close));
  const guard = `${id} ${row.content}`;
  const inert = () => teaching.blocked || !isArmed(guard);
  const offered = (verb) => may("teach") && refusal(row, verb) === "";
  return detail({ ...frame, top: h("div.tools", badge(stateOf(row)), badge(row.stance), meta(row.category, row.scope)) },
    h("pre.command", [row.pattern && (row.tool ? `${row.tool}(${row.pattern})` : row.pattern), row.text].filter(Boolean).join("\n\n")),
    facts({
      Decisions: `${row.positive} yes, ${row.negative} no`,
      Score: row.score?.toFixed(2),
      "Seen by": people(row),
      "Written by": row.owner && `${row.owner} on ${row.name}`,
      "Last seen": row.last_observed && `${age(row.last_observed)} ago`,
      Files: row.files?.join(", "),
    }),
    offered("accept") && h("p.hint", "An accepted lesson goes into the prompts of agents on this machine."),
    h("div.tools",
      offered("accept") && button("Accept", () => inert() || accept(), { class: "primary", "data-guard": guard, "aria-disabled": String(inert()) }),
      offered("forget") && button("Forget", () => confirm("Forget this lesson?") && forget(), { class: "danger", disabled: teaching.blocked })),
    problem(teaching.error ?? error));
}

export function hiveView(id) {
  const { value, error } = resource("lessons", () => get(path("hive", "lessons")), { version: state.lessonChanges });
  const rows = matching("lessons", value ?? [], (row) => [subject(row), row.scope, stateOf(row), row.stance, people(row)]);
  const none = draft("lessons") ? empty("No lesson matches", "Try fewer words.")
    : empty("No lessons yet", "HiveMesh learns from what you allow, deny and fix. To learn from past sessions, run ", h("code", "hivemesh lesson add"), ".");
  return [
    h("div.pane.master",
      heading("Lessons", search("lessons", "Search lessons")),
      problem(error),
      rows.length ? paged("lessons", rows, (shown) => h("ul.panel.list", shown.map((row) => lessonRow(row, row.lesson === id)))) : value ? none : !error && loading()),
    id && lessonDetail(id),
  ];
}
