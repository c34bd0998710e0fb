// Requests to the node, and the token that goes with them.
// A tab keeps its token in sessionStorage, which no other port or tab can read. A phone's lasts, so it is in localStorage.

import { redraw, state } from "./state.js";

const TOKEN = "hivemesh.token";
const ANSWER_MS = 120_000;
let token = null;

/** Use the browser's storage; where it is switched off, nothing outlives the page. */
export function stored(use) {
  try {
    return use();
  } catch {
    return null;
  }
}

export const path = (...parts) => `/api/${parts.map(encodeURIComponent).join("/")}`;
export const get = async (url, signal) => (await request(url, { signal })).json();

export async function post(url, body = {}) {
  return (await request(url, { method: "POST", body: JSON.stringify(body), headers: { "Content-Type": "application/json" } })).json();
}

/** Fetch with the token. A failure is an Error with the node's `message`, `hint`, `reason` and the HTTP `status`. */
export async function request(url, options = {}) {
  const sent = token;
  const headers = { ...options.headers, ...(sent && { Authorization: `Bearer ${sent}` }) };
  const signal = options.signal ?? AbortSignal.timeout(ANSWER_MS);
  const response = await fetch(url, { ...options, headers, signal, credentials: "omit", cache: "no-store", redirect: "error" }).catch(() => {
    throw Object.assign(new Error("The node did not answer."), { hint: options.body && "It may have got the request; look before you repeat it." });
  });
  if (response.ok) return response;
  const { error } = await response.json().catch(() => ({}));
  if (response.status === 401 && sent === token && url !== path("login")) forget();
  throw Object.assign(new Error(), { message: `The node answered with status ${response.status}.`, ...error, status: response.status });
}

export function findToken() {
  token = stored(() => sessionStorage.getItem(TOKEN) ?? localStorage.getItem(TOKEN));
  return token;
}

export async function logIn(code) {
  token = null;
  const { token: given, ...me } = await post(path("login"), { code });
  token = given;
  stored(() => {
    sessionStorage.removeItem(TOKEN);
    (me.kind === "device" ? localStorage : sessionStorage).setItem(TOKEN, token);
  });
}

export async function logOut() {
  await post(path("logout"));
  forget();
}

/** Drop the token and all that it showed. */
export function forget() {
  stored(() => [sessionStorage, localStorage].forEach((storage) => storage.getItem(TOKEN) === token && storage.removeItem(TOKEN)));
  token = null;
  Object.assign(state, { connection: "out", status: null, sessions: null, inbox: null, tasks: null, peers: null, topology: null, hold: null });
  redraw();
}
