// What the modules share: the elements of the page, notices, and the user's settings.

import { tr } from "../texts.js";

const NOTICE_TIME = 8000;
const LAYOUTS = {
  us: tr("English (US)"), gb: tr("English (UK)"), be: tr("Belgian"), br: tr("Brazilian"),
  ca: tr("Canadian"), cz: tr("Czech"), dk: tr("Danish"), nl: tr("Dutch"),
  fi: tr("Finnish"), fr: tr("French"), de: tr("German"), gr: tr("Greek"),
  hu: tr("Hungarian"), it: tr("Italian"), jp: tr("Japanese"), no: tr("Norwegian"),
  pl: tr("Polish"), pt: tr("Portuguese"), ru: tr("Russian"), es: tr("Spanish"),
  se: tr("Swedish"), ch: tr("Swiss"), tr: tr("Turkish"), ua: tr("Ukrainian"),
};

/** @type {import("./connection.js").Clock} */
export const clock = {
  // Unlike performance.now, this goes on while the computer sleeps.
  now: () => Date.now(),
  after(delay, run) {
    const timer = setTimeout(run, delay);
    return () => clearTimeout(timer);
  },
};

/**
 * @template {HTMLElement} Kind
 * @param {string} id
 * @param {new () => Kind} kind
 */
export function element(id, kind) {
  const found = document.getElementById(id);
  if (!(found instanceof kind)) throw new TypeError(`the page has no ${id}`);
  return found;
}

let cancelHiding = () => {};

/** Shows a text above the desktop until the user has had time to read it. @param {string} text */
export function notify(text) {
  const notice = element("notice", HTMLElement);
  notice.textContent = text;
  cancelHiding();
  cancelHiding = clock.after(NOTICE_TIME, () => document.hasFocus() && notice.replaceChildren());
  // The user may be in another window, for example to paste there.
  window.onfocus = () => notify(notice.textContent);
}

/** Returns a setting that was stored, unless the browser blocks that. @param {string} name */
export function stored(name) {
  try {
    return localStorage.getItem(name);
  } catch {
    return null;
  }
}

/** @param {string} name @param {string} value */
export function store(name, value) {
  try {
    localStorage.setItem(name, value);
  } catch {
    // The setting then lasts as long as the page.
  }
}

/** Lets a menu keep its value between visits. @param {string} id @param {() => void} onChange */
export function setting(id, onChange) {
  const menu = element(id, HTMLSelectElement);
  const value = stored(id);
  if ([...menu.options].some((option) => option.value === value)) menu.value = `${value}`;
  menu.onchange = () => {
    store(id, menu.value);
    onChange();
  };
  return menu;
}

/** Fills the menu of layouts. The default is the profile's layout, or else one for the language of the browser. */
export function offerLayouts() {
  const { keyboard } = document.body.dataset;
  const layouts = { ...(keyboard && { [keyboard]: keyboard }), ...LAYOUTS };
  const menu = element("layout", HTMLSelectElement);
  menu.append(...Object.entries(layouts).map(([name, title]) => new Option(title, name)));
  menu.value = keyboard || guessLayout(navigator.language);
}

/** @param {string} tag the language of the browser */
export function guessLayout(tag) {
  try {
    const { language, region } = new Intl.Locale(tag.split("@")[0]).maximize();
    return [region?.toLowerCase(), language].find((name) => name && name in LAYOUTS) ?? "us";
  } catch {
    // Some browsers report a POSIX locale such as "C", which is no language tag.
    return "us";
  }
}
