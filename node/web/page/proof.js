// Has the listener prove that it knows a token, because another program can take the port of a page that is open.

const bytes = (text) => new TextEncoder().encode(text);
const hex = (data) => Array.from(new Uint8Array(data), (byte) => byte.toString(16).padStart(2, "0")).join("");

/** Throw unless `ask`, which sends a challenge to the listener, gets the reply that only the token's node can give. */
export async function checkListener(token, ask) {
  const { subtle } = crypto;
  const digest = hex(await subtle.digest("SHA-256", bytes(token)));
  const key = await subtle.importKey("raw", bytes(digest), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  const sign = async (text) => hex(await subtle.sign("HMAC", key, bytes(text)));
  const challenge = crypto.randomUUID();
  // Computed first, so that the request follows the proof at once.
  const expected = await sign(`proof ${challenge}`);
  const response = await ask({ fingerprint: await sign("fingerprint"), challenge });
  // A reply that breaks off is a fault of the line, and no sign of another program.
  const reply = await new Response(await response.text()).json().catch(() => null);
  if (reply?.proof !== expected) {
    throw Object.assign(new Error("Another program answers at this address. Close this tab."), { status: response.status });
  }
}
