// A question with which the node has refused a request. The page knows no question by its name.

import { h } from "../dom.js";
import { counted } from "../format.js";
import { redraw } from "../state.js";
import { armedButton, button, diffLines, problem } from "../widgets.js";

const labelOf = (choice) => choice[0].toUpperCase() + choice.slice(1);
/** The paths that are ticked, by the digest of the question for which the person is choosing. */
const ticked = new Map();

/** The error of an action whose `sent` has `answers`, or its question. `repeat` gets those answers and the new one. */
export function problemOrQuestion({ error, sent }, repeat) {
  if (!error?.question) return problem(error);
  const /** @type {Question} */ { text, choices, default: usual, digest, details, diff, paths, pick } = error.question;
  const going = ticked.get(digest);
  const answer = (choice, picked = []) => {
    ticked.delete(digest);
    repeat({ ...sent.answers, [digest]: { choice, paths: picked } });
  };
  const all = paths.map((row) => row.path);
  const choose = (choice) => {
    if (choice !== "choose" || !pick) return answer(choice);
    ticked.set(digest, new Set(pick === "keep" ? all : []));
    redraw();
  };
  const guarded = (label, act, isUsual) =>
    armedButton(digest, label, act, { key: label, class: isUsual && "primary", created: (one) => isUsual && one.focus() });
  const tick = (/** @type {SentPath} */ { path, files }) => {
    const onchange = () => (going.delete(path) || going.add(path), redraw());
    return h("li", h("label", h("input", { type: "checkbox", checked: going.has(path), onchange }), path), files > 1 && h("span.dim", counted(files, "file")));
  };
  const sendTicked = () => answer("choose", all.filter((path) => going.has(path) === (pick === "send")));
  return h("section.parts.asked", { key: digest, role: "alert" },
    h("p.banner.amber", text),
    details.length > 0 && h("pre.command", details.join("\n")),
    diff && h("pre.command", diffLines(diff)),
    going && h("ul.ticks", paths.map(tick)),
    h("div.tools", going
      ? [guarded("Send the ticked ones", sendTicked, true), button("Back", () => (ticked.delete(digest), redraw()))]
      : choices.map((choice) => guarded(labelOf(choice), () => choose(choice), choice === usual))));
}
