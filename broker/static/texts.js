// The texts of the scripts, in the language of the page. The English sentence is the ID, see proto/src/text.rs.

/** @typedef {Record<string, string | number>} Values */

const page = globalThis.document;
/** `forms` has the plural form for each number below 200. @type {{ entries: Record<string, string[]>, forms: number[] }} */
const catalogue = JSON.parse(page?.body?.dataset.texts ?? '{ "entries": {}, "forms": [] }');
const entries = new Map(Object.entries(catalogue.entries));

/** @param {string} pattern @param {Values} values */
const fill = (pattern, values) => pattern.replace(/\{(\w+)\}/g, (whole, name) => (Object.hasOwn(values, name) ? `${values[name]}` : whole));

/** @param {string} id @param {Values} values */
export function tr(id, values = {}) {
  return fill(entries.get(id)?.[0] ?? id, values);
}

/** @param {string} one @param {string} other @param {number} count @param {Values} values */
export function plural(one, other, count, values = {}) {
  const translated = entries.get(one)?.[catalogue.forms[Math.min(count, 100 + (count % 100))]];
  return fill(translated ?? (count === 1 ? one : other), { ...values, count });
}

/** Renders a text that a server has sent. @param {import("./messages.js").Text} text @returns {string} */
export function render(text) {
  /** @param {import("./messages.js").Sentence} sentence */
  const translate = ({ id, values }) => tr(id, Object.fromEntries(Object.entries(values).map(([name, value]) => [name, render(value)])));
  return text.map((part) => (typeof part === "string" ? part : translate(part))).join(" ");
}

/** @param {number} number @param {number} nDecimals */
export function decimal(number, nDecimals) {
  const options = { minimumFractionDigits: nDecimals, maximumFractionDigits: nDecimals, useGrouping: false };
  try {
    return number.toLocaleString(page?.documentElement?.lang ?? "en", options);
  } catch {
    // A site can name a catalogue after a language that the browser refuses.
    return number.toFixed(nDecimals);
  }
}
