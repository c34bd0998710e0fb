// The bytes that a terminal sends for a key, as the full screen sends them. Source: xterm's "Control Sequences".

const ARROWS = { ArrowUp: "A", ArrowDown: "B", ArrowRight: "C", ArrowLeft: "D" };
const LETTERS = { ...ARROWS, Home: "H", End: "F", F1: "P", F2: "Q", F3: "R", F4: "S" };
const NUMBERS = { Insert: 2, Delete: 3, PageUp: 5, PageDown: 6, F5: 15, F6: 17, F7: 18, F8: 19, F9: 20, F10: 21, F11: 23, F12: 24 };
const TMUX_NUMBERS = { ...NUMBERS, Home: 1, End: 4 };
const SIMPLE = { Enter: "\r", Tab: "\t", Escape: "\x1b", Backspace: "\x7f" };
// Both agents take the first for a new line.
const SHIFTED = { Enter: "\x1b\r", Tab: "\x1b[Z" };
const WITH_CTRL = { " ": "\0", "/": "\x1f", "-": "\x1f", "\x7f": "\b" };

/** Return what a key sends; null for plain text, which comes as input, and for keys that are the browser's. */
export function keyText({ key, shiftKey, altKey, ctrlKey, metaKey }, cursorKeys) {
  const modifiers = shiftKey + 2 * altKey + 4 * ctrlKey;
  if (metaKey) return null;
  if (key in LETTERS || key in NUMBERS) {
    if (modifiers) return `\x1b[${NUMBERS[key] ?? 1};${modifiers + 1}${LETTERS[key] ?? "~"}`;
    return key in TMUX_NUMBERS ? `\x1b[${TMUX_NUMBERS[key]}~` : `\x1b${key in ARROWS && !cursorKeys ? "[" : "O"}${LETTERS[key]}`;
  }
  // Ctrl with Alt is AltGr on Windows, and Alt makes letters beyond ASCII on a Mac.
  const isChord = ctrlKey !== altKey && /^[ -~]$/.test(key) && !(ctrlKey && shiftKey && /[a-z]/i.test(key));
  const text = (shiftKey && SHIFTED[key]) || SIMPLE[key] || (isChord && key);
  if (!text) return null;
  const control = /^[@-~]$/.test(text) ? String.fromCharCode(text.charCodeAt(0) & 31) : (WITH_CTRL[text] ?? text);
  return (altKey ? "\x1b" : "") + (ctrlKey ? control : text);
}
