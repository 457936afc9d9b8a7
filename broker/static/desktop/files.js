// The panel with the list of files and the transfers. Names are only ever shown as text.

import { create } from "../prompts.js";
import { plural, tr } from "../texts.js";
import { downloadJob, TransferQueue, UploadJob } from "./jobs.js";
import { element, notify } from "./page.js";
import { JobRow } from "./progress.js";
import { removeLeftovers } from "./saving.js";
import { fromChooser, fromDrop } from "./selection.js";
import { focusKeys } from "./typing.js";
import { readable, reasonOf, sizeText } from "./wording.js";

const MAX_JOBS = 100;

/** @typedef {Partial<import("../messages.js").Capabilities>} Capabilities */

const button = element("files", HTMLButtonElement);
const browser = element("browser", HTMLElement);
const filter = element("filter", HTMLInputElement);
const chooser = element("chooser", HTMLInputElement);
const folderChooser = element("folder-chooser", HTMLInputElement);
const upButton = element("up", HTMLButtonElement);
const entries = element("entries", HTMLElement);

export class FilePanel {
  /** The jobs that run or wait. */
  nUnfinished = 0;
  /** @type {Capabilities} */
  #allowed = {};
  /** The folder in the list; null for the home folder. @type {string | null} */
  #folder = null;
  #isLocked = false;
  #queue = new TransferQueue();
  #listing = Promise.resolve();
  #nLists = 0;

  constructor() {
    button.onclick = () => (this.#allowed.download ? this.#showList(browser.hidden === true) : chooser.click());
    element("hide", HTMLButtonElement).onclick = () => this.#showList(false);
    element("upload", HTMLButtonElement).onclick = () => chooser.click();
    for (const id of ["upload-folder", "folders"]) element(id, HTMLButtonElement).onclick = () => folderChooser.click();
    element("archive", HTMLButtonElement).onclick = () => this.#folder && this.#run(downloadJob({ do: "archive", path: this.#folder }));
    upButton.onclick = () => this.#enter(this.#folder?.replace(/\/[^/]*$/, "") || "/");
    filter.oninput = () => this.#list(this.#folder);
    entries.onkeydown = moveFocus;
    for (const input of [chooser, folderChooser]) {
      input.onchange = () => {
        this.#upload(fromChooser([...(input.files ?? [])]), browser.hidden ? null : this.#folder);
        input.value = "";
        focusKeys();
      };
    }
    // Also without uploads: otherwise, the browser would leave the desktop to show the file.
    addEventListener("dragover", (event) => event.dataTransfer?.types.includes("Files") && event.preventDefault());
    addEventListener("drop", (event) => this.#drop(event));
    removeLeftovers();
  }

  /** @param {import("./jobs.js").Link} link @param {Capabilities} allowed */
  attach(link, allowed = {}) {
    this.#queue.attach(link);
    this.#allowed = allowed;
    this.#showButton();
    button.textContent = allowed.download ? tr("Files") : tr("Upload");
    element("upload", HTMLButtonElement).hidden = !allowed.upload;
    element("upload-folder", HTMLButtonElement).hidden = !allowed.upload;
    element("archive", HTMLButtonElement).hidden = !allowed.download;
    if (!allowed.download) browser.hidden = true;
  }

  /** @param {boolean} isLocked */
  setLocked(isLocked) {
    this.#isLocked = isLocked;
    this.#queue.setLocked(isLocked);
    this.#showButton();
    if (!isLocked) return;
    // The keys that follow are the password.
    if (!browser.hidden) this.#showList(false);
    entries.replaceChildren();
  }

  #showButton() {
    const { upload, download } = this.#allowed;
    button.hidden = this.#isLocked || (!upload && !download);
    element("folders", HTMLButtonElement).hidden = button.hidden || !upload || Boolean(download);
  }

  /** @type {import("./frames.js").Send} */
  receive(channel, content) {
    this.#queue.transfers?.receive(channel, content);
  }

  /** @param {DragEvent} event */
  #drop(event) {
    const items = [...(event.dataTransfer?.items ?? [])].filter((item) => item.kind === "file");
    if (!items.length) return;
    event.preventDefault();
    if (!element("status", HTMLElement).hidden) return notify(tr("Drop your files when the desktop is there."));
    if (!this.#allowed.upload) return notify(tr("This desktop does not accept files from the browser."));
    const isInList = event.target instanceof Node && browser.contains(event.target);
    this.#upload(fromDrop(items), isInList ? this.#folder : null);
  }

  /** @param {boolean} isShown */
  #showList(isShown) {
    browser.hidden = !isShown;
    if (!isShown) return focusKeys();
    upButton.focus();
    this.#list(this.#folder);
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
      const listing = number === this.#nLists && (await this.#queue.transfers?.list(wanted, filter.value));
      if (listing) this.#show(listing);
    }).catch((error) => {
      const what = wanted ? tr("{folder} can't be listed.", { folder: readable(wanted) }) : tr("Your home folder can't be listed.");
      notify(`${what} ${reasonOf(error)}`);
    });
  }

  /** @param {import("../messages.js").Listing} listing */
  #show(listing) {
    this.#folder = listing.folder;
    element("folder", HTMLElement).textContent = readable(listing.folder);
    const lines = listing.entries.map(({ name, size }, index) => {
      const path = `${listing.folder.replace(/\/$/, "")}/${name}`;
      const entry = create("button", { textContent: readable(name) + (size === null ? "/" : ""), tabIndex: index ? -1 : 0 });
      entry.onclick = () => (size === null ? this.#enter(path) : this.#run(downloadJob({ do: "open", path })));
      return line(entry, create("span", { textContent: size === null ? "" : sizeText(size) }));
    });
    const more = listing.n_omitted ? plural("{count} more; search to find it.", "{count} more; search to find them.", listing.n_omitted) : lines.length ? "" : tr("No files.");
    const hadFocus = entries.contains(document.activeElement);
    entries.replaceChildren(...lines, ...(more ? [line(create("span", { textContent: more }))] : []));
    if (hadFocus) (entries.querySelector("button") ?? upButton).focus();
  }

  /** @param {import("./selection.js").Selection} selection @param {string | null} folder */
  #upload(selection, folder) {
    if (this.#isLocked) notify(tr("Unlock the desktop first."));
    else if (selection.names.length) this.#run(new UploadJob(selection, folder));
    else notify(tr("There are no files to upload."));
  }

  /** @param {import("./jobs.js").Job} job */
  async #run(job) {
    if (this.nUnfinished >= MAX_JOBS) return notify(tr("Only {count} transfers can wait.", { count: MAX_JOBS }));
    const row = new JobRow(job);
    this.nUnfinished++;
    try {
      row.finish(await job.run(this.#queue, row));
    } catch (error) {
      if (row.signal.aborted) row.finish({ text: job.cancelText });
      else row.fail(reasonOf(error), () => this.#run(job));
    }
    this.nUnfinished--;
    if (job instanceof UploadJob && !browser.hidden) this.#list(this.#folder);
  }
}

/** The list is one stop for Tab, so that the jobs below it are in reach. @param {KeyboardEvent} event */
function moveFocus(event) {
  const buttons = [...entries.querySelectorAll("button")];
  const at = buttons.indexOf(/** @type {HTMLButtonElement} */ (event.target));
  const next = { ArrowUp: at - 1, ArrowDown: at + 1, Home: 0, End: buttons.length - 1 }[event.key];
  if (next === undefined) return;
  event.preventDefault();
  buttons[next]?.focus();
}

/** @param {HTMLElement[]} parts */
function line(...parts) {
  const item = create("li");
  item.append(...parts);
  return item;
}
