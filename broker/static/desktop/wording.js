// Names, sizes and errors of files, as users read them.

import { decimal, tr } from "../texts.js";

/** Texts for the browser's own errors. @type {Record<string, string | undefined>} */
const REASONS = {
  QuotaExceededError: tr("The browser has no space left for this file."),
  NotReadableError: tr("The file has changed, or can't be read."),
  NotFoundError: tr("The file has been moved, or can't be read."),
};

/** @param {string} raw a path from the server, with a character for each byte */
export const readable = (raw) => new TextDecoder().decode(Uint8Array.from(raw, (byte) => byte.charCodeAt(0)));

/** @param {unknown} error */
export const reasonOf = (error) => (error instanceof Error ? (REASONS[error.name] ?? error.message) : `${error}`);

/** @param {number} nBytes */
export function sizeText(nBytes) {
  const power = Math.min(Math.floor(Math.log10(Math.max(nBytes, 1)) / 3), 4);
  const value = nBytes / 1000 ** power;
  const size = decimal(value, power && value < 10 ? 1 : 0);
  return [tr("{size} B", { size }), tr("{size} KB", { size }), tr("{size} MB", { size }), tr("{size} GB", { size }), tr("{size} TB", { size })][power];
}
