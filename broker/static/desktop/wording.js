// Names, sizes and errors of files, as users read them.

/** Texts for the browser's own errors. @type {Record<string, string | undefined>} */
const REASONS = {
  QuotaExceededError: "The browser has no space left for this file",
  NotReadableError: "The file has changed, or can't be read",
  NotFoundError: "The file has been moved, or can't be read",
};

/** @param {string} raw a path from the server, with a character for each byte */
export const readable = (raw) => new TextDecoder().decode(Uint8Array.from(raw, (byte) => byte.charCodeAt(0)));

/** @param {unknown} error */
export const reasonOf = (error) => (error instanceof Error ? (REASONS[error.name] ?? error.message) : `${error}`);

/** @param {number} n @param {string} noun */
export const countText = (n, noun) => `${n} ${noun}${n === 1 ? "" : "s"}`;

/** @param {number} nBytes */
export function sizeText(nBytes) {
  const power = Math.min(Math.floor(Math.log10(Math.max(nBytes, 1)) / 3), 4);
  const value = nBytes / 1000 ** power;
  return `${value.toFixed(power && value < 10 ? 1 : 0)} ${["B", "KB", "MB", "GB", "TB"][power]}`;
}
