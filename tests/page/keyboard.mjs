// Emulates the key events of each platform, and a desktop that reads what arrives.

import assert from "node:assert/strict";
import test from "node:test";
import { ALT, CONTROL, Keyboard, SHIFT, SUPER } from "../../broker/static/desktop/keyboard.js";
import { picker } from "./fakes.mjs";

const PLATFORMS = ["Windows", "Windows with Ctrl+Alt", "macOS", "Linux", "Android"];
// The characters of each key: plain, with Shift, and with AltGr or Option.
const LAYOUTS = {
  us: { KeyC: "cC", KeyV: "vV", KeyZ: "zZ", Digit2: "2@", Space: "  " },
  de: { KeyC: "cC", KeyV: "vV", KeyY: "zZ", KeyQ: "qQ@", KeyE: "eE€", Quote: "äÄ", Minus: "ß?\\" },
  fr: { KeyC: "cC", KeyV: "vV", KeyW: "zZ", Digit2: "é2~", Digit0: "à0@" },
  ru: { KeyC: "сС", KeyV: "мМ", KeyZ: "яЯ", Digit3: "3№" },
  gr: { KeyC: "ψΨ", KeyV: "ωΩ", KeyZ: "ζΖ" },
};
// The order of the releases: "slow" is the reverse of the presses, and "quick" lets the modifiers go first.
const TIMINGS = ["slow", "quick"];
const NAMES = { [SHIFT]: "Shift", [CONTROL]: "Ctrl", [ALT]: "Alt", [SUPER]: "Super" };

class Desktop {
  down = new Set();
  text = "";

  receive = (keysym, isDown) => {
    if (!isDown) return this.down.delete(keysym);
    this.down.add(keysym);
    if (keysym in NAMES) return;
    const key = keysym >> 8 === 0xff ? `#${keysym.toString(16)}` : String.fromCodePoint(keysym);
    const held = [CONTROL, ALT, SUPER].filter((modifier) => this.down.has(modifier)).map((modifier) => NAMES[modifier]);
    if (/^[a-z]$/i.test(key)) assert.equal(this.down.has(SHIFT), key < "a", "this would switch Caps Lock");
    this.text += held.length ? `<${[...held, key].join("+")}>` : key;
  };
}

class Typist {
  desktop = new Desktop();
  #flags = {};
  nPastes = 0;
  hasLeft = false;

  constructor(platform, layout, timing, more = {}) {
    Object.assign(this, { platform, keys: LAYOUTS[layout], timing });
    const options = { allowsPaste: true, keysymOf: (codePoint) => codePoint, onLatch() {}, onLeave: () => (this.hasLeft = true), ...more };
    this.keyboard = new Keyboard({ ...options, isApple: platform === "macOS", send: this.desktop.receive });
  }

  event(key, code, more = {}) {
    const flags = { ...this.#flags };
    return { key, code, keyCode: 0, location: 0, ...flags, getModifierState: (name) => Boolean(flags[name]), ...more };
  }

  /** Each modifier has the name and the code of its key, and the flags after its press. */
  chord(modifiers, key, code) {
    const before = modifiers.map(([name, position, flags]) => {
      const earlier = this.#flags;
      this.#flags = { ...earlier, ...flags };
      this.keyboard.keyDown(this.event(name, position));
      return earlier;
    });
    const hasRelease = !(this.platform === "macOS" && this.#flags.metaKey);
    if (!this.keyboard.keyDown(this.event(key, code)) && code === "KeyV") {
      this.nPastes++;
      this.keyboard.pasted();
    }
    if (hasRelease && this.timing === "slow") this.keyboard.keyUp(this.event(key, code));
    for (const [name, position] of [...modifiers].reverse()) {
      this.#flags = before.pop();
      this.keyboard.keyUp(this.event(name, position));
    }
    if (hasRelease && this.timing === "quick") this.keyboard.keyUp(this.event(this.keys[code]?.[0] ?? key, code));
  }

  type(code, level) {
    const character = this.keys[code][level];
    if (this.platform !== "Android") return this.chord([[], [SHIFT_KEY], THIRD_LEVEL[this.platform]][level], character, code);
    assert.equal(this.keyboard.keyDown(this.event("Unidentified", "", { keyCode: 229 })), false);
    this.keyboard.type(character);
    this.keyboard.keyUp(this.event("Unidentified", "", { keyCode: 229 }));
  }

  shortcut(code, hasShift) {
    const command = this.platform === "macOS" ? ["Meta", "MetaLeft", { metaKey: true }] : CONTROL_KEY;
    // macOS reports the small letter while Cmd is down.
    const key = this.keys[code][hasShift && this.platform !== "macOS" ? 1 : 0];
    this.chord(hasShift ? [command, SHIFT_KEY] : [command], key, code);
  }

  /** Presses modifiers and a key, whose releases go elsewhere. */
  leaveWith(flags) {
    this.keyboard.keyDown({ ...this.event("Control", "ControlLeft"), ...flags });
  }
}

const SHIFT_KEY = ["Shift", "ShiftLeft", { shiftKey: true }];
const CONTROL_KEY = ["Control", "ControlLeft", { ctrlKey: true }];
const THIRD_LEVEL = {
  Windows: [CONTROL_KEY, ["AltGraph", "AltRight", { ctrlKey: false, AltGraph: true }]],
  "Windows with Ctrl+Alt": [CONTROL_KEY, ["AltGraph", "AltRight", { altKey: true, AltGraph: true }]],
  macOS: [["Alt", "AltLeft", { altKey: true }]],
  Linux: [["AltGraph", "AltRight", { AltGraph: true }]],
};
const strokesOf = (keys) => Object.entries(keys).flatMap(([code, levels]) => [...levels].map((_, level) => [code, level]));

for (const platform of PLATFORMS) {
  for (const layout of Object.keys(LAYOUTS)) {
    for (const timing of TIMINGS) {
      test(`characters and shortcuts arrive: ${platform}, ${layout}, ${timing}`, () => {
        const typist = new Typist(platform, layout, timing);
        for (const stroke of strokesOf(typist.keys)) typist.type(...stroke);
        typist.shortcut("KeyC", false);
        typist.shortcut("KeyV", false);
        typist.shortcut("KeyV", true);
        assert.equal(typist.desktop.text, `${Object.values(typist.keys).join("")}<Ctrl+c><Ctrl+v><Ctrl+V>`);
        assert.equal(typist.nPastes, 2);
        assert.deepEqual([...typist.desktop.down], []);
      });
    }
  }
}

test("after any sequence of keys, changes of the focus and reconnections, the text is right and no key is stuck", () => {
  for (let seed = 1; seed <= 2000; seed++) {
    const pick = picker(seed);
    const typist = new Typist(pick(PLATFORMS), pick(Object.keys(LAYOUTS)), "slow");
    const held = () => pick([{ ctrlKey: true }, { ctrlKey: true, shiftKey: true }, { ctrlKey: true, altKey: true }]);
    let expected = "";
    const type = () => {
      const [code, level] = pick(strokesOf(typist.keys));
      typist.type(code, level);
      expected += typist.keys[code][level];
    };
    const copy = () => {
      typist.shortcut("KeyC", false);
      expected += "<Ctrl+c>";
    };
    const leaveAnd = (next) => () => {
      typist.leaveWith(held());
      next();
    };
    // The last one loses the releases without a word, as the shortcuts of some systems do.
    const steps = [type, type, copy, leaveAnd(() => typist.keyboard.releaseAll()), leaveAnd(() => typist.keyboard.attach()), leaveAnd(type)];
    for (let n = 0; n < 30; n++) {
      typist.timing = pick(TIMINGS);
      pick(steps)();
      assert.deepEqual([...typist.desktop.down], [], `seed ${seed}`);
    }
    assert.equal(typist.desktop.text, expected, `seed ${seed}`);
  }
});

test("Caps Lock changes letters, but not shortcuts", () => {
  const typist = new Typist("Linux", "us", "slow");
  typist.chord([], "CapsLock", "CapsLock");
  typist.chord([], "C", "KeyC");
  typist.chord([SHIFT_KEY], "c", "KeyC");
  typist.chord([CONTROL_KEY], "C", "KeyC");
  assert.equal(typist.desktop.text, "Cc<Ctrl+c>");
});

test("a Latin layout keeps its own letters in shortcuts", () => {
  const typist = new Typist("Windows", "de", "slow");
  typist.shortcut("KeyY", false);
  assert.equal(typist.desktop.text, "<Ctrl+z>");
});

test("the key that pastes waits for the text, and is not lost without one", () => {
  const { keyboard, desktop } = new Typist("Windows", "us", "slow");
  const v = { key: "v", code: "KeyV", ctrlKey: true, getModifierState: () => false };
  keyboard.keyDown(v);
  assert.equal(desktop.text, "");
  keyboard.keyUp({ ...v, ctrlKey: false });
  assert.equal(desktop.text, "<Ctrl+v>");
  keyboard.keyDown(v);
  keyboard.cancelPaste();
  keyboard.keyUp(v);
  assert.equal(desktop.text, "<Ctrl+v>");
});

test("Option is Alt only for keys without a character", () => {
  const typist = new Typist("macOS", "us", "slow");
  typist.chord(THIRD_LEVEL.macOS, "ArrowLeft", "ArrowLeft");
  typist.chord([CONTROL_KEY, ...THIRD_LEVEL.macOS], "†", "KeyT");
  assert.equal(typist.desktop.text, "<Alt+#ff51><Ctrl+Alt+t>");
});

test("the extra Ctrl of a phone holds for one key", () => {
  const { keyboard, desktop } = new Typist("Android", "us", "slow");
  keyboard.toggleLatch(CONTROL);
  keyboard.type("cd");
  keyboard.press("Escape");
  assert.equal(desktop.text, "<Ctrl+c>d#ff1b");
  assert.deepEqual([...desktop.down], []);
});

test("Ctrl+Alt+Shift leaves the desktop only without another key", () => {
  const modifiers = [CONTROL_KEY, ["Alt", "AltLeft", { altKey: true }], SHIFT_KEY];
  for (const platform of PLATFORMS) {
    for (const timing of TIMINGS) {
      const typist = new Typist(platform, "us", timing);
      typist.chord(modifiers, "ArrowLeft", "ArrowLeft");
      typist.chord([...THIRD_LEVEL["Windows with Ctrl+Alt"], SHIFT_KEY], "Dead", "Quote");
      typist.chord([CONTROL_KEY], "Shift", "ShiftLeft");
      assert.equal(typist.hasLeft, false, platform);
      typist.chord(modifiers.slice(0, 2), "Shift", "ShiftLeft");
      assert.deepEqual([typist.hasLeft, typist.desktop.down.size], [true, 0], platform);
    }
  }
});

test("in Safari, Cmd+Shift+V waits for the clipboard, and pastes nothing without it", async () => {
  for (const mayPaste of [true, false]) {
    const fetched = Promise.resolve(mayPaste);
    const typist = new Typist("macOS", "us", "slow", { fetchPaste: () => fetched });
    typist.shortcut("KeyV", true);
    assert.equal(typist.desktop.text, "");
    await fetched;
    assert.deepEqual([typist.desktop.text, typist.desktop.down.size], [mayPaste ? "<Ctrl+V>" : "", 0]);
  }
});
