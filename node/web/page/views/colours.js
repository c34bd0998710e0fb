// A program's output as lines of coloured text. Colours and carriage returns are obeyed; every other sequence is shown as text.

import { h } from "../dom.js";

const SEQUENCE = /\x1b\[([0-9;:]{0,64})([mK])/;
const COLOURS = ["grey", "red", "green", "amber", "blue", "violet", "blue", ""];
/** A line with more changes of colour than this is drawn without them. */
const CHANGES_MAX = 40;

function apply(style, parameters) {
  const codes = parameters.split(";").map((code) => (code.includes(":") ? -1 : Number(code)));
  for (let at = 0; at < codes.length; at++) {
    const code = codes[at];
    if (code === 0) Object.assign(style, { colour: "", bold: false });
    else if (code === 1 || code === 22) style.bold = code === 1;
    else if (code === 39) style.colour = "";
    else if ((code >= 30 && code <= 37) || (code >= 90 && code <= 97)) style.colour = COLOURS[code % 10];
    else if (code === 38 || code === 48) at += codes[at + 1] === 5 ? 2 : 4;
  }
}

/** Describe text as elements. `style` is the colour at its start, and is changed to that at its end. */
export function coloured(text, style) {
  const runs = [];
  const add = (name, piece) => (runs.at(-1)?.name === name ? (runs.at(-1).text += piece) : piece && runs.push({ name, text: piece }));
  for (const line of text.split(/(?<=\n)/)) {
    const kept = line.replace(/\r+(\n?)$/, "$1");
    const parts = kept.slice(kept.lastIndexOf("\r") + 1).split(SEQUENCE);
    const plain = parts.length > 3 * CHANGES_MAX;
    for (let at = 0; at < parts.length; at += 3) {
      add(plain ? "" : [style.colour && `toned ${style.colour}`, style.bold && "bold"].filter(Boolean).join(" "), parts[at]);
      if (parts[at + 2] === "m") apply(style, parts[at + 1]);
    }
  }
  return runs.map((run) => (run.name ? h("span", { class: run.name }, run.text) : run.text));
}
