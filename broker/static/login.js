// Sends the form of a login over a WebSocket, so that PAM can ask further questions. Without one, the form is posted.

import { create, Prompts, sendForm } from "./prompts.js";
import { tr } from "./texts.js";

// Three heartbeats of the broker.
const SILENCE_TIMEOUT = 15_000;
// A proxy that does not know WebSockets may never answer.
const OPENING_TIMEOUT = 5_000;

// With only single sign-on, there is none.
const form = /** @type {HTMLFormElement} */ (document.querySelector("form[action^=login]"));
const button = /** @type {HTMLButtonElement} */ (form?.querySelector("button"));
const password = /** @type {HTMLInputElement} */ (form?.elements.namedItem("password"));

form?.addEventListener("submit", (event) => {
  event.preventDefault();
  logIn(Object.fromEntries(Array.from(form.querySelectorAll("input"), ({ name, value }) => [name, value])));
});

/** @param {Record<string, string>} fields */
function logIn(fields) {
  const url = new URL("login-socket", location.href);
  url.protocol = url.protocol.replace("http", "ws");
  const socket = new WebSocket(url);
  const prompts = new Prompts(socket);
  const listening = new AbortController();
  const { signal } = listening;
  let timer = 0;
  /** What to do if the connection ends now. */
  let atLoss = () => form.submit();

  /** @param {() => void} next */
  const end = (next) => {
    listening.abort();
    clearTimeout(timer);
    socket.close();
    next();
  };
  /** @param {number} limit */
  const expectMessage = (limit) => {
    clearTimeout(timer);
    timer = setTimeout(() => end(atLoss), limit);
  };
  const cancel = create("button", { type: "button", textContent: tr("Cancel") });
  cancel.onclick = () => end(() => showForm([], prompts));
  prompts.element.append(cancel);

  socket.addEventListener("open", () => {
    atLoss = () => showForm([tr("The connection to the broker was lost. Try again.")], prompts);
    sendForm(socket, fields);
    expectMessage(SILENCE_TIMEOUT);
  }, { signal });
  socket.addEventListener("close", () => end(atLoss), { signal });
  socket.addEventListener("message", ({ data }) => {
    expectMessage(SILENCE_TIMEOUT);
    /** @type {import("./messages.js").ServerMessage} */
    const message = JSON.parse(data);
    if (message.is === "prompt") {
      form.hidden = true;
      if (!prompts.element.isConnected) form.after(prompts.element);
      prompts.show(message);
    }
    if (message.is === "refused") end(() => showForm([...prompts.close(), message.text], prompts));
    if (message.is === "ticket") {
      const enter = () => post({ user: fields.user, authid: message.authid });
      end(() => (message.text ? showConfirmation(message.text, prompts, enter) : enter()));
    }
  }, { signal });
  document.querySelector("[role=alert]")?.remove();
  button.disabled = true;
  expectMessage(OPENING_TIMEOUT);
}

/**
 * @param {string[]} problems
 * @param {Prompts} prompts
 */
function showForm(problems, prompts) {
  prompts.close();
  if (problems.length) form.before(create("p", { className: "problem", role: "alert", textContent: problems.join("\n") }));
  form.hidden = button.disabled = false;
  password.value = "";
  password.focus();
}

/**
 * @param {string} text
 * @param {Prompts} prompts
 * @param {() => void} next
 */
function showConfirmation(text, prompts, next) {
  const proceed = create("button", { type: "button", className: "main", textContent: tr("Continue") });
  proceed.onclick = () => {
    proceed.disabled = true;
    next();
  };
  prompts.element.replaceChildren(create("p", { role: "status", textContent: text }), proceed);
  proceed.focus();
}

/** Uses a form of its own, whose fields no password manager saves. @param {Record<string, string>} fields */
function post(fields) {
  const other = create("form", { method: "post", action: form.action, hidden: true });
  other.append(...Object.entries(fields).map(([name, value]) => create("input", { type: "hidden", name, value })));
  document.body.append(other);
  other.submit();
}

// The browser may have kept this page while it was waiting.
addEventListener("pageshow", () => {
  if (form) button.disabled = false;
});

/** Removes the copies that desktop/saving.js has stored. Clear-Site-Data would also remove settings, and other applications' data. */
async function removeDownloads() {
  const storage = await navigator.storage.getDirectory();
  const names = [];
  for await (const name of storage.keys()) if (name.startsWith("download-")) names.push(name);
  await Promise.all(names.map((name) => storage.removeEntry(name)));
}

// "Log out" leads to this form. While the login lasts, another tab may be saving a file. Not all browsers have the storage.
if (!document.querySelector("form[action=logout]")) removeDownloads().catch(() => {});
