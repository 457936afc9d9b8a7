// Shows that the session will be suspended or ended. A screen saver or another tab would hide the desktop's own notification.

import { element } from "./page.js";
import { focusKeys } from "./typing.js";

const PLAIN_TITLE = document.title;

const banner = element("warning", HTMLElement);
const label = element("warning-text", HTMLElement);

/** @param {string} text An empty text removes the warning. */
export function showWarning(text) {
  banner.hidden = !text;
  label.textContent = text;
  document.title = text ? `⚠ ${text}` : PLAIN_TITLE;
}

element("dismiss", HTMLButtonElement).onclick = () => {
  showWarning("");
  focusKeys();
};
