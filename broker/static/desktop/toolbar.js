// The space around the desktop: the toolbar's focus, full screen, and the keyboard of a phone.

import { tr } from "../texts.js";
import { element, notify } from "./page.js";
import { focusKeys } from "./typing.js";

const fullButton = element("full", HTMLButtonElement);

/** Not on a button that leaves the desktop, in case the user types on. */
export const focusToolbar = () => element("toolbar", HTMLElement).focus();

export function setUpToolbar() {
  for (const id of ["toolbar", "extra", "panel"]) {
    element(id, HTMLElement).addEventListener("keydown", (event) => event.key === "Escape" && focusKeys());
  }
  fullButton.hidden = !document.fullscreenEnabled;
  fullButton.onclick = async () => {
    await (document.fullscreenElement ? document.exitFullscreen() : enterFullScreen());
    focusKeys();
  };
  document.addEventListener("fullscreenchange", () => {
    fullButton.textContent = document.fullscreenElement ? tr("Leave full screen") : tr("Full screen");
  });
  visualViewport?.addEventListener("resize", fitAboveKeyboard);
}

/** Lets the desktop have keys such as Ctrl+W and Escape. Firefox and Safari take the option, and Chromium the call. */
async function enterFullScreen() {
  const page = document.documentElement;
  // A browser may know the option, and refuse it on this device.
  await page.requestFullscreen(/** @type {FullscreenOptions} */ ({ keyboardLock: "browser" })).catch(() => page.requestFullscreen());
  /** @type {{ keyboard?: { lock(): void } }} */ (navigator).keyboard?.lock();
  notify(tr("For the toolbar, press Ctrl+Alt+Shift, or point at the middle of the top edge."));
}

/** On iOS, the keyboard covers the page instead of resizing it. @this {VisualViewport} */
function fitAboveKeyboard() {
  const height = Math.round(this.height * this.scale);
  const isCovered = height < document.documentElement.clientHeight - 1;
  document.body.style.height = isCovered ? `${height}px` : "";
  if (isCovered) scrollTo(0, 0);
}
