// Uploads and downloads as the user sees them: one job for each drop or click, which outlasts a reconnection.

import { plural, tr } from "../texts.js";
import { abortable } from "./pipeline.js";
import { openSink } from "./saving.js";
import { ConnectionLost } from "./transfers.js";
import { readable, reasonOf } from "./wording.js";

const MAX_INTERRUPTIONS = 10;
const MAX_NAMED_FAILURES = 5;

/** @typedef {import("./transfers.js").Transfers} Transfers */
/** @typedef {import("./transfers.js").Upload} Upload */
/** @typedef {{ replaces: boolean, isForAll: boolean }} Decision */
/**
 * @typedef {object} JobView
 * @property {AbortSignal} signal
 * @property {(text: string) => void} showWaiting
 * @property {(nDone: number, size: number, detail?: string) => void} showProgress
 * @property {(question: string, hasMore: boolean) => Promise<Decision>} askToReplace
 */
/** @typedef {{ text: string, warning?: string | null }} JobResult */
/** After a failure, `run` does what is left. @typedef {{ title: string, hasSeveral: boolean, cancelText: string, run(queue: TransferQueue, view: JobView): Promise<JobResult> }} Job */
/** @typedef {Transfers | "connecting" | "ended"} Link */

/** Lends the current connection to one job at a time. */
export class TransferQueue {
  /** @type {Link} */
  #link = "connecting";
  #isLocked = false;
  #onChange = () => {};
  /** @type {Promise<unknown>} */
  #last = Promise.resolve();

  get transfers() {
    return typeof this.#link === "string" ? null : this.#link;
  }

  /** @param {Link} link */
  attach(link) {
    this.transfers?.close();
    this.#link = link;
    this.#onChange();
  }

  /** Behind a lock, no further job begins. @param {boolean} isLocked */
  setLocked(isLocked) {
    this.#isLocked = isLocked;
    this.#onChange();
  }

  /**
   * Runs `work` in its turn, and again after each reconnection.
   * @template Result
   * @param {JobView} view
   * @param {(transfers: Transfers) => Promise<Result>} work
   */
  run(view, work) {
    view.showWaiting(tr("Waiting…"));
    const result = this.#last.then(async () => {
      for (let nInterruptions = 1; ; nInterruptions++) {
        const transfers = await this.#waitForConnection(view);
        try {
          return await work(transfers);
        } catch (error) {
          if (!(error instanceof ConnectionLost) || nInterruptions === MAX_INTERRUPTIONS) throw error;
        }
      }
    });
    this.#last = result.catch(() => {});
    return abortable(result, view.signal);
  }

  /** connection.js limits the wait for a connection. @param {JobView} view */
  async #waitForConnection(view) {
    for (;;) {
      view.signal.throwIfAborted();
      if (this.#link === "ended") throw new ConnectionLost();
      if (this.#link !== "connecting" && !this.#isLocked) return this.#link;
      view.showWaiting(this.#isLocked ? tr("Unlock the desktop first.") : tr("Waiting for the connection…"));
      const changed = new Promise((resolve) => {
        this.#onChange = () => resolve(null);
      });
      await abortable(changed, view.signal);
    }
  }
}

/** @implements {Job} */
export class UploadJob {
  #selection;
  #folder;
  /** @type {Upload[]} */
  #uploads = [];

  /** @param {import("./selection.js").Selection} selection @param {string | null} folder null for the folder of the desktop */
  constructor(selection, folder) {
    const { names } = selection;
    this.title = names.length > 1 ? tr("{names} and {count} more", { names: names[0], count: names.length - 1 }) : names[0];
    this.#selection = selection;
    this.#folder = folder;
  }

  get hasSeveral() {
    return this.#uploads.length > 1;
  }

  get cancelText() {
    return this.#uploads.some((upload) => upload.sent) ? tr("Cancelled. Files that were already sent stay on the server.") : tr("Cancelled.");
  }

  /** @param {TransferQueue} queue @param {JobView} view */
  async run(queue, view) {
    if (!this.#uploads.length) {
      view.showWaiting(tr("Counting files…"));
      const entries = await abortable(this.#selection.read(view.signal), view.signal);
      this.#uploads = entries.map((entry) => ({ ...entry, state: "waiting", replaces: false, sent: null }));
    }
    for (const upload of this.#having("failed")) upload.state = "waiting";
    // Questions come last, so that they hold up neither the other files nor other jobs.
    do {
      await queue.run(view, (transfers) => this.#sendWaiting(transfers, view));
      await this.#askAboutExisting(view);
    } while (this.#having("waiting").length);
    if (this.#having("failed").length) throw new Error(this.#failureText());
    return { text: this.#successText() };
  }

  /** @param {Transfers} transfers @param {JobView} view */
  #sendWaiting(transfers, view) {
    const stored = this.#having("stored");
    const waiting = this.#having("waiting");
    const size = sizeOf(stored) + sizeOf(waiting);
    const nFiles = countFiles(stored) + countFiles(waiting);
    let nBytesDone = sizeOf(stored);
    let nFilesDone = countFiles(stored);
    /** @param {number} nBytes of the current file */
    const show = (nBytes) => view.showProgress(nBytesDone + nBytes, size, nFiles > 1 ? plural("{done} of {count} file", "{done} of {count} files", nFiles, { done: nFilesDone }) : "");
    show(0);
    return transfers.upload(waiting, this.#folder, {
      signal: view.signal,
      onProgress: show,
      onFolder: (folder) => {
        this.#folder = folder;
      },
      onSettled(upload) {
        nBytesDone += sizeOf([upload]);
        nFilesDone += countFiles([upload]);
        show(0);
      },
    });
  }

  /** @param {JobView} view */
  async #askAboutExisting(view) {
    const existing = this.#having("exists");
    while (existing.length) {
      const path = pathOf(existing[0]);
      const several = existing.length > 1
        ? plural("{path} and {count} other file exist.", "{path} and {count} other files exist.", existing.length - 1, { path })
        : tr("{path} exists.", { path });
      const answer = view.askToReplace(path === this.title ? tr("A file with this name exists.") : several, existing.length > 1);
      const { replaces, isForAll } = await abortable(answer, view.signal);
      for (const upload of existing.splice(0, isForAll ? existing.length : 1)) {
        upload.replaces = replaces;
        upload.state = replaces ? "waiting" : "kept";
      }
    }
  }

  #successText() {
    const stored = this.#having("stored");
    const nKept = this.#having("kept").length;
    if (!stored.length) return this.hasSeveral ? tr("The existing files were kept.") : tr("The existing file was kept.");
    const folder = readable(this.#folder ?? "");
    const uploaded = this.hasSeveral
      ? plural("Uploaded {count} file to {folder}.", "Uploaded {count} files to {folder}.", countFiles(stored), { folder })
      : tr("Uploaded to {folder}.", { folder });
    return nKept ? `${uploaded} ${plural("Kept {count} existing file.", "Kept {count} existing files.", nKept)}` : uploaded;
  }

  #failureText() {
    const failed = this.#having("failed");
    if (!this.hasSeveral) return reasonOf(failed[0].error);
    const lines = failed.slice(0, MAX_NAMED_FAILURES).map((upload) => tr("{name}: {text}", { name: pathOf(upload), text: reasonOf(upload.error) }));
    if (failed.length > lines.length) lines.push(tr("And {count} more.", { count: failed.length - lines.length }));
    return [tr("{count} of {total} could not be uploaded.", { count: failed.length, total: this.#uploads.length }), ...lines].join("\n");
  }

  /** @param {Upload["state"]} state */
  #having(state) {
    return this.#uploads.filter((upload) => upload.state === state);
  }
}

/** @param {import("./transfers.js").Source} source @returns {Job} */
export function downloadJob(source) {
  const title = readable(source.path.split("/").at(-1) ?? "") + (source.do === "archive" ? ".zip" : "");
  return {
    title,
    hasSeveral: false,
    cancelText: tr("Cancelled."),
    async run(queue, view) {
      /** @type {import("./transfers.js").Watcher} */
      const watcher = { signal: view.signal, onProgress: (nDone, size) => view.showProgress(nDone, size) };
      const warning = await queue.run(view, (transfers) => transfers.download(source, (size) => openSink(title, size), watcher));
      return { text: tr("Downloaded."), warning };
    },
  };
}

/** @param {Upload[]} uploads */
const sizeOf = (uploads) => uploads.reduce((sum, { file }) => sum + (file?.size ?? 0), 0);
/** @param {Upload[]} uploads */
const countFiles = (uploads) => uploads.filter(({ file }) => file).length;
/** @param {Upload} upload */
const pathOf = ({ subfolders, file }) => [...subfolders, file?.name ?? ""].join("/");
