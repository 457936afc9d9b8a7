// Collects a download, and hands it to the browser when it is complete.
//
// A large file is collected in the site's private storage on the disk, so that it takes no memory. login.js removes it after a logout.

import { create } from "../prompts.js";
import { tr } from "../texts.js";

const SMALL_BYTES = 16 << 20;
// For browsers without that storage.
const MAX_MEMORY_BYTES = 500_000_000;
// Each write to the storage has a cost of its own.
const BATCH_BYTES = 2 << 20;
// The time that the browser has to copy a file out of the storage.
const COPY_TIMEOUT = 5 * 60_000;

/** @typedef {import("./frames.js").Bytes} Bytes */
/** @typedef {import("./transfers.js").Sink} Sink */

/** @param {string} name @param {number} size @returns {Promise<Sink>} */
export async function openSink(name, size) {
  const stored = size > SMALL_BYTES ? await onDisk(name).catch(() => null) : null;
  if (stored) return stored;
  checkMemory(size);
  /** @type {Bytes[]} */
  const pieces = [];
  let nBytes = 0;
  return {
    async write(bytes) {
      // An archive can outgrow its estimate.
      nBytes += bytes.length;
      checkMemory(nBytes);
      pieces.push(bytes);
    },
    finish: (verify) => save(name, pieces, verify),
    discard: async () => {},
  };
}

/** @param {number} nBytes */
function checkMemory(nBytes) {
  if (nBytes <= MAX_MEMORY_BYTES) return;
  const hasStorage = "FileSystemWritableFileStream" in globalThis;
  if (hasStorage) throw new Error(tr("This browser window can't store more than 500 MB; use a window that is not private."));
  throw new Error(tr("This browser window can't store more than 500 MB; use Safari 26 or later, Firefox or Chrome."));
}

/** Removes what pages that were closed early have left in the storage, now and when the last of it has been copied. */
export function removeLeftovers() {
  for (const delay of [0, COPY_TIMEOUT]) setTimeout(() => removeOlder(COPY_TIMEOUT).catch(() => {}), delay);
}

export function removeDownloads() {
  removeOlder(0).catch(() => {});
}

/** The browser protects files that are being written. @param {number} age */
async function removeOlder(age) {
  const storage = await navigator.storage.getDirectory();
  for await (const [name, handle] of storage.entries()) {
    const isOld = handle instanceof FileSystemFileHandle && Date.now() - (await handle.getFile()).lastModified > age;
    if (isOld && name.startsWith("download-")) await storage.removeEntry(name).catch(() => {});
  }
}

/** @param {string} name @returns {Promise<Sink>} */
async function onDisk(name) {
  const storage = await navigator.storage.getDirectory();
  const handle = await storage.getFileHandle(`download-${crypto.randomUUID()}`, { create: true });
  const stream = await handle.createWritable();
  const remove = () => storage.removeEntry(handle.name).catch(() => {});
  const batch = new Uint8Array(BATCH_BYTES);
  let nFilled = 0;
  const flush = async () => {
    // A copy, because WebKit writes the whole buffer of a view.
    await stream.write(batch.slice(0, nFilled));
    nFilled = 0;
  };
  return {
    async write(bytes) {
      if (nFilled + bytes.length > batch.length) await flush();
      batch.set(bytes, nFilled);
      nFilled += bytes.length;
    },
    async finish(verify) {
      await flush();
      await stream.close();
      await save(name, [await handle.getFile()], verify);
      setTimeout(remove, COPY_TIMEOUT);
    },
    async discard() {
      await stream.abort().catch(() => {});
      await remove();
    },
  };
}

/**
 * Saves an attachment. With another type, a file could run scripts in the name of this site.
 * @param {string} name
 * @param {BlobPart[]} parts
 * @param {(stored: Blob) => Promise<void>} verify
 */
async function save(name, parts, verify) {
  const file = new Blob(parts, { type: "application/octet-stream" });
  await verify(file);
  const href = URL.createObjectURL(file);
  create("a", { href, download: name }).click();
  setTimeout(() => URL.revokeObjectURL(href), COPY_TIMEOUT);
}
