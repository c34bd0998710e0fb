// The text of a request as a person reads it: a plan as a document, a diff in colours, and arguments by their names.
// A yes covers all of the text, so nothing is left out.

import { h } from "../dom.js";
import { fileDiff } from "./code.js";
import { markdown } from "./markdown.js";

const DEPTH_MAX = 3;

function named(value, depth) {
  if (typeof value === "string" && value) return h("pre", value);
  const entries = Object.entries(value ?? {});
  if (!entries.length || depth === DEPTH_MAX) return h("pre", JSON.stringify(value));
  return h("dl.arguments", entries.map(([name, inner]) => [h("dt", name), h("dd", named(inner, depth + 1))]));
}

/** Null unless the text is a JSON object of which parsing loses nothing, such as a repeated name or the digits of a long number. */
function argumentList(text = "") {
  try {
    const given = JSON.parse(text);
    return text.startsWith('{"') && JSON.stringify(given).replaceAll(" ", "") === text.replaceAll(" ", "") ? named(given, 0) : null;
  } catch {
    return null;
  }
}

/** Shorten the paths in the heads of a diff. What is allowed must be certain, so only those below the exact folder. */
function relativeDiff(diff, cwd) {
  const shortened = (head, label, path) => (cwd && path.startsWith(`${cwd}/`) && !/\/\.\.|\/\//.test(path) ? label + path.slice(cwd.length + 1) : head);
  return diff.replace(/(^--- |\n\*\*\* \w+ File: )(.*)/g, shortened);
}

export function callText(/** @type {InboxItem} */ { command, form, tool, cwd }) {
  const all = argumentList(command);
  if (all) return h("div.command", all);
  const lastLine = /\n# with (.*)$/.exec(command);
  const further = argumentList(lastLine?.[1]);
  const text = further ? command.slice(0, lastLine.index) : command;
  if (tool === "ExitPlanMode") return h("div.document", markdown(text.replace(/^# /, "## ")), further);
  return [h("pre.command", form === "diff" ? fileDiff(relativeDiff(text, cwd)) : text), further];
}
