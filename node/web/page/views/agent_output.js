// What a delegated agent said and did, as a conversation.

import { path } from "../api.js";
import { h } from "../dom.js";
import { isOver } from "../format.js";
import { fetched } from "../resource.js";
import { loading, problem } from "../widgets.js";
import { markdown } from "./markdown.js";

const drawn = new WeakMap();
const BODIES = { text: markdown, call: (text) => h("code.dim", `▸ ${text}`), notice: (text) => h("p.hint.words", text) };

export function agentOutput(/** @type {Task} */ task) {
  const { value, error } = fetched(path("tasks", task.task, "conversation"), { version: `${task.attempt} ${task.state}`, maxAgeMs: isOver(task) ? Infinity : 1000 });
  if (value && !drawn.has(value)) drawn.set(value, value.parts.map((part) => h("li.turn", BODIES[part.kind](part.text))));
  return h("div.log.output", { tabindex: 0, role: "group", "aria-label": "Conversation" },
    h("div.turns",
      problem(error),
      value?.cut && h("p.hint", "This is only the end. Raw output has all of it."),
      h("ol", !task.job && !value?.cut && h("li.turn.user", h("p.words", task.prompt)), value && drawn.get(value)),
      !value && !error && loading()));
}
