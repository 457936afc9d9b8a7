// The windows and the published applications that a server reports. The server is not trusted, so all of this is bounded,
// and stays text or an image.

import { tr } from "../texts.js";

const MAX_ENTRIES = 1000;
const MAX_WINDOWS = 100;
const MAX_TEXT = 160;
const MAX_ALIASES = 4;
const MAX_ICON = 70_000;
const MAX_ALL_ICONS = 5_000_000;
const ICON = /^data:image\/(png|jpeg|svg\+xml);base64,[A-Za-z0-9+/=]+$/;

/** @typedef {{ position: number, name: string, comment: string, aliases: string[], keywords: string, icon: string | null }} Entry */

/** @param {unknown} value */
export const shortText = (value) => (typeof value === "string" ? value.slice(0, MAX_TEXT) : "");

/** @param {import("../messages.js").ListedWindow[]} windows */
export function readWindows(windows) {
  return windows.slice(0, MAX_WINDOWS).map(({ id, title, is_active }) => ({
    id: Number(id),
    title: shortText(title).trim() || tr("Untitled"),
    isActive: is_active === true,
  }));
}

export class Catalog {
  #nEntries = 0;
  #iconLength = 0;

  /** Returns the entry as it may be shown, or null if there are too many. @param {import("../messages.js").MenuEntry} sent */
  add({ name, comment, aliases, keywords, icon }) {
    if (this.#nEntries >= MAX_ENTRIES) return null;
    const isImage = typeof icon === "string" && icon.length <= MAX_ICON && ICON.test(icon);
    if (isImage) this.#iconLength += icon.length;
    const isShown = isImage && this.#iconLength <= MAX_ALL_ICONS;
    return {
      position: this.#nEntries++,
      name: shortText(name),
      comment: shortText(comment),
      aliases: Array.isArray(aliases) ? aliases.slice(0, MAX_ALIASES).map(shortText) : [],
      keywords: shortText(keywords),
      icon: isShown ? icon : null,
    };
  }
}

/** @param {string} text */
const plain = (text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase().trim().replace(/\s+/g, " ");

/**
 * Returns how well an entry matches a search, whatever its case and accents: 0 is the best rank, and null no match.
 * @param {Entry} entry @param {string} search
 */
export function rank(entry, search) {
  const [wanted, name, aliases] = [plain(search), plain(entry.name), entry.aliases.map(plain)];
  const hasAllWords = (/** @type {string[]} */ texts) => wanted.split(" ").every((word) => texts.some((text) => text.includes(word)));
  const found = [
    !wanted || name === wanted,
    aliases.includes(wanted),
    name.startsWith(wanted),
    aliases.some((alias) => alias.startsWith(wanted)),
    hasAllWords([name]),
    hasAllWords([name, ...aliases, plain(entry.keywords), plain(entry.comment)]),
  ].indexOf(true);
  return found < 0 ? null : found;
}

/**
 * Returns the locales of desktop entries that suit the languages of a browser. Untranslated texts are English, so no language
 * after English counts.
 * @param {readonly string[]} tags
 */
export function localesOf(tags) {
  /** @type {Set<string>} */
  const locales = new Set();
  for (const { language, script, region } of tags.flatMap(parseTag)) {
    if (script === "Latn") locales.add(`${language}@latin`);
    if (region) locales.add(`${language}_${region}`);
    locales.add(language);
    // Chinese is translated only for countries.
    if (language === "zh") locales.add(new Intl.Locale(language, { script, region }).maximize().script === "Hant" ? "zh_TW" : "zh_CN");
    if (language === "no") locales.add("nb");
    if (language === "en") break;
  }
  return [...locales];
}

/** @param {string} tag */
function parseTag(tag) {
  try {
    return [new Intl.Locale(tag.split("@")[0])];
  } catch {
    // Some browsers report a POSIX locale such as "C", which is no language tag.
    return [];
  }
}
