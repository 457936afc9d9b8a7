// The row that shows a job in the panel of files.

import { create } from "../prompts.js";
import { tr } from "../texts.js";
import { element } from "./page.js";
import { focusKeys } from "./typing.js";
import { sizeText } from "./wording.js";

// How long the row of a finished job stays.
const DONE_TIME = 8000;
// Painting the progress costs more than sending a small file.
const PAINT_INTERVAL = 250;

const list = element("transfers", HTMLElement);

/** @typedef {[label: string, run: () => void]} Action */

export class JobRow {
  #cancelling = new AbortController();
  signal = this.#cancelling.signal;
  #job;
  #paintedAt = -Infinity;
  #state = create("span", { role: "status" });
  #bar = create("progress", { hidden: true, max: 100 });
  #buttons = create("div");
  #row = create("li", { tabIndex: -1 });

  /** @param {import("./jobs.js").Job} job */
  constructor(job) {
    this.#job = job;
    this.#bar.ariaLabel = job.title;
    this.#row.append(create("b", { textContent: job.title }), this.#state, this.#bar, this.#buttons);
    list.insertBefore(this.#row, list.querySelector(".done"));
  }

  /** @param {string} text */
  showWaiting(text) {
    this.#show(text, [this.#cancelAction()]);
  }

  /** @param {number} nDone @param {number} size */
  showProgress(nDone, size, detail = "") {
    if (this.signal.aborted || performance.now() - this.#paintedAt < PAINT_INTERVAL) return;
    const percent = size ? Math.min(Math.floor((100 * nDone) / size), 100) : 100;
    const text = `${tr("{percent} % of {size}", { percent, size: sizeText(size) })}${detail && `, ${detail}`}`;
    if (text === this.#state.textContent) return;
    this.#paintedAt = performance.now();
    Object.assign(this.#bar, { hidden: false, value: percent });
    // A screen reader would read each step.
    Object.assign(this.#state, { ariaLive: "off", textContent: text });
  }

  /** @param {string} question @param {boolean} hasMore @returns {Promise<import("./jobs.js").Decision>} */
  askToReplace(question, hasMore) {
    return new Promise((resolve) => {
      /** @param {string} label @param {boolean} replaces @param {boolean} isForAll @returns {Action} */
      const answer = (label, replaces, isForAll) => [label, () => resolve({ replaces, isForAll })];
      const actions = [answer(tr("Replace"), true, false), answer(tr("Keep it"), false, false)];
      if (hasMore) actions.push(answer(tr("Replace all"), true, true), answer(tr("Keep all"), false, true));
      if (this.#job.hasSeveral) actions.push(this.#cancelAction());
      this.#show(question, actions);
      this.#row.scrollIntoView({ block: "nearest" });
    });
  }

  /** A warning stays until the user closes it. @param {import("./jobs.js").JobResult} result */
  finish({ text, warning }) {
    if (warning) return this.#showProblem(`${text} ${warning}`, []);
    this.#show(text, [[tr("Close"), () => this.#remove()]]);
    // At the end of the list, its removal moves no button of another job away from the pointer.
    this.#remove();
    this.#row.classList.add("done");
    list.append(this.#row);
    setTimeout(() => this.#remove(), DONE_TIME);
  }

  /** @param {string} text @param {() => void} again */
  fail(text, again) {
    const retry = () => {
      this.#remove();
      again();
    };
    this.#showProblem(text, [[tr("Try again"), retry]]);
  }

  /** @returns {Action} */
  #cancelAction() {
    return [this.#job.hasSeveral ? tr("Cancel all") : tr("Cancel"), () => this.#cancelling.abort()];
  }

  #remove() {
    if (this.#row.contains(document.activeElement)) focusKeys();
    this.#row.remove();
  }

  /** @param {string} text @param {Action[]} actions */
  #showProblem(text, actions) {
    this.#state.className = "problem";
    this.#show(text, [...actions, [tr("Close"), () => this.#remove()]]);
  }

  /** @param {string} text @param {Action[]} actions */
  #show(text, actions) {
    Object.assign(this.#state, { ariaLive: "polite", textContent: text });
    this.#bar.hidden = true;
    this.#paintedAt = -Infinity;
    const buttons = actions.map(([textContent, run]) => {
      const button = create("button", { textContent });
      button.onclick = ({ detail: nClicks }) => {
        run();
        // After a key, the focus stays for the next question.
        if (nClicks) focusKeys();
      };
      return button;
    });
    if (this.#buttons.contains(document.activeElement)) this.#row.focus();
    this.#buttons.replaceChildren(...buttons);
  }
}
