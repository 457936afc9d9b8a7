// Shows that the session will be suspended or ended. A screen saver or another tab would hide the desktop's own notification.

import { element } from "./page.js";
import { focusKeys } from "./typing.js";

const PLAIN_TITLE = document.title;

/** @param {string} text An empty text removes the warning. */
export function showWarning(text) {
  element("warning", HTMLElement).hidden = !text;
  element("warning-text", HTMLElement).textContent = text;
  document.title = text ? `⚠ ${text}` : PLAIN_TITLE;
}

element("dismiss", HTMLButtonElement).onclick = () => {
  showWarning("");
  focusKeys();
};
