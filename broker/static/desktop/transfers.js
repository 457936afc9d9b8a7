// Lists, uploads and downloads files, see agent/screen/src/files.rs. One transfer runs at a time.
//
// Paths and names from the server need not be UTF-8, so each of their characters stands for one byte.

import { render, tr } from "../texts.js";
import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "./frames.js";
import { abortable, Pipeline } from "./pipeline.js";

// The page does not respond while it checks this much of a stored file.
const VERIFY_BYTES = 2 << 20;
// Each read takes several round trips between the browser's processes, so small files are read side by side.
const READ_AHEAD = { nFiles: 16, maxBytes: 64 << 10 };
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  return crc;
});

/** @typedef {import("./frames.js").Bytes} Bytes */
/** @typedef {import("../messages.js").FileReply | { is: "data", bytes: Bytes } | { is: "lost" }} Answer */
/** @typedef {{ signal: AbortSignal, onProgress(nDone: number, size: number): void }} Watcher */
/** @typedef {{ write(bytes: Bytes): Promise<void>, finish(verify: (stored: Blob) => Promise<void>): Promise<void>, discard(): Promise<void> }} Sink */
/** @typedef {Watcher & { onFolder(folder: string): void, onSettled(upload: Upload): void }} UploadWatcher */
/** A file, or a folder as an archive. @typedef {{ do: "open" | "archive", path: string }} Source */
/**
 * `sent` describes contents that may have arrived, so that a lost answer leads to no question about the user's own file.
 * @typedef {import("./selection.js").LocalEntry & {
 *   state: "waiting" | "stored" | "exists" | "kept" | "failed",
 *   replaces: boolean,
 *   sent: import("../messages.js").Fingerprint | null,
 *   error?: unknown }} Upload
 */

export class ConnectionLost extends Error {
  message = tr("The connection was lost.");
}

/** The transfers of one connection. */
export class Transfers {
  #send;
  #now;
  /** Settles when the server has answered all requests of the last transfer. @type {Promise<unknown>} */
  #idle = Promise.resolve();
  /** Those who wait for answers, the oldest first. Null once the connection has ended. @type {((answer: Answer) => void)[] | null} */
  #waiting = [];

  /** @param {import("./frames.js").Send} send @param {() => number} now */
  constructor(send, now) {
    this.#send = send;
    this.#now = now;
  }

  /** @param {number} channel @param {Bytes} content */
  receive(channel, content) {
    // If this throws, the connection ends, and the first in line must still learn that.
    /** @type {Answer} */
    const answer = channel === FILE_DATA ? { is: "data", bytes: content } : { .../** @type {Answer} */ (fromJson(content)) };
    this.#waiting?.shift()?.(answer);
  }

  close() {
    for (const tell of this.#waiting ?? []) tell({ is: "lost" });
    this.#waiting = null;
  }

  /** @param {string | null} folder null for the home folder @param {string} filter */
  async list(folder, filter) {
    return expect("listed", await this.#order({ do: "list", folder, filter }));
  }

  /**
   * Sends files without a pause between them, and sets their states. After a lost connection, the rest is still "waiting".
   * @param {Upload[]} uploads
   * @param {string | null} folder null for the folder of the desktop
   * @param {UploadWatcher} watcher
   */
  async upload(uploads, folder, watcher) {
    await abortable(this.#idle, watcher.signal);
    const pipeline = new Pipeline(this.#now, watcher.signal);
    try {
      // The server's default changes when a first login creates the folder of the desktop, so all files name the same folder.
      if (folder === null) {
        folder = expect("created", await abortable(this.#order({ do: "mkdir", folder, subfolders: [] }), watcher.signal)).folder;
        watcher.onFolder(folder);
      }
      for (let at = 0; at < uploads.length; at += READ_AHEAD.nFiles) {
        const batch = uploads.slice(at, at + READ_AHEAD.nFiles);
        const ready = await abortable(Promise.all(batch.map(readAhead)), watcher.signal);
        for (const next of ready) await this.#sendUpload(next, folder, pipeline, watcher);
      }
      await pipeline.drain();
    } finally {
      this.#idle = this.#order({ do: "close" });
    }
  }

  /**
   * After a request that fails, the server refuses the following ones of that file.
   * @param {{ upload: Upload, contents: Bytes | null }} next
   * @param {string | null} folder
   * @param {Pipeline} pipeline
   * @param {UploadWatcher} watcher
   */
  async #sendUpload({ upload, contents }, folder, pipeline, watcher) {
    const { subfolders, file, replaces, sent } = upload;
    /** @param {Upload["state"]} state @param {unknown} [error] */
    const settle = (state, error) => {
      Object.assign(upload, { state, error, sent: state === "stored" ? upload.sent : null });
      watcher.onSettled(upload);
    };
    /** @param {Answer["is"]} expected @param {() => void} onSuccess @returns {(answer: Answer) => void} */
    const on = (expected, onSuccess) => (answer) => {
      if (upload.state !== "waiting") return;
      if ("folder" in answer) watcher.onFolder(answer.folder);
      if (answer.is === "failed") return settle("failed", render(answer.message));
      if (answer.is === "exists" || answer.is === "stored") return settle(answer.is);
      expect(expected, answer);
      onSuccess();
    };
    if (!file) return pipeline.send(0, () => this.#order({ do: "mkdir", folder, subfolders }), on("created", () => settle("stored")));

    const { name, size } = file;
    await pipeline.send(0, () => this.#order({ do: "create", folder, subfolders, name, replaces, sent }), on("created", () => {}));
    let checksum = 0;
    for (let offset = 0; offset < size && upload.state === "waiting"; ) {
      const end = Math.min(offset + pipeline.window.piece, size);
      const bytes = contents?.subarray(offset, end) ?? (await read(file, offset, end - offset).catch((error) => settle("failed", error)));
      if (!bytes) return;
      checksum = crc32(bytes, checksum);
      await pipeline.send(bytes.length, () => this.#ask(FILE_DATA, bytes), on("done", () => watcher.onProgress(end, size)));
      offset = end;
    }
    if (upload.state !== "waiting") return;
    // The server checks the size, since a file that has shrunk may be read without an error.
    const finish = () => {
      upload.sent = { size, crc32: checksum };
      return this.#order({ do: "finish", ...upload.sent });
    };
    await pipeline.send(0, finish, on("done", () => settle("stored")));
  }

  /** Returns the server's warning, if any. @param {Source} source @param {(size: number) => Promise<Sink>} openSink @param {Watcher} watcher */
  async download(source, openSink, watcher) {
    const { signal } = watcher;
    await abortable(this.#idle, signal);
    /** @type {Sink | undefined} */
    let sink;
    try {
      const { size } = expect("opened", await abortable(this.#order(source), signal));
      if (!Number.isSafeInteger(size) || size < 0) throw new Error(tr("The server has sent a wrong answer."));
      sink = await openSink(size);
      const received = await this.#receivePieces(source, size, sink, watcher);
      const answer = await abortable(this.#order({ do: "close" }), signal);
      const closed = expect("closed", answer);
      if (closed.crc32 !== received.crc32) throw new Error(tr("The file was damaged on its way."));
      await sink.finish(async (stored) => {
        await verify(stored, received.size, received.crc32);
        signal.throwIfAborted();
      });
      return closed.message && render(closed.message);
    } catch (error) {
      this.#idle = this.#order({ do: "close" });
      await sink?.discard();
      throw error;
    }
  }

  /** @param {Source} source @param {number} size only an estimate for an archive @param {Sink} sink @param {Watcher} watcher */
  async #receivePieces(source, size, sink, watcher) {
    const pipeline = new Pipeline(this.#now, watcher.signal);
    const received = { size: 0, crc32: 0 };
    const isArchive = source.do === "archive";
    let end = isArchive ? Infinity : size;
    for (let offset = 0; offset < end; ) {
      const length = Math.min(pipeline.window.piece, end - offset);
      offset += length;
      await pipeline.send(length, () => this.#order({ do: "read", length }), async (answer) => {
        const { bytes } = expect("data", answer);
        if (isArchive && bytes?.length < length) end = received.size + bytes.length;
        else if (bytes?.length !== length) throw new Error(tr("The server has sent a wrong answer."));
        received.size += bytes.length;
        received.crc32 = crc32(bytes, received.crc32);
        await sink.write(bytes);
        watcher.onProgress(received.size, size);
      });
    }
    await pipeline.drain();
    return received;
  }

  /** @param {import("../messages.js").FileCommand} order */
  #order(order) {
    return this.#ask(FILE_ORDER, toJson(order));
  }

  /** Never rejects. @param {number} channel @param {Bytes} content @returns {Promise<Answer>} */
  #ask(channel, content) {
    return new Promise((resolve) => {
      if (!this.#waiting) return resolve({ is: "lost" });
      this.#waiting.push(resolve);
      this.#send(channel, content);
    });
  }
}

/**
 * @template {Answer["is"]} Kind
 * @param {Kind} kind
 * @param {Answer} answer
 */
function expect(kind, answer) {
  if (answer.is === "lost") throw new ConnectionLost();
  if (answer.is === "failed") throw new Error(render(answer.message));
  if (answer.is !== kind) throw new Error(tr("The server has sent a wrong answer."));
  return /** @type {Extract<Answer, { is: Kind }>} */ (answer);
}

/** Continues a CRC-32, as zlib does. Web Crypto can't hash a file in pieces. @param {Bytes} bytes @param {number} previous */
function crc32(bytes, previous) {
  let crc = ~previous;
  for (let index = 0; index < bytes.length; index++) crc = (crc >>> 8) ^ CRC_TABLE[(crc ^ bytes[index]) & 0xff];
  return ~crc >>> 0;
}

/** @param {Blob} file @param {number} offset @param {number} length */
async function read(file, offset, length) {
  return new Uint8Array(await file.slice(offset, offset + length).arrayBuffer());
}

/** A file that fails here is read again in its turn, which reports the error. @param {Upload} upload */
async function readAhead(upload) {
  const { file } = upload;
  const buffer = file && file.size <= READ_AHEAD.maxBytes ? await file.arrayBuffer().catch(() => null) : null;
  return { upload, contents: buffer && new Uint8Array(buffer) };
}

/** Reads a download back, and throws if it differs. @param {Blob} stored @param {number} size @param {number} checksum */
async function verify(stored, size, checksum) {
  let found = 0;
  for (let offset = 0; offset < size; offset += VERIFY_BYTES) found = crc32(await read(stored, offset, VERIFY_BYTES), found);
  if (stored.size !== size || found !== checksum) throw new Error(tr("The browser has not stored the file correctly; try another browser."));
}
