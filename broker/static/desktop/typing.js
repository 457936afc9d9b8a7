// Connects the keyboard to the page. Keys go to a text field, because only there do dead keys, input methods and the
// keyboards of phones work.

import { ALT, CONTROL } from "./keyboard.js";
import { element } from "./page.js";

// Some keyboards of phones report Backspace only if there is something to delete.
const PADDING = "\u200b";
/** @type {Record<string, number | undefined>} */
const LATCHES = { Control: CONTROL, Alt: ALT };

const field = element("keys", HTMLInputElement);
const extraKeys = element("extra", HTMLElement);

/** Focuses the desktop, or else the button that leads back to it. */
export const focusKeys = () => (field.disabled ? element("again", HTMLElement) : field).focus({ preventScroll: true });

/** The field stays enabled during a reconnection, so that the user's typing presses no button. @param {boolean} isEnabled */
export function enableKeys(isEnabled) {
  field.disabled = !isEnabled;
  focusKeys();
}

/** @param {import("./keyboard.js").Keyboard} keyboard */
export function readKeys(keyboard) {
  const clear = () => {
    field.value = PADDING;
    field.classList.remove("composing");
  };
  const sendText = () => {
    if (!field.value) keyboard.press("Backspace");
    keyboard.type(field.value.replace(PADDING, ""));
    clear();
  };
  clear();
  field.addEventListener("input", (event) => {
    // After Ctrl, a letter is a shortcut, and not the start of a word.
    if (event.isComposing && !keyboard.latched.size) field.classList.add("composing");
    else sendText();
  });
  field.addEventListener("compositionend", sendText);
  field.addEventListener("keydown", (event) => keyboard.keyDown(event) && event.preventDefault());
  field.addEventListener("keyup", (event) => {
    // Alt would open the browser's menu.
    event.preventDefault();
    keyboard.keyUp(event);
  });
  field.addEventListener("blur", () => keyboard.releaseAll());
  element("screen", HTMLElement).addEventListener("pointerdown", (event) => {
    focusKeys();
    keyboard.follow(event);
  }, { capture: true });

  element("type", HTMLButtonElement).onclick = () => {
    extraKeys.hidden = !extraKeys.hidden;
    element("type", HTMLElement).ariaPressed = `${!extraKeys.hidden}`;
    field.inputMode = extraKeys.hidden ? "none" : "text";
    // Phones look at the mode only when a field gets the focus.
    field.blur();
    focusKeys();
  };
  // Keeps the focus, and with it the keyboard of the phone.
  extraKeys.addEventListener("mousedown", (event) => event.preventDefault());
  for (const button of extraKeys.querySelectorAll("button")) {
    button.onclick = () => {
      sendText();
      const latch = LATCHES[button.value];
      if (latch) keyboard.toggleLatch(latch);
      else keyboard.press(button.value);
    };
  }
}

/** @param {Set<number>} latched */
export function showLatches(latched) {
  for (const button of extraKeys.querySelectorAll("button")) {
    const latch = LATCHES[button.value];
    if (latch) button.ariaPressed = `${latched.has(latch)}`;
  }
}
