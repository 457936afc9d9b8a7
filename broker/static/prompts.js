// Shows what PAM or sshd says during a login, and sends the answers.

import { tr } from "./texts.js";

/** @typedef {import("./messages.js").Prompt} Prompt */

/** The field for each kind of question. @type {Record<string, { type: string, autocomplete: string } | undefined>} */
const FIELDS = {
  visible: { type: "text", autocomplete: "one-time-code" },
  hidden: { type: "password", autocomplete: "one-time-code" },
  password: { type: "password", autocomplete: "current-password" },
  "new-password": { type: "password", autocomplete: "new-password" },
};

/**
 * @template {keyof HTMLElementTagNameMap} Tag
 * @param {Tag} tag
 * @param {Record<string, string | number | boolean>} properties
 * @returns {HTMLElementTagNameMap[Tag]}
 */
export function create(tag, properties = {}) {
  return Object.assign(document.createElement(tag), properties);
}

/**
 * @param {WebSocket} socket
 * @param {Record<string, string>} fields
 */
export function sendForm(socket, fields) {
  socket.send(new TextEncoder().encode(`${new URLSearchParams(fields)}\n`));
}

export class Prompts {
  element = create("form", { className: "prompts" });
  #source = create("p", { className: "source", hidden: true });
  #messages = create("div", { role: "status" });
  #question = create("div", { className: "question" });

  /** @param {WebSocket} socket */
  constructor(socket) {
    this.element.append(this.#source, this.#messages, this.#question);
    this.element.addEventListener("submit", (event) => {
      event.preventDefault();
      const field = this.#question.querySelector("input");
      if (!field) return;
      sendForm(socket, { answer: field.value });
      this.#messages.replaceChildren();
      this.#wait();
    });
  }

  /** @param {Prompt} prompt */
  show({ kind, text, server }) {
    this.#source.hidden = !server;
    this.#source.textContent = tr("From the server {server}:", { server: server ?? "" });
    const field = FIELDS[kind];
    if (field) {
      const input = create("input", { id: "answer", autocapitalize: "none", spellcheck: false });
      Object.assign(input, field);
      const label = create("label", { htmlFor: input.id, textContent: text || tr("Answer") });
      this.#question.replaceChildren(label, input, create("button", { className: "main", textContent: tr("Continue") }));
      input.focus();
      return;
    }
    if (text) this.#messages.append(create("p", { className: kind === "error" ? "problem" : "", textContent: text }));
    this.#wait();
  }

  /** Removes the form. Returns the messages since the last answer. */
  close() {
    this.element.remove();
    return Array.from(this.#messages.children, (message) => message.textContent ?? "");
  }

  #wait() {
    this.#question.replaceChildren(create("progress", { ariaLabel: tr("Waiting for the login") }));
  }
}
