// Keeps the clipboards of this computer and of the desktop in step.

import { tr } from "../texts.js";

const MAX_PASTE_BYTES = 1_000_000;
// The VNC server announces each copy, but sends only text that is short enough. This is the time that it has for that.
const COPY_TIMEOUT = 1500;
// The server announces pasted text as a copy within this time.
const RETURN_TIMEOUT = 3000;
const CUT_TEXT = 6;
const NOT_COPIED = tr("Your copy stays in the desktop: only text of up to 256 KB reaches this computer, which would paste older text.");

/**
 * @typedef {object} Page
 * @property {import("./connection.js").Clock} clock
 * @property {(message: import("./frames.js").Bytes) => void} sendVnc
 * @property {() => Promise<string>} readLocal
 * @property {(text: string) => Promise<void>} writeLocal
 * @property {(text: string) => void} onText The desktop's clipboard has this text now.
 * @property {(text: string) => void} notify An empty text removes the notice.
 */

export class Clipboard {
  #page;
  /** The text of this computer's clipboard, as last seen. Sending it again would replace a newer copy in the desktop. */
  #local = "";
  /** When each text was sent that the server has not yet announced as a copy. @type {number[]} */
  #sentAt = [];
  /** The latest copy is in the desktop alone, as that of a file is. */
  #isDesktopNewer = false;
  #cancelNotice = () => {};

  /** @param {Page} page */
  constructor(page) {
    this.#page = page;
  }

  /** Begins with a new connection, whose clipboard is empty. */
  attach() {
    this.#local = "";
    this.#isDesktopNewer = false;
    this.#cancelNotice();
  }

  /** The user has left the page, and may copy something elsewhere. */
  leave() {
    this.#isDesktopNewer = false;
  }

  /** Handles a paste in the browser. Returns whether the desktop may paste now. @param {string} pasted */
  paste(pasted) {
    const text = pasted.replaceAll("\r\n", "\n");
    if (!text || text === this.#local) return true;
    if (!this.#isDesktopNewer && !this.#send(text)) return false;
    this.#local = text;
    return true;
  }

  /** Handles a text that the user has put under "Clipboard". @param {string} text */
  put(text) {
    if (this.#send(text)) this.#isDesktopNewer = true;
  }

  /** Like `paste`, but asks the browser for the text. */
  async fetchPaste() {
    try {
      return this.paste(await this.#page.readLocal());
    } catch {
      this.#page.notify(tr("The browser has kept your clipboard from this page. Put the text under “Clipboard”."));
      return false;
    }
  }

  /** Sends ClientCutText (RFC 6143, 7.5.6), which x2gobroker-screen reads as UTF-8. @param {string} text */
  #send(text) {
    const bytes = new TextEncoder().encode(text);
    if (bytes.length > MAX_PASTE_BYTES) {
      this.#page.notify(tr("This text is too long to paste; the limit is 1 MB."));
      return false;
    }
    const message = new Uint8Array(8 + bytes.length);
    message[0] = CUT_TEXT;
    new DataView(message.buffer).setUint32(4, bytes.length);
    message.set(bytes, 8);
    this.#page.sendVnc(message);
    this.#sentAt = [...this.#recentlySent(), this.#page.clock.now()];
    this.#page.onText(text);
    return true;
  }

  /**
   * Returns whether to send a message of noVNC, which asks for each copy that the server announces.
   *
   * Pasted text must not be fetched. It would replace what the user has copied since, and while x2goagent passes it on,
   * that loses answers to the program that is pasting.
   * @param {Uint8Array} message
   */
  admits(message, isLocked = false) {
    const isRequest = message[0] === CUT_TEXT && message[4] >= 0x80 && message[8] === 2;
    if (!isRequest) return true;
    if (isLocked) return false;
    this.#sentAt = this.#recentlySent();
    if (this.#sentAt.shift() !== undefined) return false;
    this.#isDesktopNewer = true;
    this.#cancelNotice();
    this.#cancelNotice = this.#page.clock.after(COPY_TIMEOUT, () => {
      this.#page.onText("");
      this.#page.notify(NOT_COPIED);
      // On a slow line, the text may still arrive.
      this.#cancelNotice = () => this.#page.notify("");
    });
    return true;
  }

  #recentlySent() {
    return this.#sentAt.filter((time) => this.#page.clock.now() - time < RETURN_TIMEOUT);
  }

  /** Handles a copy in the desktop. @param {string} text */
  async copied(text) {
    this.#cancelNotice();
    this.#page.onText(text);
    // The original may have formatting.
    try {
      if (text !== this.#local) await this.#page.writeLocal(text);
      this.#local = text;
      this.#isDesktopNewer = false;
    } catch {
      this.#page.notify(tr("The browser has kept the copied text from your clipboard. You find it under “Clipboard”."));
    }
  }
}
