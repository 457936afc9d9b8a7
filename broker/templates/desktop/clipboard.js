// Keeps the clipboards of this computer and of the desktop in step.

const MAX_PASTE_BYTES = 1_000_000;
// The VNC server announces each copy, but sends only text that is short enough. This is the time that it has for that.
const COPY_LIMIT = 4000;
// Pasted text comes back as a copy within this time.
const RETURN_LIMIT = 3000;
const MAX_SENT = 8;
const CUT_TEXT = 6;

/**
 * @typedef {object} Page
 * @property {import("./connection.js").Clock} clock
 * @property {(message: import("./frames.js").Bytes) => void} sendVnc
 * @property {(text: string) => Promise<void>} writeLocal
 * @property {(text: string) => void} onText The desktop's clipboard has this text now.
 * @property {(text: string) => void} notify
 */

export class Clipboard {
  #page;
  /** The text of this computer's clipboard, as last seen. Sending it again would replace a newer copy in the desktop. */
  #local = "";
  /** The texts that were sent lately, and have not come back yet. @type {string[]} */
  #sent = [];
  #sentAt = -Infinity;
  #cancelNotice = () => {};

  /** @param {Page} page */
  constructor(page) {
    this.#page = page;
  }

  /** Begins with a new connection, whose clipboard is empty. */
  attach() {
    this.#local = "";
    this.#cancelNotice();
  }

  /** Handles a paste in the browser. Returns whether the desktop may paste now. @param {string} pasted */
  paste(pasted) {
    const text = pasted.replaceAll("\r\n", "\n");
    if (!text || text === this.#local) return true;
    if (!this.send(text)) return false;
    this.#local = text;
    return true;
  }

  /** Sends ClientCutText (RFC 6143, 7.5.6), which x2gobroker-screen reads as UTF-8. @param {string} text */
  send(text) {
    const bytes = new TextEncoder().encode(text);
    if (bytes.length > MAX_PASTE_BYTES) {
      this.#page.notify("This text is too long to paste; the limit is 1 MB.");
      return false;
    }
    const message = new Uint8Array(8 + bytes.length);
    message[0] = CUT_TEXT;
    new DataView(message.buffer).setUint32(4, bytes.length);
    message.set(bytes, 8);
    this.#page.sendVnc(message);
    this.#sentAt = this.#page.clock.now();
    this.#sent = [...this.#sent.slice(-MAX_SENT), text];
    this.#page.onText(text);
    return true;
  }

  /** Looks at a message of noVNC, which asks for each copy that the server announces. @param {Uint8Array} message */
  watch(message) {
    const isRequest = message[0] === CUT_TEXT && message[4] >= 0x80 && message[8] === 2;
    if (!isRequest || this.#page.clock.now() - this.#sentAt < RETURN_LIMIT) return;
    this.#cancelNotice();
    const text = "What you have copied stays in the desktop: only text of up to 256 KB reaches this computer.";
    this.#cancelNotice = this.#page.clock.after(COPY_LIMIT, () => this.#page.notify(text));
  }

  /** Handles a copy in the desktop. @param {string} text */
  async copied(text) {
    this.#cancelNotice();
    // Pasted text comes back. It must replace neither an original with formatting, nor what the user has copied since.
    const position = this.#sent.indexOf(text);
    this.#sent = position < 0 ? [] : this.#sent.slice(position + 1);
    if (position >= 0) return;
    this.#page.onText(text);
    if (text === this.#local) return;
    try {
      await this.#page.writeLocal(text);
      this.#local = text;
    } catch {
      this.#page.notify('The browser has kept the copied text from your clipboard. You find it under "Clipboard".');
    }
  }
}
