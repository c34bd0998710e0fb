// One session: its facts, its requests, its recent turns or its diff, and a field to write to it.

import { get, path, post } from "../api.js";
import { h } from "../dom.js";
import { age, clock, compact, cut, dollars, link, sessionLink, sessionTitle } from "../format.js";
import { resource } from "../resource.js";
import { may } from "../state.js";
import { action, badge, button, detail, dot, empty, facts, lazy, loading, meta, problem, refusal, tabs } from "../widgets.js";
import { listed, request } from "./inbox.js";
import { recipient, sayBox } from "./say.js";

const PARTS = 60;
const diffView = lazy("diff", "diffView", (text) => text);

function part(one) {
  if (one.kind === "text") return h("p.words", one.text);
  if (one.kind === "notice") return h("p.hint", one.text);
  const line = [dot(one.ok === false ? "failed" : one.ok ? "" : "working"), h("b", one.tool), h("code.line", cut(one.text ?? "", 300)), one.ok === false && badge("failed")];
  return h("details.call", { key: `${one.at} ${one.tool}` }, h("summary", line), h("pre", [one.text, one.diff, one.result].filter(Boolean).join("\n\n")));
}

function turns(row) {
  const version = [row.last_active, row.status, row.doing, row.stale].join();
  const { value, error } = resource(`turns ${row.session}`, () => get(`${path("sessions", row.session, "turns")}?count=${PARTS}`), { version });
  const turn = (one) =>
    h("li.turn", { key: `${one.role} ${one.at} ${one.at ? "" : one.turn}`, class: one.role },
      meta(one.role === "user" ? "Prompt" : row.agent, one.at && clock(one.at), !["done", "running"].includes(one.state) && one.state),
      one.parts.map(part));
  const list = () => (value.length ? h("ol", value.map(turn)) : empty("No turns yet"));
  return h("div.log", { tabindex: 0, role: "group", "aria-label": "Recent turns" }, h("div.turns", problem(error), value ? list() : !error && loading()));
}

function roleButton(row) {
  const setting = action(`role ${row.session}`);
  function ask() {
    const role = prompt("Mail to this name reaches the session. An empty name frees the role.", row.role ?? "")?.trim();
    if (role) setting.run(() => post(path("sessions", row.session, "role"), { role }));
    else if (role === "" && row.role) setting.run(() => post(path("roles", "free"), { role: row.role, session: row.session }));
  }
  if (!may("always") || refusal(row, "role") !== "") return row.role;
  return [button(row.role ?? "Set", ask, { class: "quiet", "aria-label": `Role ${row.role ?? "not set"}: change it`, disabled: setting.blocked }), problem(setting.error)];
}

function about(row) {
  const { git, tokens, limit } = row;
  const marks = git && [["↑", git.ahead], ["↓", git.behind], ["~", git.changed], ["?", git.untracked], ["!", git.conflicts]].filter(([, count]) => count);
  const total = Object.values(tokens ?? {}).reduce((sum, count) => sum + count, 0);
  return facts({
    Folder: row.cwd,
    Branch: [git?.branch ?? row.branch, ...(marks ?? []).map((mark) => mark.join(""))].join(" ").trim(),
    Model: row.model,
    Role: roleButton(row),
    Cost: [dollars(row.cost_usd), total > 0 && `${compact(total)} tokens`].filter(Boolean).join(" · "),
    Context: row.context_pct != null && `${Math.round(row.context_pct)}%`,
    Quota: limit?.resets_at && `resets at ${clock(limit.resets_at)}`,
    Task: row.task && h("a", { href: link("tasks", row.task) }, row.task.slice(0, 12)),
    "Sub-agents": row.subagents?.length > 0 && `${row.subagents.filter((one) => one.status === "working").length} of ${row.subagents.length} working`,
  });
}

export function sessionDetail(row, id, shown, searching) {
  if (!row) return detail({ key: id, title: "Session", close: "#/sessions" }, searching ? loading() : empty("This session is not listed", "It has ended long ago, or its machine has left."));
  const to = recipient("sessions", id, row);
  const hasDiff = refusal(row, "diff") !== null || (Boolean(row.git) && !row.task);
  const top = h("div.tools", badge(row.status), row.health.map((word) => badge(word, "red")), meta(age(row.since), row.name, row.project, row.agent));
  const requests = listed().filter(({ item }) => item.node === row.node && item.session && item.session === row.session);
  return detail({ key: id, title: sessionTitle(row), close: "#/sessions", top },
    row.stale && h("p.banner.grey", `${row.name} is not reachable. This is the last that was heard of it.`),
    (row.findings ?? []).map((finding) => h("p.banner", { class: row.health.includes(finding.check) ? "red" : "grey" }, finding.text)),
    about(row),
    hasDiff && h("div", tabs(["Conversation", sessionLink(row), shown !== "diff", "c"], ["Diff", sessionLink(row, "diff"), shown === "diff", "d"])),
    shown === "diff" ? diffView(to, path("sessions", id, "diff")) : [
      row.session ? turns(row) : empty("A terminal without an agent", "To see it: ", h("code", `hivemesh terminal attach ${id.slice(0, 12)}`)),
      requests.length > 0 && h("div.requests", requests.map((place) => request(place))),
      sayBox(to),
    ]);
}
