// Shows that the session will be suspended or ended. A screen saver or another tab would hide the desktop's own notification.

import { create } from "../prompts.js";
import { tr } from "../texts.js";
import { element } from "./page.js";
import { focusKeys } from "./typing.js";

const PLAIN_TITLE = document.title;

// Created here, since the page can come from a broker with version 0.4.0.
const banner = create("p", { id: "warning", className: "problem", role: "alert", hidden: true });
const label = banner.appendChild(create("span", { id: "warning-text" }));
const dismiss = banner.appendChild(create("button", { id: "dismiss", textContent: tr("Hide") }));
element("notice", HTMLElement).before(banner);

/** @param {string} text An empty text removes the warning. */
export function showWarning(text) {
  banner.hidden = !text;
  label.textContent = text;
  document.title = text ? `⚠ ${text}` : PLAIN_TITLE;
}

dismiss.onclick = () => {
  showWarning("");
  focusKeys();
};
