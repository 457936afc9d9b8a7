// Tells the user of keys that an interruption has swallowed. They are never sent later, since another window may have the focus by then.

import { tr } from "../texts.js";

// Shift, Control, Alt and their like.
const MODIFIERS = { first: 0xffe1, last: 0xffee };

export class Interruption {
  #warn;
  /** Whether a key was pressed since the desktop was last heard from. */
  #hasOpenKeys = false;

  /** @param {(text: string) => void} warn */
  constructor(warn) {
    this.#warn = warn;
  }

  /** @param {number} keysym @param {boolean} isSent */
  pressed(keysym, isSent) {
    if (keysym >= MODIFIERS.first && keysym <= MODIFIERS.last) return;
    this.#hasOpenKeys = true;
    if (!isSent) this.#warn(tr("What you type now is not sent."));
  }

  heard() {
    this.#hasOpenKeys = false;
  }

  /** The picture of a new connection is ready. */
  ended() {
    if (this.#hasOpenKeys) this.#warn(tr("The connection was interrupted while you were typing. Check your text for missing keys."));
    this.#hasOpenKeys = false;
  }
}
