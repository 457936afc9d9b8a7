// Shows a desktop with noVNC, and connects again after a fault. The messages are described in browser/socket.rs.

const $ = (id) => document.getElementById(id);
const wanted = new URLSearchParams(location.search);
// Loads while the desktop starts.
const modules = ["rfb", "input/keyboard", "input/keysymdef"];
const novnc = Promise.all(modules.map(async (name) => (await import(`./novnc/core/${name}.js`)).default));

// Three heartbeats of the broker.
const SILENCE_LIMIT = 15_000;
// Later, the user may have resumed the desktop elsewhere, and a laptop that wakes up must not take it away.
const RECONNECT_LIMIT = 120_000;
// A narrower window shows a larger desktop scaled down, instead of squeezing its programs.
const MIN_WIDTH = 720;
// Asks for changes in an empty rectangle (RFC 6143, 7.5.3).
const SIGN_OF_LIFE = new Uint8Array([3, 1, 0, 0, 0, 0, 0, 0, 0, 0]);
// What the button below a message can do.
const LOG_IN = { label: "Log in", run: () => location.assign("./") };
const OPEN_HERE = { label: "Open it here", run: reopen };
const TRY_AGAIN = { label: "Try again", run: reopen };
const INSERT = 0xff63;
const MAX_TEXT_BYTES = 1_000_000;
const LAYOUTS = {
  us: "English (US)", gb: "English (UK)", be: "Belgian", br: "Brazilian", ca: "Canadian", cz: "Czech", dk: "Danish",
  nl: "Dutch", fi: "Finnish", fr: "French", de: "German", gr: "Greek", hu: "Hungarian", it: "Italian", jp: "Japanese",
  no: "Norwegian", pl: "Polish", pt: "Portuguese", ru: "Russian", es: "Spanish", se: "Swedish", ch: "Swiss",
  tr: "Turkish", ua: "Ukrainian",
};

let socket = null;
// noVNC, while it shows the desktop.
let rfb = null;
let disconnect = () => {};
// When the desktop was last seen.
let lastSeen = 0;
// Whether sshd has asked something. It would do so again, so only a person who is there may reconnect.
let wasAsked = false;

function show(text, action) {
  $("text").textContent = text;
  $("again").textContent = action?.label ?? "";
  $("again").onclick = action?.run ?? null;
  $("busy").hidden = Boolean(action);
  $("ways").hidden = !action;
  $("end").hidden = true;
  document.querySelector(".prompts")?.remove();
  $("status").hidden = false;
  if (action && document.fullscreenElement) document.exitFullscreen();
}

function connect(attempt = 0) {
  disconnect();
  const { width, height } = $("screen").getBoundingClientRect();
  const scale = Math.max(1, MIN_WIDTH / width);
  const url = new URL(`socket?${wanted}`, location.href);
  url.protocol = url.protocol.replace("http", "ws");
  url.searchParams.set("width", Math.floor(width * scale));
  url.searchParams.set("height", Math.floor(height * scale));
  url.searchParams.set("keyboard", $("layout").value);
  socket = new WebSocket(url);
  socket.binaryType = "arraybuffer";
  const listening = new AbortController();
  const { signal } = listening;
  // VNC that arrives before noVNC has loaded.
  let early = [];
  let timer;
  // Loaded only when sshd asks, since a broker of version 0.2.0 lacks the module.
  let prompts;

  disconnect = () => {
    listening.abort();
    clearTimeout(timer);
    socket.close();
    $("screen").replaceChildren();
    rfb = null;
  };
  const end = (text, mayPass, action = TRY_AGAIN) => {
    disconnect();
    if (!mayPass || wasAsked || Date.now() - lastSeen > RECONNECT_LIMIT) return show(text, action);
    show(`${text} Reconnecting…`);
    // The pause is random, since all pages of a broker lose it at once.
    const pause = Math.random() * Math.min(250 * 2 ** attempt, 8000);
    timer = setTimeout(() => (Date.now() - lastSeen > RECONNECT_LIMIT ? show(text, action) : connect(attempt + 1)), pause);
  };
  const lost = () => end(lastSeen ? "The connection was lost." : "The broker can't be reached, or a proxy blocks WebSockets.", true);
  const heard = () => {
    clearTimeout(timer);
    timer = setTimeout(lost, SILENCE_LIMIT);
    if (rfb) lastSeen = Date.now();
  };
  const view = async () => {
    const [RFB] = await novnc;
    if (signal.aborted) return;
    const viewer = new RFB($("screen"), socket);
    Object.assign(viewer, { scaleViewport: true, resizeSession: scale === 1, showDotCursor: true, focusOnClick: false });
    viewer.addEventListener("clipboard", (event) => copied(event.detail.text));
    viewer.addEventListener("connect", () => {
      // The session's clipboard is empty again.
      localText = "";
      [rfb, attempt] = [viewer, 0];
      heard();
      $("status").hidden = true;
      $("keys").focus();
    });
    for (const data of early) socket.onmessage({ data });
    early = null;
  };
  const ask = async (prompt) => {
    wasAsked = true;
    prompts ??= import("./prompts.js").then(({ Prompts }) => new Prompts(socket));
    const form = await prompts;
    if (signal.aborted) return;
    if (!form.element.isConnected) $("text").after(form.element);
    form.show(prompt);
  };
  const read = (news) => {
    if (news.is === "heartbeat" && rfb) socket.send(SIGN_OF_LIFE);
    if (news.is === "progress") show(news.text);
    if (news.is === "prompt") ask(news).catch(() => end("The broker can't show the server's question.", true));
    if (news.is === "end") {
      const action = news.needs_login ? LOG_IN : rfb && !news.may_pass ? OPEN_HERE : undefined;
      end(news.text, news.may_pass, action);
      if (news.stuck) offerEnd(news.stuck);
    }
    if (news.is === "shown") {
      // A reconnection must not start a new session.
      wanted.set("session", news.session);
      view().catch(() => end("The broker lacks noVNC; tell your administrator.", false));
    }
  };

  socket.addEventListener("close", lost, { signal });
  socket.addEventListener("message", (event) => {
    heard();
    if (typeof event.data !== "string") return early?.push(event.data);
    // Hides the message from noVNC.
    event.stopImmediatePropagation();
    read(JSON.parse(event.data));
  }, { signal });
  heard();
}

function reopen() {
  // The session may have ended. If not, the profile leads to it.
  wanted.delete("session");
  lastSeen = 0;
  show("Connecting…");
  connect();
}

// Offers to end a session that can't be shown, and then to start a new one.
function offerEnd({ server, session }) {
  $("end").hidden = false;
  $("end").onclick = async () => {
    show("Ending your session…");
    const body = new URLSearchParams({ action: "end", server, session });
    const answer = await fetch("order", { method: "POST", body }).catch(() => null);
    // The session may have ended by itself.
    if (answer?.ok || answer?.status === 404) return reopen();
    show("The session could not be ended. Try again, or ask your administrator.", TRY_AGAIN);
  };
}

addEventListener("resize", () => rfb && (rfb.resizeSession = $("screen").clientWidth >= MIN_WIDTH));
// A page in the browser's history must not keep the desktop running.
addEventListener("pagehide", () => {
  disconnect();
  show("You have left your desktop.", OPEN_HERE);
});

$("full").onclick = async () => {
  await document.documentElement.requestFullscreen();
  // Lets the desktop have Alt+Tab, Ctrl+W and Escape, in browsers that can.
  navigator.keyboard?.lock();
  $("keys").focus();
};

// The layout: the user's choice, else that of the profile, else one for the language of the browser.
function offerLayouts() {
  const { keyboard } = document.body.dataset;
  const { language, region } = new Intl.Locale(navigator.language).maximize();
  const guess = [region?.toLowerCase(), language].find((name) => name in LAYOUTS) ?? "us";
  const layouts = { ...(keyboard && { [keyboard]: keyboard }), ...LAYOUTS };
  $("layout").append(...Object.entries(layouts).map(([name, title]) => new Option(title, name)));
  $("layout").value = [localStorage.getItem("layout"), keyboard, guess].find((name) => name in layouts);
  $("layout").onchange = () => {
    localStorage.setItem("layout", $("layout").value);
    if (!$("ways").hidden) return;
    show("Changing the keyboard layout…");
    connect();
  };
}

// Keys go to a hidden text field, because only there do dead keys, input methods and the keyboards of phones work.
async function readKeys() {
  const field = $("keys");
  const [, Keyboard, keysyms] = await novnc;
  const sendTyped = ({ isComposing }) => {
    if (isComposing) return;
    for (const character of field.value) rfb?.sendKey(keysyms.lookup(character.codePointAt(0)));
    field.value = "";
  };
  field.addEventListener("input", sendTyped);
  field.addEventListener("compositionend", sendTyped);
  field.addEventListener("keydown", (event) => {
    // 229 is the code of all keys that an input method handles.
    if (event.isComposing || event.keyCode === 229 || event.key === "Dead") event.stopImmediatePropagation();
  });
  const keyboard = new Keyboard(field);
  keyboard.onkeyevent = (keysym, code, isDown) => rfb?.sendKey(keysym, code, isDown);
  keyboard.grab();
  $("screen").addEventListener("pointerdown", () => field.focus(), { capture: true });
  $("type").onclick = () => {
    field.inputMode = field.inputMode === "none" ? "text" : "none";
    field.focus();
  };
}

// The text of this computer's clipboard, as last seen. Sending it again would replace a newer copy in the desktop.
let localText = "";
function copied(text) {
  $("clipboard").value = text;
  // Pasted text comes back, and must not replace an original with formatting.
  if (text === localText) return;
  // If the browser refuses, the dialog still has the text.
  navigator.clipboard?.writeText(text).then(() => (localText = text), () => {});
}

// Sends ClientCutText (RFC 6143, 7.5.6), which x2gobroker-screen reads as UTF-8. Returns whether it was sent.
function sendText(text) {
  const bytes = new TextEncoder().encode(text);
  if (bytes.length > MAX_TEXT_BYTES) alert("This text is too long to paste; the limit is 1 MB.");
  if (bytes.length > MAX_TEXT_BYTES || !rfb) return false;
  const head = new DataView(Uint8Array.of(6, 0, 0, 0, 0, 0, 0, 0).buffer);
  head.setUint32(4, bytes.length);
  [head, bytes].forEach((part) => socket.send(part));
  $("clipboard").value = text;
  return true;
}

// Browsers reveal their clipboard only in the event of a paste. So noVNC gets the key after that event.
function readPastes() {
  let pasteKey = null;
  const sendPasteKey = () => {
    if (pasteKey) rfb?.sendKey(...pasteKey);
    pasteKey = null;
  };
  $("keys").addEventListener("keydown", (event) => {
    const isControlV = event.ctrlKey && !event.altKey && event.key.toLowerCase() === "v";
    if (!isControlV && !(event.shiftKey && event.key === "Insert")) return;
    event.stopImmediatePropagation();
    pasteKey = [isControlV ? event.key.codePointAt(0) : INSERT, event.code];
  });
  $("keys").addEventListener("paste", (event) => {
    event.preventDefault();
    const text = event.clipboardData.getData("text/plain").replaceAll("\r\n", "\n");
    if (text && text !== localText) {
      if (sendText(text)) localText = text;
      else pasteKey = null;
    }
    sendPasteKey();
  });
  // For an empty clipboard, there may be no such event.
  $("keys").addEventListener("keyup", sendPasteKey);
  $("clipboard").onchange = () => sendText($("clipboard").value);
}
$("exchange")?.addEventListener("click", () => $("dialog").showModal());
$("dialog").onclose = () => $("keys").focus();

if ("paste" in document.body.dataset) readPastes();
readKeys();
offerLayouts();
connect();
