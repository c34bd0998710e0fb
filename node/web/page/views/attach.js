// Sends a file to a session's machine, in pieces that a slow connection carries within the time of one request.

import { path, post } from "../api.js";
import { keepPicture } from "./pictures.js";

const BYTES_MAX = 20e6;
const PIECE_BYTES = 120_000;

const base64 = (blob) => new Promise((resolve, reject) => {
  const reader = new FileReader();
  reader.addEventListener("load", () => resolve(blob.size ? reader.result.slice(reader.result.lastIndexOf(",") + 1) : ""));
  reader.addEventListener("error", () => reject(new Error("It cannot be read. Choose it again.")));
  reader.readAsDataURL(blob);
});

/** Return the path at which the agent can read the file. `progress` gets the part that is sent, and returns false to give up. */
export async function upload(session, file, progress) {
  if (file.size > BYTES_MAX) throw new Error(`It is larger than ${BYTES_MAX / 1e6} MB. Send a smaller one.`);
  let fields = { name: file.name, bytes: file.size };
  for (let offset = 0; progress(offset / (file.size || 1)); offset += PIECE_BYTES) {
    const data = await base64(file.slice(offset, offset + PIECE_BYTES));
    const reply = await post(path("sessions", session, "files"), { ...fields, offset, data_b64: data });
    if (reply.path) {
      await keepPicture(reply.path, file).catch(reportError);
      return reply.path;
    }
    fields = { upload: reply.upload };
  }
  return null;
}
