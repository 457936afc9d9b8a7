// The frames that carry several channels between the page and x2gobroker-screen, see agent/screen/src/frames.rs.

export const VNC = 0;
export const ECHO = 1;
export const CONTROL = 2;
export const OPUS = 3;
export const PCM = 4;
export const FILE_ORDER = 5;
export const FILE_DATA = 6;
export const APPLICATIONS = 7;
export const LOCK = 8;

const HEAD_BYTES = 5;
// Holds the longest list of files.
const MAX_CONTENT_BYTES = 4 << 20;

/** @typedef {Uint8Array<ArrayBuffer>} Bytes */
/** @typedef {(channel: number, content: Bytes) => void} Send */

/** @param {number} channel @param {Bytes} content */
export function frame(channel, content) {
  const bytes = new Uint8Array(HEAD_BYTES + content.length);
  bytes[0] = channel;
  new DataView(bytes.buffer).setUint32(1, content.length);
  bytes.set(content, HEAD_BYTES);
  return bytes;
}

/** @param {import("../messages.js").ControlCommand | import("../messages.js").FileCommand} message */
export const toJson = (message) => new TextEncoder().encode(JSON.stringify(message));
/** The channel tells the type. @param {Bytes} content @returns {unknown} */
export const fromJson = (content) => JSON.parse(new TextDecoder().decode(content));

/** Finds the frames in a stream, however it is cut. */
export class FrameReader {
  /** The head or the content that is being filled. */
  #part = new Uint8Array(HEAD_BYTES);
  #nFilled = 0;
  /** Null while the head is read. @type {number | null} */
  #channel = null;

  /** Throws if a frame is too long. @param {Bytes} bytes @returns {Generator<[number, Bytes]>} */
  *read(bytes) {
    for (let at = 0; ; ) {
      const piece = bytes.subarray(at, at + this.#part.length - this.#nFilled);
      this.#part.set(piece, this.#nFilled);
      this.#nFilled += piece.length;
      at += piece.length;
      if (this.#nFilled < this.#part.length) return;
      const [channel, part] = [this.#channel, this.#part];
      const length = channel === null ? new DataView(part.buffer).getUint32(1) : HEAD_BYTES;
      if (length > MAX_CONTENT_BYTES) throw new RangeError("a frame is too long");
      this.#channel = channel === null ? part[0] : null;
      this.#part = new Uint8Array(length);
      this.#nFilled = 0;
      if (channel !== null) yield [channel, part];
    }
  }
}
