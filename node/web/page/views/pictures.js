// Small copies of the pictures that this browser has sent. They are kept here, because no route reads a file of a machine.

import { PICTURES } from "../api.js";
import { storage, stored } from "../drafts.js";

const SIDE_PX = 640;
const KEPT_CHARS = 1_500_000;

const kept = () => stored(() => JSON.parse(storage().getItem(PICTURES))) ?? [];

export const pictureAt = (path) => kept().find((picture) => picture.path === path)?.url;

/** Keep a copy of a file if it is a picture, in place of the oldest ones. */
export async function keepPicture(path, file) {
  const bitmap = await createImageBitmap(file).catch(() => null);
  if (!bitmap) return;
  const scale = Math.min(1, SIDE_PX / Math.max(bitmap.width, bitmap.height));
  const canvas = document.createElement("canvas");
  canvas.width = Math.ceil(scale * bitmap.width);
  canvas.height = Math.ceil(scale * bitmap.height);
  const context = canvas.getContext("2d");
  context.fillStyle = "white";
  context.fillRect(0, 0, canvas.width, canvas.height);
  context.drawImage(bitmap, 0, 0, canvas.width, canvas.height);
  bitmap.close();
  const pictures = [...kept(), { path, url: canvas.toDataURL("image/jpeg", 0.7) }];
  while (JSON.stringify(pictures).length > KEPT_CHARS) pictures.shift();
  stored(() => storage().setItem(PICTURES, JSON.stringify(pictures)));
}
