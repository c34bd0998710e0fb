// Requests to the node, and the token that goes with them.
// A tab has its token in sessionStorage. It is in localStorage too, for other tabs, if it is a phone's or the node has named this origin as safe.

import { checkListener } from "./proof.js";
import { redraw, state } from "./state.js";

const TOKEN = "hivemesh.token";
export const PICTURES = "hivemesh.pictures";
export const SEEN = "hivemesh.seen";
export const DRAFTS = "hivemesh.drafts";
/** A browser sends a cookie to every port of a host, so its name has the port. */
const HANDOVER = `hivemesh.handover.${location.port}`;
const ANSWER_MS = 120_000;
/** Elsewhere TLS proves the listener, or the browser has no cryptography with which to check it. */
const ON_LOOPBACK = isSecureContext && location.protocol === "http:";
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
export const post = async (url, body = {}) => (await request(url, posting(body))).json();
export const keptToken = () => stored(() => localStorage.getItem(TOKEN));
const posting = (body) => ({ method: "POST", body: JSON.stringify(body), headers: { "Content-Type": "application/json" } });

async function send(url, options, hint) {
  const signal = options.signal ?? AbortSignal.timeout(ANSWER_MS);
  const response = await fetch(url, { ...options, signal, credentials: "omit", cache: "no-store", redirect: "error" }).catch(() => {
    throw Object.assign(new Error("The machine did not answer."), { hint });
  });
  if (response.ok) return response;
  const { error } = await response.json().catch(() => ({}));
  throw Object.assign(new Error(), { message: `The machine answered with status ${response.status}.`, ...error, status: response.status });
}

async function sendWith(secret, url, options) {
  if (secret && ON_LOOPBACK) await checkListener(secret, (body) => send(path("proof"), { ...posting(body), signal: options.signal }));
  const headers = { ...options.headers, ...(secret && { Authorization: `Bearer ${secret}` }) };
  return send(url, { ...options, headers }, options.body && "It may have received the request. Check before you try again.");
}

/**
 * Fetch with the token. A failure is an Error with the node's `message`, `hint`, `reason` and the HTTP `status`.
 * The response's `forgetToken` is for a stream that tells of its token's end.
 */
export async function request(url, options = {}) {
  const sent = token;
  try {
    return Object.assign(await sendWith(sent, url, options), { forgetToken: () => forget(sent) });
  } catch (error) {
    if (error.status !== 401 || !sent) throw error;
    forget(sent);
    if (!token) throw error;
    return request(url, options);
  }
}

function use(secret) {
  token = secret;
  stored(() => (token ? sessionStorage.setItem(TOKEN, token) : sessionStorage.removeItem(TOKEN)));
  return token;
}

/** A tab that another page has opened does not take the kept token, since that page chose its view and its moment. */
export function findToken() {
  const mayTake = !ON_LOOPBACK || "direct" in document.documentElement.dataset;
  return use(stored(() => sessionStorage.getItem(TOKEN)) ?? (mayTake ? keptToken() : null));
}

export async function logIn(code) {
  token = null;
  const { token: given, kind, keep_at: origin } = await post(path("login"), { code });
  const keeps = origin && new URL(origin).origin === location.origin;
  const earlier = keptToken();
  use(given);
  if (keeps || kind === "device") stored(() => localStorage.setItem(TOKEN, given));
  // All tabs share one login, so that a logout in any of them ends it.
  if (keeps && earlier) revoke(earlier).catch(() => {});
}

/** Leave a single-use code for the installed page. An iPhone gives that page the browser's cookies, and no other storage. */
export function leaveHandover(code, validS) {
  const secure = location.protocol === "https:" ? "; Secure" : "";
  stored(() => (document.cookie = `${HANDOVER}=${code}; Max-Age=${validS}; Path=/; SameSite=Strict${secure}`));
}

/** Log in by the code that the browser has left, if there is one. */
export async function takeHandover() {
  const cookies = ON_LOOPBACK ? [] : (stored(() => document.cookie.split("; ")) ?? []);
  const code = cookies.find((cookie) => cookie.startsWith(`${HANDOVER}=`))?.slice(HANDOVER.length + 1);
  if (!code) return null;
  const error = await logIn(code).catch((error) => error);
  // Without an answer, the code may still work at the next start.
  if (!error || error.status) leaveHandover("", 0);
  return token;
}

const revoke = (secret) => sendWith(secret, path("logout"), posting({})).catch((error) => error.status === 401 || Promise.reject(error));

export async function logOut() {
  while (token) {
    const ending = token;
    await revoke(ending);
    forget(ending);
  }
}

/** Drop a token that has ended. Go on with a newer login of this browser, or else drop all that the token showed. */
function forget(ended) {
  if (ended !== token) return;
  if (keptToken() === token) stored(() => localStorage.removeItem(TOKEN));
  if (use(keptToken())) return;
  leaveHandover("", 0);
  stored(() => [localStorage, sessionStorage].forEach((storage) => [PICTURES, DRAFTS, SEEN].forEach((key) => storage.removeItem(key))));
  Object.assign(state, { connection: "out", status: null, sessions: null, inbox: null, ready: [], tasks: null, peers: null, topology: null, hold: null });
  redraw();
}
