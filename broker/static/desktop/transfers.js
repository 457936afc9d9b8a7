// Lists, uploads and downloads files, see agent/screen/src/files.rs. One transfer runs at a time.
//
// Paths and names from the server need not be UTF-8, so each of their characters stands for one byte.

import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "./frames.js";

const MIN_WINDOW = 16 << 10;
const MAX_WINDOW = 1 << 20;
// In ms: how long pieces may wait in queues. Keys and pictures wait behind them.
const MAX_WAIT = 40;
const LOST = "The connection was lost";
// The page does not respond while it checks this much of a stored file.
const VERIFY_BYTES = 2 << 20;
const CRC_TABLE = Int32Array.from({ length: 256 }, (_, byte) => {
  let crc = byte;
  for (let bit = 0; bit < 8; bit++) crc = (crc >>> 1) ^ (crc & 1 ? 0xedb88320 : 0);
  return crc;
});

/** @typedef {import("./frames.js").Bytes} Bytes */
/** @typedef {import("../messages.js").FileReply | { is: "data", bytes: Bytes }} Answer */
/** @typedef {{ signal: AbortSignal, onProgress(nDone: number, size: number): void }} Watcher */
/** @typedef {{ write(bytes: Bytes): Promise<void>, finish(verify?: (stored: Blob) => Promise<void>): Promise<void>, discard(): Promise<void> }} Sink */

/** @param {string} raw */
export const readable = (raw) => new TextDecoder().decode(Uint8Array.from(raw, (byte) => byte.charCodeAt(0)));

/** Limits the bytes on their way to what the line carries without a queue. */
export class Window {
  nBytes = 2 * MIN_WINDOW;
  #bestTime = Infinity;

  get piece() {
    return this.nBytes >> 2;
  }

  /** @param {number} time from a request to its answer */
  adapt(time) {
    this.#bestTime = Math.min(this.#bestTime, time);
    const wanted = time - this.#bestTime > MAX_WAIT ? this.nBytes * 0.93 : this.nBytes * 1.04;
    this.nBytes = Math.round(Math.min(Math.max(wanted, MIN_WINDOW), MAX_WINDOW));
  }
}

/** The transfers of one connection. */
export class Transfers {
  #send;
  #now;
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
    for (const tell of this.#waiting ?? []) tell({ is: "failed", text: LOST });
    this.#waiting = null;
  }

  /** @param {string | null} folder null for the home folder @param {string} filter */
  async list(folder, filter) {
    return expect("listed", await settled(this.#order({ do: "list", folder, filter })));
  }

  /**
   * Returns the folder that has the file now, or null if the user has kept the existing file.
   * @param {File} file
   * @param {string | null} folder null for the folder of the desktop
   * @param {Watcher & { mayReplace(): Promise<boolean> }} watcher
   */
  async upload(file, folder, watcher) {
    const create = (/** @type {boolean} */ replaces) =>
      settled(this.#order({ do: "create", folder, name: file.name, replaces }), watcher.signal);
    try {
      let created = await create(false);
      if (created.is === "exists") {
        if (!(await watcher.mayReplace())) return null;
        created = await create(true);
      }
      let sent = 0;
      await this.#pump(file.size, watcher, {
        channel: FILE_DATA,
        request: async (offset, length) => {
          const bytes = await read(file, offset, length);
          sent = crc32(bytes, sent);
          return bytes;
        },
        take: async () => {},
      });
      watcher.onProgress(file.size, file.size);
      // It is too late to cancel. The server checks the size, since a file that has shrunk may be read without an error.
      await settled(this.#order({ do: "finish", size: file.size, crc32: sent })).catch((error) => {
        throw error.message === LOST ? new Error(`${LOST} at the very end, so the file may have arrived`) : error;
      });
      return expect("created", created).folder;
    } finally {
      this.#order({ do: "close" });
    }
  }

  /** @param {string} path @param {(size: number) => Promise<Sink>} openSink @param {Watcher} watcher */
  async download(path, openSink, watcher) {
    /** @type {Sink | undefined} */
    let sink;
    try {
      const { size } = expect("opened", await settled(this.#order({ do: "open", path }), watcher.signal));
      if (!Number.isSafeInteger(size) || size < 0) throw new Error("The server has sent a wrong size");
      sink = await openSink(size);
      let received = 0;
      await this.#pump(size, watcher, {
        channel: FILE_ORDER,
        request: async (_offset, length) => toJson({ do: "read", length }),
        take: async (answer, length) => {
          const { bytes } = expect("data", answer);
          if (bytes?.length !== length) throw new Error("The server has sent a wrong piece");
          received = crc32(bytes, received);
          await sink?.write(bytes);
        },
      });
      // Servers of version 0.3.0 send no checksum.
      const closed = await settled(this.#order({ do: "close" }), watcher.signal);
      if (closed.is === "closed" && closed.crc32 !== received) throw new Error("The file was damaged on its way");
      await sink.finish((stored) => verify(stored, size, received));
    } catch (error) {
      this.#order({ do: "close" });
      await sink?.discard();
      throw error;
    }
  }

  /**
   * Sends a request for each piece of a file, a few ahead of their answers.
   * @param {number} size
   * @param {Watcher} watcher
   * @param {{ channel: number, request(offset: number, length: number): Promise<Bytes>, take(answer: Answer, length: number): Promise<void> }} kind
   */
  async #pump(size, { signal, onProgress }, { channel, request, take }) {
    const window = new Window();
    /** @type {{ length: number, answer: Promise<Answer> }[]} */
    const flying = [];
    for (let nSent = 0, nDone = 0; nDone < size; ) {
      const oldest = nSent === size || nSent - nDone >= window.nBytes ? flying.shift() : undefined;
      if (oldest) {
        await take(await settled(oldest.answer, signal), oldest.length);
        nDone += oldest.length;
        onProgress(nDone, size);
        continue;
      }
      const length = Math.min(window.piece, size - nSent);
      const content = await request(nSent, length);
      const sentAt = this.#now();
      flying.push({ length, answer: this.#ask(channel, content).finally(() => window.adapt(this.#now() - sentAt)) });
      nSent += length;
    }
    signal.throwIfAborted();
  }

  /** @param {import("../messages.js").FileCommand} order */
  #order(order) {
    return this.#ask(FILE_ORDER, toJson(order));
  }

  /** Never rejects. @param {number} channel @param {Bytes} content @returns {Promise<Answer>} */
  #ask(channel, content) {
    return new Promise((resolve) => {
      if (!this.#waiting) return resolve({ is: "failed", text: LOST });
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
  if (answer.is !== kind) throw new Error("The server has sent a wrong answer");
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

/** Reads a download back, and throws if it differs. @param {Blob} stored @param {number} size @param {number} checksum */
async function verify(stored, size, checksum) {
  let found = 0;
  for (let offset = 0; offset < size; offset += VERIFY_BYTES) found = crc32(await read(stored, offset, VERIFY_BYTES), found);
  if (stored.size !== size || found !== checksum) throw new Error("The browser has not stored the file correctly; try another browser");
}

/** Waits for an answer. Throws if that is a failure, or if the user cancels. @param {Promise<Answer>} answer @param {AbortSignal} [signal] @returns {Promise<Answer>} */
function settled(answer, signal) {
  return new Promise((resolve, reject) => {
    signal?.throwIfAborted();
    const cancel = () => reject(signal?.reason);
    signal?.addEventListener("abort", cancel);
    answer.then((found) => {
      signal?.removeEventListener("abort", cancel);
      if (found.is === "failed") reject(new Error(found.text));
      else resolve(found);
    });
  });
}
