// The connection to a desktop, as a state machine. The broker's messages are described in ../messages.js.
//
// "opening" leads to "shown". Both lead to "ended", or to "pausing" after a fault that may pass. "pausing" leads back to
// "opening" by itself, whereas "ended" waits for the user.

import { tr } from "../texts.js";
import { FrameReader, frame } from "./frames.js";

// Three heartbeats of the broker.
const SILENCE_TIMEOUT = 15_000;
// After this time without the desktop, the user has probably left.
const RECONNECT_TIMEOUT = 120_000;

/** @typedef {import("../messages.js").Place} Place */
/** @typedef {import("../messages.js").NextAction} Next */
/**
 * @typedef {{ is: "opening" | "pausing", text: string }
 *   | { is: "shown", place: Place }
 *   | { is: "ended", text: string, next: Next, stuck?: Place | null, others?: import("../messages.js").OtherSession[] }} State
 */
/** @typedef {{ now(): number, after(delay: number, run: () => void): () => void }} Clock `after` returns a function that cancels. */
/**
 * @typedef {object} Page
 * @property {Clock} clock
 * @property {(query: URLSearchParams) => WebSocket} openSocket
 * @property {(state: State) => void} onState
 * @property {(prompt: import("../messages.js").Prompt, socket: WebSocket) => void} onPrompt
 * @property {import("./frames.js").Send} onFrame
 * @property {(text: string) => void} [onWarning]
 * @property {() => void} [onLogout] The login has ended with the session.
 * @property {() => void} onHeartbeat The broker expects a sign of life.
 */

export class Connection {
  /** @type {State} */
  state = { is: "opening", text: "" };
  /** The profile, and the session once it is known. */
  wanted;
  #page;
  #tab = Math.floor(Math.random() * Number.MAX_SAFE_INTEGER);
  /** @type {WebSocket | null} */
  #socket = null;
  #frames = new FrameReader();
  #cancelTimer = () => {};
  /** Whether the desktop was shown since the user asked for it. */
  #wasShown = false;
  /** When the user has last asked for the desktop, or seen it. */
  #lastUse = 0;
  #nAttempts = 0;
  /** sshd would ask again, so only a person who is there may reconnect. */
  #wasAsked = false;
  /** The addresses that brokers have seen, the first and the latest. @type {string[]} */
  #addresses = [];

  /** @param {URLSearchParams} wanted @param {Page} page */
  constructor(wanted, page) {
    this.wanted = wanted;
    this.#page = page;
  }

  /** Opens the desktop on the user's behalf, also if another client has it. */
  open(text = tr("Connecting…")) {
    this.#wasShown = false;
    this.#lastUse = this.#page.clock.now();
    this.#nAttempts = 0;
    this.#connect(text);
  }

  /** Like `open`, but the session may have ended. If not, the profile leads to it. */
  reopen() {
    this.wanted.delete("session");
    this.open();
  }

  /** Closes the connection. @param {string} text @param {Next} next */
  end(text, next) {
    this.#close();
    this.#enter({ is: "ended", text, next });
  }

  /** Drops what the desktop can't receive. @type {import("./frames.js").Send} */
  send = (channel, content) => {
    if (this.state.is === "shown") this.#socket?.send(frame(channel, content));
  };

  /** @param {string} text */
  #connect(text) {
    this.#close();
    this.#enter({ is: "opening", text });
    const query = new URLSearchParams(this.wanted);
    query.set("tab", `${this.#tab}`);
    query.set("reconnects", this.#wasShown ? "yes" : "");
    const socket = this.#page.openSocket(query);
    socket.binaryType = "arraybuffer";
    socket.onclose = () => this.#lose();
    socket.onmessage = ({ data }) => this.#receive(data, socket);
    this.#socket = socket;
    this.#frames = new FrameReader();
    this.#after(SILENCE_TIMEOUT, () => this.#lose());
  }

  /** @param {string | ArrayBuffer} data @param {WebSocket} socket */
  #receive(data, socket) {
    if (this.state.is === "shown") {
      // A page that wakes up still gets the messages from before its sleep.
      if (!this.#isRecent()) return this.end(tr("The connection was lost while this page was asleep."), "open");
      this.#lastUse = this.#page.clock.now();
    }
    this.#after(SILENCE_TIMEOUT, () => this.#lose());
    if (typeof data === "string") return this.#read(JSON.parse(data), socket);
    if (this.state.is !== "shown") return;
    const bytes = new Uint8Array(data);
    try {
      for (const [channel, content] of this.#frames.read(bytes)) this.#page.onFrame(channel, content);
    } catch (error) {
      this.end(tr("The server has sent something that this page does not understand ({error}).", { error: `${error}` }), "retry");
    }
  }

  /** @param {import("../messages.js").ServerMessage} message @param {WebSocket} socket */
  #read(message, socket) {
    switch (message.is) {
      case "heartbeat":
        if (this.state.is === "shown") this.#nAttempts = 0;
        return this.#page.onHeartbeat();
      case "address":
        this.#addresses = [this.#addresses[0] ?? message.address, message.address];
        return;
      case "progress":
        return this.#enter({ is: "opening", text: message.text });
      case "warning":
        return this.#page.onWarning?.(message.text);
      case "prompt":
        this.#wasAsked = true;
        return this.#page.onPrompt(message, socket);
      case "shown":
        // A reconnection must not start a new session.
        this.wanted.set("session", message.session);
        this.#wasShown = true;
        this.#lastUse = this.#page.clock.now();
        this.#addresses = this.#addresses.slice(-1);
        return this.#enter({ is: "shown", place: { server: message.server, session: message.session } });
      case "end":
        if (message.may_pass && this.#wasShown) return this.#fail(message.text);
        this.#close();
        if (message.has_logged_out) {
          this.wanted.delete("session");
          this.#page.onLogout?.();
        }
        return this.#enter({
          is: "ended",
          text: message.next === "login" ? this.#whyLoggedOut(message.text) : message.text,
          next: message.next,
          stuck: message.stuck,
          others: message.others,
        });
    }
  }

  /** @param {string} text */
  #whyLoggedOut(text) {
    const [before, now] = this.#addresses;
    if (!now || before === now) return text;
    return tr("Your network address has changed from {before} to {now}, so you need to log in again. Your desktop is waiting.", { before, now });
  }

  #lose() {
    const hasReached = this.#wasShown || this.#addresses.length > 0;
    this.#fail(hasReached ? tr("The connection was lost.") : tr("The broker can't be reached, or a proxy blocks WebSockets."));
  }

  /** Handles a fault that may pass. @param {string} text */
  #fail(text) {
    if (this.#wasAsked || !this.#isRecent()) return this.end(text, "retry");
    this.#close();
    const waiting = `${text} ${tr("Reconnecting…")}`;
    this.#enter({ is: "pausing", text: waiting });
    // The pause is random, since all pages of a broker lose it at once.
    const pause = Math.random() * Math.min(250 * 2 ** this.#nAttempts++, 8000);
    this.#after(pause, () => (this.#isRecent() ? this.#connect(waiting) : this.end(text, "retry")));
  }

  #isRecent() {
    return this.#page.clock.now() - this.#lastUse <= RECONNECT_TIMEOUT;
  }

  #close() {
    this.#cancelTimer();
    if (!this.#socket) return;
    this.#socket.onclose = this.#socket.onmessage = null;
    this.#socket.close();
    this.#socket = null;
  }

  /** Replaces the timer. @param {number} delay @param {() => void} run */
  #after(delay, run) {
    this.#cancelTimer();
    this.#cancelTimer = this.#page.clock.after(delay, run);
  }

  /** @param {State} state */
  #enter(state) {
    this.state = state;
    this.#page.onState(state);
  }
}
