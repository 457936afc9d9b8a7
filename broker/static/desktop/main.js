// Connects the modules of the desktop page with each other, and shows the state of the connection.

import { create, Prompts } from "../prompts.js";
import { tr } from "../texts.js";
import { ApplicationMenu, WindowList } from "./applications.js";
import { localesOf } from "./catalog.js";
import { Clipboard } from "./clipboard.js";
import { Connection } from "./connection.js";
import { FilePanel } from "./files.js";
import { APPLICATIONS, CONTROL, ECHO, FILE_DATA, FILE_ORDER, fromJson, LOCK, OPUS, PCM, toJson, VNC } from "./frames.js";
import { Interruption } from "./interruption.js";
import { Keyboard } from "./keyboard.js";
import { clock, element, notify, offerLayouts, setting, store, stored } from "./page.js";
import { Picture } from "./picture.js";
import { removeDownloads } from "./saving.js";
import { Sound } from "./sound.js";
import { focusToolbar, setUpToolbar } from "./toolbar.js";
import { Transfers } from "./transfers.js";
import { enableKeys, focusKeys, readKeys, showLatches } from "./typing.js";
import { showWarning } from "./warning.js";

const ORDER_TIMEOUT = 20_000;
const KEY_EVENT = 4;
const IS_DESKTOP = !("rootless" in document.body.dataset);
const HAS_LEFT = IS_DESKTOP ? tr("You have left your desktop.") : tr("You have left your application.");
/** @type {Record<import("./connection.js").Next, { label: string, run(): void }>} */
const ACTIONS = {
  retry: { label: tr("Try again"), run: () => connection.reopen() },
  open: { label: tr("Open it here"), run: () => connection.open() },
  start: { label: IS_DESKTOP ? tr("Start a new desktop") : tr("Start again"), run: () => connection.reopen() },
  // Without a login, this address shows the form, which leads back here.
  login: { label: tr("Log in"), run: () => location.assign(`desktop?${connection.wanted}`) },
};

const button = (/** @type {string} */ id) => element(id, HTMLButtonElement);
const status = element("status", HTMLElement);
const statusText = element("text", HTMLElement);
const exchanged = element("clipboard", HTMLTextAreaElement);
const profileAllowsPaste = "paste" in document.body.dataset;
let allowsPaste = profileAllowsPaste;

offerLayouts();
const layout = setting("layout", changeLayout);
const quality = setting("quality", () => picture.applySettings());
const pixels = setting("pixels", () => picture.applySettings());
/** @type {import("../messages.js").Capabilities} */
let offered = { sound: false, upload: false, download: false };
let isLocked = false;
/** What the dialog "Clipboard" had before the lock. */
let hiddenText = "";
let isMuted = stored("sound") === "off";
/** Ctrl+W may follow. */
let isControlDown = false;
/** @type {Prompts | null} */
let prompts = null;

const interruption = new Interruption(showWarning);
const connection = new Connection(new URLSearchParams(location.search), {
  clock,
  openSocket(query) {
    const { width, height } = picture.takeSize();
    const locales = localesOf(navigator.languages);
    for (const [name, value] of Object.entries({ width, height, keyboard: layout.value, locales })) query.set(name, `${value}`);
    const url = new URL(`socket?${query}`, location.href);
    url.protocol = url.protocol.replace("http", "ws");
    return new WebSocket(url);
  },
  onState: showState,
  onWarning: showWarning,
  onLogout() {
    exchanged.value = hiddenText = "";
    setProviderLogin("PUT");
    removeDownloads();
  },
  onHeartbeat: () => picture.sendSignOfLife(),
  onPrompt(prompt, socket) {
    prompts ??= new Prompts(socket);
    if (!prompts.element.isConnected) statusText.after(prompts.element);
    prompts.show(prompt);
  },
  onFrame(channel, content) {
    if (picture.isReady) interruption.heard();
    if (channel === VNC) picture.receive(content);
    if (channel === ECHO) picture.echoed(content);
    if (channel === CONTROL) {
      const offer = /** @type {import("../messages.js").Capabilities} */ (fromJson(content));
      accept(offer);
      files.attach(new Transfers(connection.send, () => performance.now()), offer);
    }
    if (channel === LOCK) followLock(Boolean(fromJson(content)));
    if (channel === OPUS || channel === PCM) sound.receive(channel, content);
    if (channel === FILE_ORDER || channel === FILE_DATA) files.receive(channel, content);
    if (channel === APPLICATIONS) {
      const message = /** @type {import("../messages.js").ApplicationMessage} */ (fromJson(content));
      if (message.is === "windows") windowList?.show(message.windows);
      menu?.receive(message);
    }
  },
});
/** @type {Picture} */
const picture = new Picture({
  screen: element("screen", HTMLElement),
  view: element("view", HTMLElement),
  settings: () => ({ quality: quality.value, pixels: pixels.value }),
  send(channel, content) {
    if (channel !== VNC || clipboard.admits(content, isLocked)) connection.send(channel, content);
  },
  onReady() {
    keyboard.attach();
    clipboard.attach();
    status.hidden = true;
    enableKeys(true);
    menu?.focus();
    interruption.ended();
  },
  onFailure: () => connection.end(tr("The picture of the desktop can't be read."), "retry"),
  onCopy: (text) => isLocked || clipboard.copied(text),
});
/** @param {import("./frames.js").Bytes} message */
const sendVnc = (message) => picture.isReady && connection.send(VNC, message);
/** @type {Keyboard} */
const keyboard = new Keyboard({
  isApple: /^(Mac|iP)/.test(navigator.platform),
  get allowsPaste() {
    return allowsPaste;
  },
  fetchPaste: navigator.vendor.startsWith("Apple") ? () => clipboard.fetchPaste() : null,
  keysymOf: (codePoint) => keysyms.lookup(codePoint),
  send(keysym, isDown) {
    if (isDown) interruption.pressed(keysym, picture.isReady);
    sendVnc(Uint8Array.of(KEY_EVENT, +isDown, 0, 0, keysym >> 24, keysym >> 16, keysym >> 8, keysym));
  },
  onLatch: () => showLatches(keyboard.latched),
  onLeave: focusToolbar,
});
const clipboard = new Clipboard({
  clock,
  sendVnc,
  notify,
  readLocal: () => navigator.clipboard.readText(),
  writeLocal: (text) => navigator.clipboard.writeText(text),
  onText(text) {
    exchanged.value = text;
  },
});
const sound = new Sound(connection.send);
const files = new FilePanel();
const windowList = document.getElementById("windows") && new WindowList(connection.send);
const menu = document.getElementById("menu") && new ApplicationMenu(connection.send);

/** @param {import("./connection.js").State} state */
function showState(state) {
  prompts?.close();
  prompts = null;
  picture.detach();
  showWarning("");
  windowList?.show([]);
  menu?.reset();
  accept({ sound: false, upload: false, download: false });
  files.attach(state.is === "ended" ? "ended" : "connecting");
  // The next session may be another one.
  if (state.is === "ended") interruption.heard();
  if (state.is === "shown") {
    // A reload must not ask for an earlier session.
    if (new URLSearchParams(location.search).has("session")) history.replaceState(history.state, "", `?${connection.wanted}`);
    return picture.attach();
  }
  showText(state.text, state.is === "ended" ? state.next : null);
  const stuck = state.is === "ended" && state.stuck;
  button("end").hidden = !stuck;
  button("end").onclick = () => stuck && endSession(stuck);
  offerSessions((state.is === "ended" && state.others) || []);
}

/** @param {import("../messages.js").OtherSession[]} sessions */
function offerSessions(sessions) {
  const links = sessions.flatMap(({ name, session, profile }) => {
    if (!profile) return [];
    return [create("a", { className: "button main", href: `desktop?${new URLSearchParams({ profile, session })}`, textContent: tr("Open {name}", { name }) }), " "];
  });
  element("others", HTMLElement).replaceChildren(...links);
  button("again").classList.toggle("main", !links.length);
}

/** @param {string} text @param {import("./connection.js").Next | null} next null while something is going on */
function showText(text, next) {
  statusText.textContent = text;
  element("busy", HTMLElement).hidden = Boolean(next);
  element("ways", HTMLElement).hidden = !next;
  status.hidden = false;
  if (!next) return;
  const { label, run } = ACTIONS[next] ?? ACTIONS.retry;
  Object.assign(button("again"), { textContent: label, onclick: run });
  enableKeys(false);
  if (document.fullscreenElement) document.exitFullscreen();
}

function followMute() {
  button("mute").textContent = isMuted ? tr("Unmute") : tr("Mute");
  sound.want(!button("mute").hidden && !isMuted);
}

/**
 * Shows the controls for what the server offers. Until it has answered, the clipboard follows the profile.
 * @param {import("../messages.js").Capabilities} offer
 */
function accept(offer) {
  offered = offer;
  allowsPaste = !isLocked && (offer.paste ?? profileAllowsPaste);
  exchanged.readOnly = !allowsPaste;
  document.getElementById("exchange")?.toggleAttribute("hidden", isLocked || (!allowsPaste && offer.copy === false));
  document.getElementById("paste-hint")?.toggleAttribute("hidden", !allowsPaste);
  document.getElementById("copy-hint")?.toggleAttribute("hidden", offer.copy === false);
  button("mute").hidden = !(offer.sound && "AudioContext" in globalThis);
  followMute();
}

/** The server refuses files and the clipboard behind a lock. This hides what the page has of them. @param {boolean} isLockedNow */
function followLock(isLockedNow) {
  if (isLockedNow === isLocked) return;
  isLocked = isLockedNow;
  [hiddenText, exchanged.value] = isLocked ? [exchanged.value, ""] : ["", hiddenText];
  element("dialog", HTMLDialogElement).close();
  files.setLocked(isLocked);
  accept(offered);
  setProviderLogin(isLocked ? "PUT" : "DELETE");
}

/** See broker/src/web/user/provider_login.rs. @param {"PUT" | "DELETE"} method */
function setProviderLogin(method) {
  if ("signOn" in document.body.dataset) fetch("provider-login", { method, keepalive: true }).catch(() => {});
}

/** Returns the broker's answer, or null if there is none. @param {string} action @param {import("./connection.js").Place} place */
function order(action, place) {
  const body = new URLSearchParams({ action, ...place });
  return fetch("order", { method: "POST", body, signal: AbortSignal.timeout(ORDER_TIMEOUT) }).catch(() => null);
}

/** Ends a session that can't be shown, and starts a new one. @param {import("./connection.js").Place} place */
async function endSession(place) {
  showText(tr("Ending your session…"), null);
  const answer = await order("end", place);
  if (answer?.status === 403) return location.assign("./");
  // The session may have ended by itself.
  if (answer?.ok || answer?.status === 404) return connection.reopen();
  if (!answer || answer.status === 504) return connection.end(tr("The server has not confirmed yet that the session has ended. Try again in a minute."), "retry");
  connection.end(tr("The session could not be ended. Try again, or ask your administrator."), "retry");
}

function changeLayout() {
  const { state } = connection;
  // Otherwise, the next connection takes the layout along.
  if (state.is === "shown") connection.send(CONTROL, toJson({ do: "layout", name: layout.value }));
}

// Otherwise, the desktop would wait for a reload, and the list would call it running.
element("leave", HTMLElement).onclick = async (event) => {
  const { state } = connection;
  if (state.is !== "shown" || !state.place.server || event.ctrlKey || event.metaKey) return;
  event.preventDefault();
  if (files.nUnfinished && !confirm(tr("Leave, and cancel the transfer of your files?"))) return;
  connection.end(HAS_LEFT, "open");
  showText(IS_DESKTOP ? tr("Suspending your desktop…") : tr("Suspending your application…"), null);
  await order("suspend", state.place);
  location.assign("./");
};
// A page in the browser's history must not keep the desktop running.
addEventListener("pagehide", () => connection.end(HAS_LEFT, "open"));
// Browsers keep Ctrl+W for themselves. This lets them ask first.
addEventListener("beforeunload", (event) => picture.isReady && (isControlDown || files.nUnfinished) && event.preventDefault());
for (const type of ["keydown", "keyup", "blur"]) {
  addEventListener(type, (event) => {
    isControlDown = event instanceof KeyboardEvent && (event.ctrlKey || event.metaKey);
  });
}

element("keys", HTMLElement).addEventListener("paste", (event) => {
  event.preventDefault();
  if (allowsPaste && clipboard.paste(event.clipboardData?.getData("text/plain") ?? "")) keyboard.pasted();
  else keyboard.cancelPaste();
});
addEventListener("blur", () => clipboard.leave());
exchanged.onchange = () => clipboard.put(exchanged.value);
document.getElementById("exchange")?.addEventListener("click", () => {
  element("dialog", HTMLDialogElement).showModal();
  // A paste then replaces the text.
  exchanged.select();
});
button("adjust").onclick = () => element("settings", HTMLDialogElement).showModal();
for (const dialog of document.querySelectorAll("dialog")) dialog.onclose = focusKeys;
button("mute").onclick = () => {
  isMuted = !isMuted;
  store("sound", isMuted ? "off" : "on");
  followMute();
  focusKeys();
};

setUpToolbar();
readKeys(keyboard);
connection.open();

// The server starts the desktop meanwhile.
/** @param {string} name */
const fromNovnc = async (name) => (await import(new URL(`${document.body.dataset.scripts}/novnc/core/${name}.js`, location.href).href)).default;
const [Viewer, keysyms] = await Promise.all(["rfb", "input/keysymdef"].map(fromNovnc)).catch((error) => {
  connection.end(tr("This page can't be loaded."), "retry");
  button("again").onclick = () => location.reload();
  throw error;
});
picture.provide(Viewer);
