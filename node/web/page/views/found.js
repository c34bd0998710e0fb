// The conversations in which the searched words occur.

import { get, path } from "../api.js";
import { h } from "../dom.js";
import { age, sessionLink, sessionTitle } from "../format.js";
import { resource } from "../resource.js";
import { agentName, machineName, projectName, redraw } from "../state.js";
import { dot, listRow, loading, meta, problem, unheard } from "../widgets.js";

const PAUSE_MS = 600;
let typed = {};

function hitRow(hit, chosen) {
  return listRow("task.hit", `${hit.node} ${hit.session}`, sessionLink(hit, hit.at), hit.session === chosen,
    dot(""),
    h("span.what", h("span.line.title", sessionTitle(hit)), h("span.dim", hit.snippet), meta(projectName(hit), hit.role === "user" ? "you" : agentName(hit), hit.rewound && "rewound")),
    h("span.dim", machineName(hit)),
    h("span.dim.number", age(hit.at)));
}

function hitList({ hits, ranked }, chosen) {
  const list = (found) => found.length > 0 && h("ul", found.map((hit) => hitRow(hit, chosen)));
  if (!hits.length && !ranked.length) return h("p.empty", "No conversation has these words.");
  return [list(hits), ranked.length > 0 && h("p.hint.inside", "Not all words matched. These sessions match best."), list(ranked)];
}

// A search reads all transcripts of all machines, so it waits for a pause in typing.
function hasRested(text) {
  if (typed.text !== text) {
    typed = { text, at: performance.now() };
    setTimeout(redraw, PAUSE_MS + 10);
  }
  return performance.now() - typed.at >= PAUSE_MS;
}

export function foundView(text, chosen) {
  const load = () => get(`${path("search")}?text=${encodeURIComponent(text.toWellFormed())}`);
  const { value, error, version } = hasRested(text) ? resource("found", load, { version: text }) : {};
  const body = () => problem(error) ?? hitList(value, chosen);
  return [
    h("section.panel.list", h("h2.group", "In conversations"), version === text ? body() : loading()),
    version === text && !error && [unheard(value.unheard, "conversations"), value.partial.map((one) => h("p.hint", `${one.text}.`))],
  ];
}
