// The panel with the list of files and the transfers. Names are only ever shown as text.

import { create } from "../prompts.js";
import { element, notify } from "./page.js";
import { openSink, removeLeftovers } from "./saving.js";
import { readable } from "./transfers.js";
import { focusKeys } from "./typing.js";

// How long the line of a finished transfer stays.
const DONE_TIME = 8000;
const MAX_WAITING = 1000;
/** Texts for the browser's own errors. @type {Record<string, string | undefined>} */
const REASONS = {
  QuotaExceededError: "The browser has no space left for this file",
  NotReadableError: "The file has changed, or can't be read",
  NotFoundError: "The file has been moved, or is a folder",
};

/** @typedef {import("./transfers.js").Transfers} Transfers */
/** @typedef {import("./transfers.js").Watcher & { mayReplace(): Promise<boolean> }} Watcher */

const button = element("files", HTMLButtonElement);
const browser = element("browser", HTMLElement);
const filter = element("filter", HTMLInputElement);
const chooser = element("chooser", HTMLInputElement);
const entries = element("entries", HTMLElement);

export class Files {
  /** The transfers that run or wait. */
  nUnfinished = 0;
  /** @type {Transfers | null} */
  #transfers = null;
  #allowed = { upload: false, download: false };
  /** The folder in the list; null for the home folder. @type {string | null} */
  #folder = null;
  #queue = Promise.resolve();
  #listing = Promise.resolve();
  #nLists = 0;

  constructor() {
    button.onclick = () => (this.#allowed.download ? this.#showList(browser.hidden === true) : chooser.click());
    element("hide", HTMLButtonElement).onclick = () => this.#showList(false);
    element("upload", HTMLButtonElement).onclick = () => chooser.click();
    element("up", HTMLButtonElement).onclick = () => this.#enter(this.#folder?.replace(/\/[^/]*$/, "") || "/");
    filter.oninput = () => this.#list(this.#folder);
    chooser.onchange = () => {
      for (const file of chooser.files ?? []) this.#upload(file, browser.hidden ? null : this.#folder);
      chooser.value = "";
      focusKeys();
    };
    // Also without uploads: otherwise, the browser would leave the desktop to show the file.
    addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
    addEventListener("drop", (event) => this.#drop(event));
    removeLeftovers();
  }

  /** @param {Transfers | null} transfers @param {{ upload: boolean, download: boolean }} allowed */
  attach(transfers, allowed = { upload: false, download: false }) {
    this.#transfers?.close();
    this.#transfers = transfers;
    this.#allowed = allowed;
    button.hidden = !allowed.upload && !allowed.download;
    button.textContent = allowed.download ? "Files" : "Upload";
    element("upload", HTMLButtonElement).hidden = !allowed.upload;
    if (!allowed.download) browser.hidden = true;
  }

  /** @type {import("./frames.js").Send} */
  receive(channel, content) {
    this.#transfers?.receive(channel, content);
  }

  /** @param {DragEvent} event */
  #drop(event) {
    const items = [...(event.dataTransfer?.items ?? [])].filter((item) => item.kind === "file");
    if (!items.length) return;
    event.preventDefault();
    if (!element("status", HTMLElement).hidden) return notify("Drop your files when the desktop is there.");
    if (!this.#allowed.upload) return notify("This desktop does not accept files from the browser.");
    const isInList = event.target instanceof Node && browser.contains(event.target);
    for (const item of items) {
      const file = item.getAsFile();
      if (item.webkitGetAsEntry()?.isDirectory) notify("Folders can't be uploaded. Drop their files, or a ZIP file.");
      else if (file) this.#upload(file, isInList ? this.#folder : null);
    }
  }

  /** @param {boolean} isShown */
  #showList(isShown) {
    browser.hidden = !isShown;
    if (isShown) this.#list(this.#folder);
    else focusKeys();
  }

  /** @param {string} folder */
  #enter(folder) {
    filter.value = "";
    this.#list(folder);
  }

  /** @param {string | null} wanted */
  #list(wanted) {
    // One at a time, so that a slow file server collects no queue of orders.
    const [earlier, number] = [this.#listing, ++this.#nLists];
    this.#listing = earlier.then(async () => {
      const listing = number === this.#nLists && (await this.#transfers?.list(wanted, filter.value));
      if (listing) this.#show(listing);
    }).catch((error) => notify(`${readable(wanted ?? "Your home folder")} can't be listed: ${error.message}.`));
  }

  /** @param {import("../messages.js").Listing} listing */
  #show(listing) {
    this.#folder = listing.folder;
    element("folder", HTMLElement).textContent = readable(listing.folder);
    const lines = listing.entries.map(({ name, size }) => {
      const path = `${listing.folder.replace(/\/$/, "")}/${name}`;
      const entry = create("button", { textContent: readable(name) + (size === null ? "/" : "") });
      entry.onclick = () => (size === null ? this.#enter(path) : this.#download(path, readable(name)));
      return line(entry, create("span", { textContent: size === null ? "" : sizeText(size) }));
    });
    const more = listing.n_omitted ? `${listing.n_omitted} more; search to find them.` : lines.length ? "" : "No files.";
    entries.replaceChildren(...lines, ...(more ? [line(create("span", { textContent: more }))] : []));
  }

  /** @param {File} file @param {string | null} folder */
  #upload(file, folder) {
    this.#enqueue(file.name, async (transfers, watcher) => {
      const target = await transfers.upload(file, folder, watcher);
      if (target === this.#folder && !browser.hidden) this.#list(target);
      return target === null ? "The existing file was kept." : `Uploaded to ${readable(target)}.`;
    });
  }

  /** @param {string} path @param {string} name */
  #download(path, name) {
    this.#enqueue(name, async (transfers, watcher) => {
      await transfers.download(path, (size) => openSink(name, size), watcher);
      return "Downloaded.";
    });
  }

  /** Shows a transfer, and runs it after the others. @param {string} name @param {(transfers: Transfers, watcher: Watcher) => Promise<string>} run */
  #enqueue(name, run) {
    if (this.nUnfinished >= MAX_WAITING) return notify(`Only ${MAX_WAITING} files can wait. Pack them into a ZIP file.`);
    const row = new Row(name);
    this.nUnfinished++;
    this.#queue = this.#queue.then(async () => {
      try {
        row.signal.throwIfAborted();
        if (!this.#transfers) throw new Error("The connection was lost");
        row.finish(await run(this.#transfers, row));
      } catch (caught) {
        const error = /** @type {Error} */ (caught);
        if (!row.signal.aborted) row.fail(`${REASONS[error.name] ?? error.message}.`, () => this.#enqueue(name, run));
      }
      this.nUnfinished--;
    });
  }
}

/** The line of one transfer. */
class Row {
  #cancelling = new AbortController();
  signal = this.#cancelling.signal;
  #state = create("span", { role: "status", textContent: "Waiting…" });
  #bar = create("progress", { hidden: true });
  #buttons = create("div");
  #list = element("transfers", HTMLElement);
  #line;

  /** @param {string} name */
  constructor(name) {
    this.#bar.ariaLabel = name;
    this.#line = line(create("b", { textContent: name }), this.#state, this.#bar, this.#buttons);
    this.#list.insertBefore(this.#line, this.#list.querySelector(".done"));
    this.#offerCancel();
  }

  onProgress = (/** @type {number} */ nDone, /** @type {number} */ size) => {
    const percent = size ? Math.floor((100 * nDone) / size) : 100;
    if (!this.#bar.hidden && percent === this.#bar.value) return;
    Object.assign(this.#bar, { hidden: false, max: 100, value: percent });
    this.#state.textContent = `${percent} % of ${sizeText(size)}`;
    if (nDone === size) this.#offer({});
  };

  /** @returns {Promise<boolean>} */
  mayReplace() {
    this.#state.textContent = "A file with this name exists.";
    this.#line.scrollIntoView({ block: "nearest" });
    return new Promise((resolve) => {
      const replace = () => {
        this.#offerCancel();
        resolve(true);
      };
      this.#offer({ Replace: replace, "Keep it": () => resolve(false) });
    });
  }

  /** @param {string} text */
  finish(text) {
    this.#state.textContent = text;
    this.#bar.hidden = true;
    this.#offer({ Close: () => this.#line.remove() });
    // At the end of the list, its removal moves no button of another transfer away from the pointer.
    this.#line.classList.add("done");
    this.#list.append(this.#line);
    setTimeout(() => this.#line.remove(), DONE_TIME);
  }

  /** @param {string} text @param {() => void} again */
  fail(text, again) {
    Object.assign(this.#state, { textContent: text, className: "problem" });
    this.#bar.hidden = true;
    const retry = () => {
      this.#line.remove();
      again();
    };
    this.#offer({ "Try again": retry, Close: () => this.#line.remove() });
  }

  #offerCancel() {
    const cancel = () => {
      this.#cancelling.abort();
      this.finish("Cancelled.");
    };
    this.#offer({ Cancel: cancel });
  }

  /** @param {Record<string, () => void>} actions by their labels */
  #offer(actions) {
    const buttons = Object.entries(actions).map(([textContent, run]) => {
      const offered = create("button", { textContent });
      offered.onclick = () => {
        run();
        focusKeys();
      };
      return offered;
    });
    this.#buttons.replaceChildren(...buttons);
  }
}

/** @param {HTMLElement[]} parts */
function line(...parts) {
  const item = create("li");
  item.append(...parts);
  return item;
}

/** @param {number} nBytes */
function sizeText(nBytes) {
  const power = Math.min(Math.floor(Math.log10(Math.max(nBytes, 1)) / 3), 4);
  const value = nBytes / 1000 ** power;
  return `${value.toFixed(power && value < 10 ? 1 : 0)} ${["B", "KB", "MB", "GB", "TB"][power]}`;
}
