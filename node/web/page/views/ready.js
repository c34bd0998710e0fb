// Finished work that waits: jobs to accept, and results to apply.

import { h } from "../dom.js";
import { age, counted, link } from "../format.js";
import { state } from "../state.js";
import { dot, meta } from "../widgets.js";

export function waitingRow(key, href, title, facts, word, since) {
  return h("li", { key },
    h("a.row.task", { href, "data-row": true },
      dot("needs_you"),
      h("span.what", h("span.line.title", title), meta(...facts)),
      h("span.toned.number.amber", word),
      h("span.dim.number", age(since))));
}

export const readyRows = () =>
  state.ready.map(({ kind, id, title, name, project, files_changed: files, since }) =>
    waitingRow(id, link(kind === "job" ? "jobs" : "tasks", id, "diff"), title, [name, project, files && counted(files, "file")], kind === "job" ? "to accept" : "to apply", since));
