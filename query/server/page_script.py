"""Script of the sign-in page: it sends the forms itself, so that each view has a link and the history holds no POST
(docs/internals/decisions/0034-page-sign-in.md).
"""

import re
from pathlib import Path

_DASHBOARD = Path(__file__).parents[2] / "node/web/page"
_MODULE_SYNTAX = re.compile(r"^(?:import .*\n|export |//.*\n)", re.MULTILINE)
_RENDERER = "".join(
    _MODULE_SYNTAX.sub("", (_DASHBOARD / name).read_text(encoding="utf-8"))
    for name in ("text.js", "dom.js", "views/markdown.js")
)
"""The dashboard's Markdown and escaping as one script, because the server has no route for files. They are read at
import, before the process gives up its access to them."""

_OWN = r"""
// The two parts that the renderer takes from the dashboard's other files.
const scroller = (label, body) => h("div.scroller", {tabindex: 0, role: "group", "aria-label": label}, body);
const codeBlock = code => h("pre", code);

function withMarks(part, words) {
  if (Array.isArray(part)) return part.map(child => withMarks(child, words));
  if (part?.tag) return {...part, children: withMarks(part.children, words)};
  return part ? part.split(words).map((piece, at) => at % 2 ? h("mark", piece) : piece) : part;
}

// A quote may begin in a long table, below its header.
function withTableHead(text) {
  const [first, second = ""] = text.split("\n", 2);
  if (!/^\|.*\|\s*$/.test(first) || /^[ |:-]+\s*$/.test(second)) return text;
  return `${first.replace(/[^|]/g, "")}\n|-|\n${text}`;
}

function render(source) {
  const text = source.textContent, holder = document.createElement("div");
  let parts = source.tagName == "PRE" ? markdown(withTableHead(text)) : inline(text);
  // The server has marked the question's words, which have only letters and digits.
  const marked = new Set([...source.querySelectorAll("mark")].map(mark => mark.textContent));
  if (marked.size) parts = withMarks(parts, new RegExp(`(?<![a-z](?=[a-z]))(${[...marked].join("|")})(?!(?<=[a-z])[a-z])`));
  patch(holder, [parts]);
  for (const block of holder.querySelectorAll("p")) block.classList.toggle("indented", /^( {4}|\t)/.test(block.textContent));
  source.replaceWith(...holder.childNodes);
}

// Where storage is blocked this throws, and the plain forms remain.
const tickets = sessionStorage, path = location.pathname, signIn = document.body;
let latest = 0;
const folds = () => [...document.querySelectorAll(".fold")];
// Back returns to the same place, with the same quotes open.
const remember = () => history.replaceState({top: scrollY, open: folds().map(fold => fold.open)}, "");

// Only these fields go into the link of a view, never a token or ticket.
const viewOf = fields => [...fields].filter(([name, value]) => value && ["question", "go"].includes(name));
const linked = () => viewOf(new URLSearchParams(location.hash.slice(1)));

async function post(fields) {
  const response = await fetch(path, {method: "POST", body: new URLSearchParams(fields)});
  return response.status == 404 ? null : new DOMParser().parseFromString(await response.text(), "text/html");
}

function tell(message) {
  document.getElementById("alert").textContent = message;
  scrollTo(0, 0);
}

async function show(view, {token, isNew} = {}) {
  const proof = token ? ["token", token] : ["ticket", tickets.getItem(path)], turn = ++latest;
  if (!proof[1]) return;
  signIn.hidden = !token;
  try {
    const wanted = await post([proof, ...view]);
    // A missing scope gets the same 404 as a wrong token, but every valid token opens the list of documents.
    const page = wanted ?? (view.length ? await post([proof]) : null);
    if (turn != latest) return;
    signIn.querySelector("form").reset();
    if (!page) {
      tickets.removeItem(path);
      document.body = signIn;
      return tell(token
        ? "This token is wrong, expired or revoked, or the link is wrong. Paste it again, or ask the project's owner."
        : "Your link was revoked or has expired, or only this sign-in has ended. " +
          "If your link no longer opens, ask the project's owner for a new one.");
    }
    tickets.setItem(path, page.forms.go.ticket.value);
    // A refused question may contain a token.
    const link = "#" + new URLSearchParams(wanted ? view : []);
    if (isNew && link != (location.hash || "#")) {
      remember();
      history.pushState(0, "", link);
    }
    // Behind a proxy or a router, only the browser knows an address that works for this reader.
    for (const block of page.querySelectorAll("#setup pre")) {
      block.textContent = block.textContent.replaceAll(block.parentNode.dataset.url, location.origin);
    }
    document.title = page.title;
    document.body = page.body;
    document.querySelectorAll(".source").forEach(render);
    folds().forEach((fold, at) => fold.open = history.state?.open?.[at]);
    scrollTo(0, history.state?.top);
    if (!wanted) tell("Your token does not allow this request, or the question contains a token.");
  } catch {
    if (turn == latest) tell("The server does not answer. Try again later.");
  } finally {
    signIn.hidden = false;
    document.querySelector("[autofocus]")?.focus({preventScroll: true});
  }
}

addEventListener("submit", event => {
  event.preventDefault();
  const fields = new FormData(event.target), token = fields.get("token");
  fields.set("go", event.submitter?.value ?? "");
  show(token ? linked() : viewOf(fields), {token, isNew: !token});
});
function follow() {
  const token = new URLSearchParams(location.hash.slice(1)).get("token"), view = linked();
  if (token) history.replaceState(0, "", path + "#" + new URLSearchParams(view));
  show(view, {token});
}

addEventListener("click", ({target}) => target.closest("a") && remember());
addEventListener("popstate", follow);
follow();
"""  # noqa: E501
SCRIPT = _RENDERER + _OWN
