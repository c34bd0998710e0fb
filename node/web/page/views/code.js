// A block of code in a conversation: coloured, not wrapped, and with a button that copies it.

import { h, patch } from "../dom.js";
import { button, diffLines } from "../widgets.js";

/** Longer code has no colours. */
const COLOURED_CHARS_MAX = 20_000;
const SAID_MS = 1500;
// Each pattern matches wherever it begins, or has a bound, so that no text takes long.
const HASH = /(?<!\S)#.*/;
const SLASHES = /(?<!:)\/\/.*|\/\*[^]*?(?:\*\/|$)/;
const DASHES = /--.*/;
const QUOTES = /"""[^]*?(?:"""|$)|"(?:\\.|[^"\\\n])*"?|(?<![&<])'(?:\\.|[^'\\\n]){0,200}'|`[^`]{0,2000}`/;
const NUMBER = /(?<![\w.-])\d[\w.]*/;
const CONSTANTS = "true false null";
const COMMON = `${CONSTANTS} if else for while do return break continue switch case default try catch finally throw class new import`;
/** Names of languages, with their comments and their keywords. */
const LANGUAGES = [
  ["python py", HASH, "True False None and or not in is if elif else for while return break continue try except finally raise with as def class lambda import from async await yield pass assert del"],
  ["sh bash zsh shell console dockerfile make makefile", HASH, "if then elif else fi for while until do done case esac in function export local return FROM RUN COPY ENV CMD WORKDIR"],
  ["ruby rb elixir ex exs", HASH, "true false nil if elsif else unless while do end return def class module begin rescue require yield self"],
  ["yaml yml toml ini hcl tf terraform", HASH, CONSTANTS],
  ["json jsonc css scss", SLASHES, CONSTANTS],
  ["javascript js mjs cjs jsx typescript ts tsx", SLASHES, `${COMMON} const let var function async await export from of in typeof extends interface type enum this undefined`],
  ["go golang", SLASHES, `${COMMON} nil func package var const type struct interface map chan go defer range select`],
  ["rust rs", SLASHES, "true false if else for while loop in match return break continue fn let mut const pub use mod struct enum impl trait where as async await self Self"],
  ["c cc cpp c++ h hpp java kotlin kt swift cs csharp php scala dart", SLASHES, `${COMMON} void int long char bool float double const static public private protected struct enum interface namespace using package fun func function val var let this`],
  ["sql psql", DASHES, `${CONSTANTS} select from where and or not in is as on join left inner group order by having limit insert into values update set delete create alter drop add table index column primary key references begin commit`],
];

const TONES = [null, "grey", "green", "amber", "violet"];
const PATTERNS = new Map(LANGUAGES.flatMap(([names, comment, keywords]) => {
  const keyword = `(?<![\\w.-])(?:${keywords.replaceAll(" ", "|")})(?![\\w-])`;
  const tokens = new RegExp([comment.source, QUOTES.source, NUMBER.source, keyword].map((one) => `(${one})`).join("|"), comment === DASHES ? "i" : "");
  return names.split(" ").map((name) => [name, tokens]);
}));

/** The characters of some code from `start` to `end`, in their colours. */
function coloured(code, language, start = 0, end = code.length) {
  if (!PATTERNS.has(language) || code.length > COLOURED_CHARS_MAX) return code.slice(start, end);
  let offset = 0;
  // Splitting gives the plain text, and then the four groups.
  return code.split(PATTERNS.get(language)).map((token = "", at) => {
    const text = token.slice(Math.max(0, start - offset), Math.max(0, end - offset));
    offset += token.length;
    return text && TONES[at % 5] ? h("span.toned", { class: TONES[at % 5] }, text) : text;
  });
}

/** A line of a file's diff in colours. `marked` is the line as withChangesMarked gives it. */
export function colouredLine(line, marked, path) {
  const part = (start, end) => coloured(line.slice(1), path.split(/[./]/).at(-1).toLowerCase(), start, end);
  if (!Array.isArray(marked)) return /^[-+ ]/.test(line) ? [line[0], part()] : line;
  const [before, mark, after] = marked;
  return [line[0], part(0, before.length - 1), mark, part(line.length - 1 - after.length)];
}

/** A small diff, in the colours of `path` or of the files that its heads name. */
export function fileDiff(text, path = "") {
  return diffLines(text, (line, marked) => {
    const head = /^(?:--- |\+\+\+ |\*\*\* \w+ File: )(.*\.\w+)$/.exec(line);
    if (head) path = head[1];
    return head ? line : colouredLine(line, marked, path);
  });
}

// What is shown gets copied, so that no hidden character reaches a terminal.
async function copy({ currentTarget: pressed }) {
  const code = pressed.closest(".code-block").querySelector("pre");
  let isCopied = await navigator.clipboard?.writeText(code.textContent).then(() => true, () => false);
  if (!isCopied) {
    // Without TLS, as over a VPN, a page has only the old way.
    getSelection().selectAllChildren(code);
    isCopied = document.execCommand("copy");
  }
  patch(pressed, [isCopied ? "Copied" : "Not copied"]);
  setTimeout(() => patch(pressed, ["Copy"]), SAID_MS);
}

/** Lines that scroll sideways, and so must be reachable by keyboard. */
export const unwrapped = (content) => h("pre.unwrapped", { tabindex: 0 }, content);

/** `info` is all that follows the opening fence. */
export function codeBlock(code, info) {
  const language = info.split(/\s/)[0].toLowerCase();
  const lines = ["diff", "patch"].includes(language) ? fileDiff(code) : coloured(code, language);
  return h("div.code-block", h("div", h("span", info), button("Copy", copy, { class: "quiet" })), unwrapped(lines));
}
