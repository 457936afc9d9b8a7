// Collects the files and folders that the user has dropped or chosen.

import { tr } from "../texts.js";

const MAX_ENTRIES = 10_000;
// Also ends a loop of links, in browsers that follow them.
const MAX_DEPTH = 64;
const TOO_MANY = tr("An upload can have at most 10,000 files and folders; pack them into an archive first.");
const TOO_DEEP = tr("Folders can be nested at most {depth} deep; look for a link that leads in a circle.", { depth: MAX_DEPTH });
// Each file takes a round trip to another process of the browser.
const N_OPENED_AT_ONCE = 100;

/** An empty folder has no file. @typedef {{ subfolders: string[], file: File | null }} LocalEntry */
/** @typedef {{ names: string[], read(signal: AbortSignal): Promise<LocalEntry[]> }} Selection */

/** @param {File[]} files @returns {Selection} */
export function fromChooser(files) {
  const entries = files.map((file) => ({ subfolders: (file.webkitRelativePath ?? "").split("/").slice(0, -1), file }));
  return {
    names: [...new Set(entries.map(({ subfolders, file }) => subfolders[0] ?? file.name))],
    async read() {
      if (entries.length > MAX_ENTRIES) throw new Error(TOO_MANY);
      if (entries.some(({ subfolders }) => subfolders.length > MAX_DEPTH)) throw new Error(TOO_DEEP);
      return entries;
    },
  };
}

/** The items are valid only during their event. @param {DataTransferItem[]} items @returns {Selection} */
export function fromDrop(items) {
  /** @type {FileSystemEntry[]} */
  const folders = [];
  /** @type {File[]} */
  const files = [];
  for (const item of items) {
    const entry = item.webkitGetAsEntry();
    const file = item.getAsFile();
    if (entry?.isDirectory) folders.push(entry);
    else if (file) files.push(file);
  }
  return {
    names: [...folders, ...files].map(({ name }) => name),
    async read(signal) {
      const entries = await fromChooser(files).read(signal);
      const leaves = await findLeaves(folders, MAX_ENTRIES - files.length, signal);
      while (leaves.length) {
        signal.throwIfAborted();
        entries.push(...(await Promise.all(leaves.splice(0, N_OPENED_AT_ONCE).map(open))));
      }
      return entries;
    },
  };
}

/** Returns the files and the empty folders. @param {FileSystemEntry[]} roots @param {number} limit @param {AbortSignal} signal */
async function findLeaves(roots, limit, signal) {
  const pending = roots.map((entry) => ({ entry, path: [entry.name] }));
  const leaves = [];
  let nFound = 0;
  for (let next = pending.pop(); next; next = pending.pop()) {
    const nBefore = nFound;
    if (next.entry.isDirectory && next.path.length > MAX_DEPTH) throw new Error(TOO_DEEP);
    for await (const entry of childrenOf(next.entry)) {
      signal.throwIfAborted();
      if (++nFound > limit) throw new Error(TOO_MANY);
      pending.push({ entry, path: [...next.path, entry.name] });
    }
    if (nFound === nBefore) leaves.push(next);
  }
  return leaves.reverse();
}

/** @param {FileSystemEntry} entry */
async function* childrenOf(entry) {
  if (!entry.isDirectory) return;
  const reader = /** @type {FileSystemDirectoryEntry} */ (entry).createReader();
  for (;;) {
    /** @type {FileSystemEntry[]} */
    const batch = await new Promise((resolve, reject) => reader.readEntries(resolve, () => reject(unreadable(entry))));
    if (!batch.length) return;
    yield* batch;
  }
}

/** @param {{ entry: FileSystemEntry, path: string[] }} leaf @returns {Promise<LocalEntry>} */
async function open({ entry, path }) {
  if (entry.isDirectory) return { subfolders: path, file: null };
  const file = await new Promise((resolve, reject) => /** @type {FileSystemFileEntry} */ (entry).file(resolve, () => reject(unreadable(entry))));
  return { subfolders: path.slice(0, -1), file };
}

/** @param {FileSystemEntry} entry */
const unreadable = (entry) => new Error(tr("The browser can't read {path}, so nothing was uploaded.", { path: entry.fullPath.slice(1) }));
