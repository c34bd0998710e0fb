// Keeps a click or key that was meant for something else from allowing a request.
// A button with data-guard is inert for a moment after it appears, its request changes, a redraw moves it, or the window comes forward.

import { redraw } from "./state.js";

const INERT_MS = 800;
const armedAt = new Map();
const buttons = () => [...document.querySelectorAll("[data-guard]")];

export const isArmed = (name) => document.visibilityState === "visible" && performance.now() >= (armedAt.get(name) ?? Infinity);

export function disarm(names) {
  for (const name of names) armedAt.set(name, performance.now() + INERT_MS);
  if (!names.length) return;
  redraw();
  setTimeout(redraw, INERT_MS + 10);
}

function places() {
  return new Map(buttons().map((button) => [button, { name: button.dataset.guard, box: button.getBoundingClientRect() }]));
}

/** Change the document, and disarm the buttons that are not where they were. */
export function guarded(change) {
  const before = places();
  change();
  const after = [...places()];
  const moved = after.filter(([button, { name, box }]) => {
    const old = before.get(button);
    return old?.name !== name || Math.abs(old.box.x - box.x) + Math.abs(old.box.y - box.y) > 2;
  });
  const shown = new Set(after.map(([, { name }]) => name));
  for (const name of armedAt.keys()) if (!shown.has(name)) armedAt.delete(name);
  disarm(moved.map(([, { name }]) => name));
}

const disarmAll = () => disarm([...armedAt.keys()]);
addEventListener("focus", disarmAll);
addEventListener("resize", disarmAll);
document.addEventListener("visibilitychange", disarmAll);
