// Tool calls as a person reads them: one name for a tool, short paths, and the changed part of a line.

import { h } from "./dom.js";

/** The names that rules have for the tools of all agents, as in hive/shell/pattern.py. */
const TOOLS = {
  Bash: ["exec_command", "shell", "local_shell", "local_shell_call", "run_shell_command", "bash"],
  Edit: ["replace", "edit", "MultiEdit", "apply_patch"],
  Write: ["write_file", "write"],
  Read: ["read_file", "read"],
  WebFetch: ["web_fetch", "webfetch"],
  Question: ["AskUserQuestion", "request_user_input", "request_user_input_async"], // Only the page has this name and the next.
  Plan: ["ExitPlanMode"],
};
const HOME = "(?:~|/root|/(?:home|Users)/[^/\\s]+)";

export const toolName = (tool) => Object.keys(TOOLS).find((name) => TOOLS[name].includes(tool)) ?? tool;
export const isFileTool = (tool) => ["Read", "Edit", "Write", "NotebookEdit"].includes(toolName(tool));

/** Make the paths in a text relative to a session's project. Its folder may lie inside that, and has ~ for the home. */
export function inProject(text, /** @type {Session | InboxItem} */ { cwd, project }) {
  if (!cwd) return text;
  const names = cwd.split("/");
  const top = names.slice(0, names.lastIndexOf(project) + 1 || undefined).join("/");
  // A hidden folder on the way holds work trees, each of which is a whole project.
  const folder = cwd.slice(top.length).includes("/.") ? cwd : top;
  const pattern = folder.replace(/[$()*+.?[\\\]^{|}]/g, "\\$&").replace(/^~/, HOME);
  return text.replace(new RegExp(`(?<=^|\\s)${pattern}/(?=\\S)`, "g"), "");
}

/** A call that a list has as "TOOL SUBJECT". A row has room only for the name of a file. */
export function briefCall(text) {
  const [, tool, subject] = /^(\S*)(.*)/s.exec(text);
  if (subject.startsWith(' {"')) return toolName(tool);
  return toolName(tool) + (isFileTool(tool) && !subject.endsWith("…") ? subject.replace(/ .*\//, " ") : subject);
}

/** A path on one line, which loses its middle if there is no room. */
export function pathLine(path) {
  const chars = [...path];
  const at = Math.max(0, chars.lastIndexOf("/"), chars.length - 20);
  return h("code.path", { title: path }, at > 0 && h("span.line", chars.slice(0, at).join("")), h("span", chars.slice(at).join("")));
}

function marked(line, other) {
  const words = (text) => text.slice(1).match(/[\p{L}\p{M}\p{N}]+|[^\0-\x7f]+|./gsu) ?? [];
  const own = words(line);
  const others = words(other);
  const shorter = Math.min(own.length, others.length);
  let start = 0;
  while (start < shorter && own[start] === others[start]) start += 1;
  let end = 0;
  while (start + end < shorter && own.at(-1 - end) === others.at(-1 - end)) end += 1;
  const before = own.slice(0, start).join("");
  const after = own.slice(own.length - end).join("");
  return (before + after).trim() ? [line[0] + before, h("mark", own.slice(start, own.length - end).join("")), after] : line;
}

/** The lines of a diff. Where as many are added as were removed, each has its changed part marked. */
export function withChangesMarked(lines) {
  const drawn = [...lines];
  const signs = lines.map((line) => line[0] ?? " ").join("");
  for (const { index, 1: removed, 2: added } of signs.matchAll(/(-+)(\+*)/g)) {
    if (removed.length !== added.length) continue;
    for (let old = index; old < index + removed.length; old += 1) {
      const fresh = old + removed.length;
      drawn[old] = marked(lines[old], lines[fresh]);
      drawn[fresh] = marked(lines[fresh], lines[old]);
    }
  }
  return drawn;
}
