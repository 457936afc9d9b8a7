// The windows and the published applications that a server reports. The server is not trusted, so all of this is bounded,
// and stays text or an image.

const MAX_ENTRIES = 1000;
const MAX_WINDOWS = 100;
const MAX_TEXT = 160;
const MAX_ICON = 70_000;
const MAX_ALL_ICONS = 5_000_000;
const ICON = /^data:image\/(png|jpeg|svg\+xml);base64,[A-Za-z0-9+/=]+$/;

/** @typedef {{ position: number, name: string, comment: string, icon: string | null }} Entry */

/** @param {unknown} value */
export const shortText = (value) => (typeof value === "string" ? value.slice(0, MAX_TEXT) : "");

/** @param {import("../messages.js").ListedWindow[]} windows */
export function readWindows(windows) {
  return windows.slice(0, MAX_WINDOWS).map(({ id, title, is_active }) => ({
    id: Number(id),
    title: shortText(title).trim() || "Untitled",
    isActive: is_active === true,
  }));
}

export class Catalog {
  #nEntries = 0;
  #iconLength = 0;

  /** Returns the entry as it may be shown, or null if there are too many. @param {import("../messages.js").MenuEntry} sent */
  add({ name, comment, icon }) {
    if (this.#nEntries >= MAX_ENTRIES) return null;
    const isImage = typeof icon === "string" && icon.length <= MAX_ICON && ICON.test(icon);
    if (isImage) this.#iconLength += icon.length;
    const isShown = isImage && this.#iconLength <= MAX_ALL_ICONS;
    return { position: this.#nEntries++, name: shortText(name), comment: shortText(comment), icon: isShown ? icon : null };
  }
}

/** Each word of the search must be in the name or the comment, whatever its case and accents. @param {Entry} entry @param {string} search */
export function matches({ name, comment }, search) {
  const plain = (/** @type {string} */ text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase();
  return plain(search).split(/\s+/).every((word) => plain(`${name} ${comment}`).includes(word));
}
