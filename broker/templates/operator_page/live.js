// Updates the marked parts of the page. Without this script, operators reload it.
"use strict";

const EVERY_MS = 5000;
const parts = document.querySelectorAll("[data-live]");
const connection = document.getElementById("connection");

async function update() {
  // Nobody reads a hidden page, and a selected text is about to be copied.
  if (document.hidden || !getSelection().isCollapsed) return;
  let text = "Updated every 5 seconds.";
  try {
    const answer = await fetch(location.href, { signal: AbortSignal.timeout(EVERY_MS) });
    if (answer.redirected) return location.reload();
    if (!answer.ok) throw new Error(answer.status);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    for (const part of parts) {
      const next = page.getElementById(part.id);
      if (part.querySelector("details[open]")) continue;
      if (next && next.innerHTML !== part.innerHTML) replace(part, next);
    }
  } catch {
    text = "No answer from the broker; this page may be outdated.";
  }
  if (connection.textContent !== text) connection.textContent = text;
}

// Keeps the focus of the keyboard on the same link.
function replace(part, next) {
  const focused = part.contains(document.activeElement) && document.activeElement.getAttribute("href");
  part.replaceChildren(...next.childNodes);
  if (focused) part.querySelector(`a[href="${CSS.escape(focused)}"]`)?.focus();
}

if (parts.length > 0) {
  setInterval(update, EVERY_MS);
  document.addEventListener("visibilitychange", update);
}
