// Turns the browser's key events into X keysyms. x2gobroker-screen lets each of them arrive, whatever the session's layout is.
//
// The state of the modifiers is taken from each event, and not from their own keys, whose events a browser can lose.

export const SHIFT = 0xffe1;
export const CONTROL = 0xffe3;
export const ALT = 0xffe9;
export const SUPER = 0xffeb;

/** @type {Record<string, number | undefined>} */
const NAMED = {
  Backspace: 0xff08, Tab: 0xff09, Enter: 0xff0d, Pause: 0xff13, ScrollLock: 0xff14, Escape: 0xff1b, Home: 0xff50,
  ArrowLeft: 0xff51, ArrowUp: 0xff52, ArrowRight: 0xff53, ArrowDown: 0xff54, PageUp: 0xff55, PageDown: 0xff56, End: 0xff57,
  PrintScreen: 0xff61, Insert: 0xff63, ContextMenu: 0xff67, Help: 0xff6a, NumLock: 0xff7f, Delete: 0xffff,
  ...Object.fromEntries(Array.from({ length: 24 }, (_, index) => [`F${index + 1}`, 0xffbe + index])),
};
// On the number pad, the keysyms of these characters and of Enter are their ASCII codes after this offset.
const KEYPAD = { offset: 0xff80, characters: /^[-+*/\d]$/, enter: 0xff8d, location: 3 };
/** The characters of an American keyboard that are not in the names of their keys. @type {Record<string, string | undefined>} */
const PUNCTUATION = { BracketLeft: "[", BracketRight: "]", Semicolon: ";", Quote: "'", Backquote: "`", Comma: ",", Period: "." };

/** @typedef {Pick<KeyboardEvent, "ctrlKey" | "altKey" | "shiftKey" | "metaKey" | "getModifierState">} Modified */
/** @typedef {Modified & Pick<KeyboardEvent, "key" | "code" | "keyCode" | "location" | "isComposing">} KeyEvent */
/** @typedef {{ keysym: number, modifiers: Set<number> }} Stroke */
/**
 * @typedef {object} Options
 * @property {boolean} isApple
 * @property {boolean} allowsPaste
 * @property {(codePoint: number) => number} keysymOf
 * @property {(keysym: number, isDown: boolean) => void} send
 * @property {(() => Promise<boolean>) | null} fetchPaste For a browser without a paste event at Cmd+Shift+V. Returns whether to paste.
 * @property {() => void} onLatch
 * @property {() => void} onLeave The user has pressed Ctrl+Alt+Shift, and released it without another key.
 */

export class Keyboard {
  /** The modifiers that the extra keys of a phone hold for the next key. @type {Set<number>} */
  latched = new Set();
  #options;
  /** The modifiers that are down in the desktop. @type {Set<number>} */
  #modifiers = new Set();
  /** The other keys that are down there, by their position. @type {Map<string, number>} */
  #down = new Map();
  /** The key that pastes, while it waits for the text. @type {Stroke | null} */
  #paste = null;
  /** How the modifiers that are down have been used. @type {"unused" | "leaving" | "used"} */
  #chord = "unused";

  /** @param {Options} options */
  constructor(options) {
    this.#options = options;
  }

  /** Begins with a new connection. The session may still hold keys of the last one, and corrects its locks at the first key. */
  attach() {
    this.#modifiers.clear();
    this.#down.clear();
    this.#paste = null;
    // Alt or Super alone would open a menu.
    for (const modifiers of [[SHIFT], [], [CONTROL, ALT], [CONTROL], [CONTROL, SUPER], [CONTROL], []]) this.#hold(new Set(modifiers));
  }

  /** Returns whether the browser must ignore the key. @param {KeyEvent} event */
  keyDown(event) {
    this.#followChord(event);
    // 229 is the code of all keys that an input method handles.
    if (event.isComposing || event.keyCode === 229) return false;
    const own = this.#modifierOf(event);
    this.pasted();
    if (own) {
      const modifiers = this.#modifiersOf(event).add(own);
      // Option mostly selects characters, and Alt alone would open a menu.
      if (this.#options.isApple && !this.#modifiers.has(ALT)) modifiers.delete(ALT);
      this.#hold(modifiers);
      return true;
    }
    const stroke = this.#strokeOf(event);
    if (!stroke) return false;
    this.#addLatched(stroke);
    if (this.#options.allowsPaste && isPaste(stroke)) {
      if (this.#options.fetchPaste && event.metaKey && event.shiftKey) {
        this.#options.fetchPaste().then((mayPaste) => mayPaste && this.#tapAlone(stroke));
        return true;
      }
      // Browsers reveal their clipboard only in the event that follows.
      this.#paste = stroke;
      return false;
    }
    // macOS reports no release of a key while Cmd is down.
    const hasRelease = event.code && !(this.#options.isApple && event.metaKey);
    if (!hasRelease) {
      this.#tap(stroke);
      this.follow(event);
      return true;
    }
    if (this.#down.get(event.code) !== stroke.keysym) this.#release(event.code);
    this.#hold(stroke.modifiers);
    this.#down.set(event.code, stroke.keysym);
    this.#options.send(stroke.keysym, true);
    return true;
  }

  /** @param {KeyEvent} event */
  keyUp(event) {
    // For an empty clipboard, there may be no event.
    this.pasted();
    const own = this.#modifierOf(event);
    const codes = this.#options.isApple && event.key === "Meta" ? [...this.#down.keys()] : [event.code];
    for (const code of codes) this.#release(code);
    const held = this.#modifiersOf(event);
    this.#hold(new Set([...this.#modifiers].filter((modifier) => held.has(modifier) && modifier !== own)));
    if (own && this.#chord === "leaving") this.#options.onLeave();
  }

  /** Takes the modifiers from an event, such as a click. @param {Modified} event */
  follow(event) {
    this.#chord = "used";
    this.#hold(this.#modifiersOf(event));
  }

  /** Sends the key that pastes, if it waits. */
  pasted() {
    const [stroke, before] = [this.#paste, new Set(this.#modifiers)];
    if (!stroke) return;
    this.#paste = null;
    this.#tap(stroke);
    this.#hold(before);
  }

  /** Drops the key that pastes, so that it does not paste older text. */
  cancelPaste() {
    this.#paste = null;
  }

  /** Types what an input method or a phone has composed. @param {string} text */
  type(text) {
    for (const character of text) this.#tapAlone(this.#strokeOfCharacter(character, new Set()));
  }

  /** @param {string} name as in `KeyboardEvent.key` */
  press(name) {
    const keysym = NAMED[name];
    if (keysym) this.#tapAlone({ keysym, modifiers: new Set() });
  }

  /** @param {number} modifier */
  toggleLatch(modifier) {
    if (!this.latched.delete(modifier)) this.latched.add(modifier);
    this.#options.onLatch();
  }

  /** For a loss of the focus, after which no release arrives. */
  releaseAll() {
    this.#chord = "used";
    this.cancelPaste();
    for (const code of [...this.#down.keys()]) this.#release(code);
    this.#hold(new Set());
  }

  /** @param {KeyEvent} event */
  #followChord(event) {
    const own = this.#modifierOf(event);
    const held = own && this.#modifiersOf(event).add(own);
    if (!held) this.#chord = "used";
    else if (held.size === 1) this.#chord = "unused";
    else if (this.#chord === "unused" && [CONTROL, ALT, SHIFT].every((modifier) => held.has(modifier))) this.#chord = "leaving";
  }

  /** Returns null for keys that only the browser needs, such as dead keys and Caps Lock. @param {KeyEvent} event */
  #strokeOf(event) {
    const modifiers = this.#modifiersOf(event);
    const isKeypad = event.location === KEYPAD.location;
    const named = isKeypad && event.key === "Enter" ? KEYPAD.enter : NAMED[event.key];
    if (named) return { keysym: named, modifiers };
    if (isKeypad && KEYPAD.characters.test(event.key)) return { keysym: KEYPAD.offset + event.key.charCodeAt(0), modifiers };
    const hasOption = this.#options.isApple && event.altKey;
    const isShortcut = modifiers.has(CONTROL) || modifiers.has(SUPER) || (modifiers.has(ALT) && !hasOption);
    // Programs expect the Latin letters in their shortcuts.
    const isForeign = hasOption || !/^[ -~\p{Script=Latin}]$/u.test(event.key);
    const american = /^Key([A-Z])$/.exec(event.code)?.[1] ?? PUNCTUATION[event.code];
    const character = isShortcut && isForeign && american ? american : event.key;
    if ([...character].length !== 1) return null;
    if (isShortcut) {
      const cased = event.shiftKey ? character.toUpperCase() : character.toLowerCase();
      return { keysym: this.#keysymOf(cased.length === character.length ? cased : character), modifiers };
    }
    modifiers.delete(ALT);
    return this.#strokeOfCharacter(character, modifiers);
  }

  /** Shift follows the case of a letter. Otherwise, the VNC server would switch Caps Lock. @param {string} character @param {Set<number>} modifiers */
  #strokeOfCharacter(character, modifiers) {
    if (character !== character.toLowerCase()) modifiers.add(SHIFT);
    else if (character !== character.toUpperCase()) modifiers.delete(SHIFT);
    return { keysym: this.#keysymOf(character), modifiers };
  }

  /** @param {string} character */
  #keysymOf(character) {
    return this.#options.keysymOf(character.codePointAt(0) ?? 0);
  }

  /** @param {Modified} event */
  #modifiersOf(event) {
    const { isApple } = this.#options;
    // Windows can report AltGr as Ctrl and Alt.
    const isAltGr = !isApple && event.altKey && event.getModifierState("AltGraph");
    /** @type {Set<number>} */
    const modifiers = new Set();
    if (event.shiftKey) modifiers.add(SHIFT);
    if (event.ctrlKey && !isAltGr) modifiers.add(CONTROL);
    if (event.altKey && !isAltGr) modifiers.add(ALT);
    if (event.metaKey) modifiers.add(isApple ? CONTROL : SUPER);
    return modifiers;
  }

  /** Returns the modifier whose key this is. @param {KeyEvent} event */
  #modifierOf({ key, code }) {
    if (key === "Shift") return SHIFT;
    if (key === "Control") return CONTROL;
    // On Linux, Alt becomes Meta while Shift is down.
    if (key === "Alt" || (key === "Meta" && code.startsWith("Alt"))) return ALT;
    if (key === "Meta") return this.#options.isApple ? CONTROL : SUPER;
    return null;
  }

  /** @param {Stroke} stroke */
  #addLatched(stroke) {
    if (!this.latched.size) return;
    for (const modifier of this.latched) stroke.modifiers.add(modifier);
    this.latched.clear();
    this.#options.onLatch();
  }

  /** @param {Stroke} stroke */
  #tapAlone(stroke) {
    this.#addLatched(stroke);
    this.#tap(stroke);
    this.#hold(new Set());
  }

  /** @param {Stroke} stroke */
  #tap({ keysym, modifiers }) {
    this.#hold(modifiers);
    this.#options.send(keysym, true);
    this.#options.send(keysym, false);
  }

  /** @param {string} code */
  #release(code) {
    const keysym = this.#down.get(code);
    if (keysym) this.#options.send(keysym, false);
    this.#down.delete(code);
  }

  /** Presses and releases modifiers until just these are down. @param {Set<number>} wanted */
  #hold(wanted) {
    for (const modifier of this.#modifiers) if (!wanted.has(modifier)) this.#options.send(modifier, false);
    for (const modifier of wanted) if (!this.#modifiers.has(modifier)) this.#options.send(modifier, true);
    this.#modifiers = wanted;
  }
}

/** @param {Stroke} stroke */
function isPaste({ keysym, modifiers }) {
  if (keysym === NAMED.Insert) return modifiers.has(SHIFT);
  return modifiers.has(CONTROL) && !modifiers.has(ALT) && [0x56, 0x76].includes(keysym);
}
