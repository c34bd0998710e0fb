// Reads a unified diff, and writes the notes on its lines as one message.

import { cut } from "../format.js";
import { visible } from "../text.js";

const QUOTE_CHARS = 120;

/** Split a diff into files, each with `path`, `added`, `removed` and `lines`: `kind`, `text`, and the numbers `before` and `after`. */
export function parseDiff(text) {
  const files = [];
  let [before, after, inHunk] = [0, 0, false];
  for (const line of text.replace(/\n$/, "").split("\n")) {
    const file = files.at(-1);
    const hunk = /^@@ -(\d+)(?:,\d+)? \+(\d+)(?:,\d+)? @@/.exec(line);
    if (line.startsWith("diff --git ")) {
      const both = line.slice("diff --git ".length);
      files.push({ path: both.slice((both.length + 1) / 2).replace(/^("?)b\//, "$1"), added: 0, removed: 0, lines: [] });
      inHunk = false;
    } else if (!file) continue;
    else if (hunk) {
      [before, after, inHunk] = [Number(hunk[1]), Number(hunk[2]), true];
      file.lines.push({ kind: "hunk", text: line });
    } else if (!inHunk || line.startsWith("\\")) {
      if (/^(rename|copy) to /.test(line)) file.path = line.replace(/^\w+ to /, "");
      if (!/^(index |--- |\+\+\+ )/.test(line)) file.lines.push({ kind: "hunk", text: line });
    } else {
      const kind = { "+": "added", "-": "removed" }[line[0]] ?? "same";
      if (kind !== "same") file[kind] += 1;
      file.lines.push({ kind, text: line, before: kind === "added" ? null : before++, after: kind === "removed" ? null : after++ });
    }
  }
  return files;
}

/** Join notes into a message. Paths and lines are the agent's text and not the person's, so they are quoted. */
export function notesMessage(notes) {
  const quoted = (text) => JSON.stringify(visible(cut(text, QUOTE_CHARS)));
  const one = ({ path, commit, line, text }) => {
    const place = line.after == null ? `removed line ${line.before}` : `line ${line.after}`;
    return `File ${quoted(path)}${commit ? ` in commit ${quoted(commit)}` : ""}, ${place}, which reads ${quoted(line.text.slice(1).trim())}\nMy note: ${text.trim()}`;
  };
  return ["Please address my notes on your changes. The text in quotes is from the diff.", ...notes.map(one)].join("\n\n");
}
