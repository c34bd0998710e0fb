// Descriptions of elements, and the function that makes the document equal to them.
// It is the only code that writes to the document: every string becomes a text node or an attribute, through visible().
// Elements are kept while their key stays, so that focus, selection and typed text survive an update.

import { visible } from "./text.js";

const SVG = "http://www.w3.org/2000/svg";
const described = new WeakMap();

/** Describe an element, as in h("a.row", { key, href, onclick }, ...children). Children that are null or false are left out. */
export function h(name, ...rest) {
  const [tag, ...classes] = name.split(".");
  const first = rest[0];
  const props = first?.constructor === Object && !first.tag ? { ...rest.shift() } : {};
  if (classes.length || props.class) props.class = [...classes, props.class || ""].join(" ").trim();
  return { tag, props, children: rest };
}

/** Make the children of an element equal to their descriptions. */
export function patch(parent, children) {
  const old = new Map([...parent.childNodes].map((node) => [described.get(node)?.key, node]));
  const taken = new Set();
  const nodes = flatten(children).map(([place, child]) => {
    let key = `${child.tag}:${child.props?.key ?? place}`;
    while (taken.has(key)) key += `+${place}`;
    taken.add(key);
    const node = old.get(key) ?? create(parent, child);
    old.delete(key);
    const before = described.get(node)?.child;
    if (before !== child) update(node, child, before);
    described.set(node, { key, child });
    return node;
  });
  for (const node of old.values()) node.remove();
  arrange(parent, nodes);
}

// A child without a key is known by its place, which counts the ones that are left out.
function flatten(children, prefix = "") {
  return children.flatMap((child, at) => {
    if (Array.isArray(child)) return flatten(child, `${prefix}${at}.`);
    if (child == null || child === false || child === "") return [];
    return [[prefix + at, child.tag ? child : String(child)]];
  });
}

function create(parent, child) {
  if (!child.tag) return document.createTextNode("");
  const drawn = child.tag === "svg" || parent.namespaceURI === SVG;
  return drawn ? document.createElementNS(SVG, child.tag) : document.createElement(child.tag);
}

function update(node, child, before) {
  if (!child.tag) {
    node.data = visible(child);
    return;
  }
  const old = before?.props ?? {};
  patch(node, child.children);
  for (const name of Object.keys({ ...old, ...child.props })) {
    const value = child.props[name];
    if (name === "key" || name === "created" || value === old[name]) continue;
    if (name.startsWith("on")) node[name] = value || null;
    else if (name === "style") Object.assign(node.style, value);
    else if (name === "value" || name === "checked") {
      if (node[name] !== value) node[name] = value ?? "";
    } else if (value == null || value === false) node.removeAttribute(name);
    else node.setAttribute(name, visible(String(value)));
  }
  if (!before && child.props.created) queueMicrotask(() => child.props.created(node));
}

// An element that is moved loses the focus, so the others are moved around the one that has it.
function arrange(parent, nodes) {
  let next = parent.firstChild;
  for (const node of nodes) {
    if (node === next || (node.parentNode === parent && node.contains(document.activeElement))) next = node.nextSibling;
    else parent.insertBefore(node, next);
  }
}
