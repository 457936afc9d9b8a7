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
    // The login is over, or the server has left the farm.
    if (answer.redirected || answer.status === 404) return location.reload();
    if (!answer.ok) throw new Error(answer.status);
    const page = new DOMParser().parseFromString(await answer.text(), "text/html");
    for (const part of parts) {
      const next = page.getElementById(part.id);
      if (!next) continue;
      const open = new Set([...part.querySelectorAll("details[open]")].map(nameOf));
      for (const details of next.querySelectorAll("details")) details.open ||= open.has(nameOf(details));
      if (next.innerHTML !== part.innerHTML) replace(part, next);
    }
  } catch {
    text = "No answer from the broker; this page may be outdated.";
  }
  if (connection.textContent !== text) connection.textContent = text;
}

// The text of its line. Numbers are left out, since they change while a problem lasts.
function nameOf(details) {
  return details.parentElement.textContent.replace(/\d+(?=[ .])/g, "");
}

// The address of a link and the text of its line, since many lines can have the same link.
function nameOfLink(link) {
  return `${link.getAttribute("href")} ${link.closest("tr, li")?.firstElementChild.textContent}`;
}

// Keeps the focus of the keyboard on the same link or summary.
function replace(part, next) {
  const focused = part.contains(document.activeElement) ? document.activeElement : null;
  const [kind, name] = focused?.matches("a") ? ["a", nameOfLink] : ["summary", (summary) => nameOf(summary.parentElement)];
  const twins = (wanted) => [...part.querySelectorAll(kind)].filter((it) => name(it) === wanted);
  const wanted = focused?.matches(kind) && name(focused);
  // New lines are added at the top.
  const nLater = twins(wanted).reverse().indexOf(focused);
  part.replaceChildren(...next.childNodes);
  const found = twins(wanted);
  (found.at(-1 - nLater) ?? found[0])?.focus({ preventScroll: true });
}

if (parts.length > 0) {
  setInterval(update, EVERY_MS);
  document.addEventListener("visibilitychange", update);
}
