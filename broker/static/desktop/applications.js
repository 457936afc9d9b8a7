// The controls of a session without a desktop: its windows in the toolbar, and the menu of published applications.

import { create } from "../prompts.js";
import { render, tr } from "../texts.js";
import { Catalog, rank, readWindows, shortText } from "./catalog.js";
import { CONTROL, toJson } from "./frames.js";
import { element, notify } from "./page.js";
import { focusKeys } from "./typing.js";

/** Puts children in this order. Moves none needlessly, since it would lose the focus. @param {Element} parent @param {Element[]} children */
function arrange(parent, children) {
  let next = parent.firstElementChild;
  for (const child of children) {
    if (child === next) next = child.nextElementSibling;
    else parent.insertBefore(child, next);
  }
}

export class WindowList {
  #send;
  #bar = element("windows", HTMLElement);
  /** @type {Map<number, HTMLButtonElement>} */
  #buttons = new Map();

  /** @param {import("./frames.js").Send} send */
  constructor(send) {
    this.#send = send;
  }

  /** Buttons stay in place, so that they keep the focus and a click. @param {import("../messages.js").ListedWindow[]} listed */
  show(listed) {
    const windows = readWindows(listed);
    for (const [id, button] of this.#buttons) {
      if (windows.some((window) => window.id === id)) continue;
      button.remove();
      this.#buttons.delete(id);
    }
    const buttons = windows.map(({ id, title, isActive }) =>
      Object.assign(this.#buttons.get(id) ?? this.#add(id), { textContent: title, title, ariaCurrent: `${isActive}` }),
    );
    arrange(this.#bar, buttons);
  }

  /** @param {number} id */
  #add(id) {
    const button = this.#bar.appendChild(create("button"));
    button.onclick = () => {
      this.#send(CONTROL, toJson({ do: "activate", window: id }));
      focusKeys();
    };
    this.#buttons.set(id, button);
    return button;
  }
}

/** It is open while the session has no window, and on request. */
export class ApplicationMenu {
  #send;
  #panel = element("menu", HTMLElement);
  #toggle = element("applications", HTMLButtonElement);
  #search = element("search", HTMLInputElement);
  #list = element("programs", HTMLElement);
  #hint = element("menu-hint", HTMLElement);
  #catalog = new Catalog();
  /** The best match comes first. @type {{ entry: import("./catalog.js").Entry, rank: number | null, button: HTMLButtonElement, item: HTMLElement }[]} */
  #rows = [];
  /** Null while the server has not told. @type {number | null} */
  #nWindows = null;

  /** @param {import("./frames.js").Send} send */
  constructor(send) {
    this.#send = send;
    this.#toggle.onclick = () => this.#show(Boolean(this.#panel.hidden));
    this.#search.oninput = () => this.#filter();
    this.#panel.onkeydown = (event) => {
      if (event.key === "Escape") this.#show(false);
      if (event.key === "Enter" && event.target === this.#search) this.#rows.find(({ item }) => !item.hidden)?.button.click();
    };
    element("windows", HTMLElement).addEventListener("click", () => this.#show(false));
  }

  /** Forgets what the last connection has sent. */
  reset() {
    this.#catalog = new Catalog();
    this.#rows = [];
    this.#nWindows = null;
    this.#list.replaceChildren();
    this.#hint.textContent = tr("Looking for applications…");
  }

  /** Takes the focus back if the menu is open. */
  focus() {
    if (!this.#panel.hidden) this.#search.focus();
  }

  /** @param {import("../messages.js").ApplicationMessage} message */
  receive(message) {
    switch (message.is) {
      case "windows": {
        const [before, now] = [this.#nWindows, message.windows.length];
        this.#nWindows = now;
        if (now > (before ?? 0)) notify("");
        if (now > (before ?? 0) || (now === 0 && before !== 0)) this.#show(now === 0);
        return;
      }
      case "menu":
        this.#hint.textContent = message.n_entries ? "" : tr("This server publishes no applications. Ask your administrator.");
        return;
      case "entry":
        return this.#add(message);
      case "failed": {
        const text = shortText(render(message.message));
        if (!this.#rows.length) this.#hint.textContent = text;
        return notify(text);
      }
    }
  }

  /** @param {import("../messages.js").MenuEntry} sent */
  #add(sent) {
    const entry = this.#catalog.add(sent);
    if (!entry) return;
    const item = this.#list.appendChild(create("li"));
    const button = item.appendChild(create("button"));
    const initial = create("span", { className: "initial", ariaHidden: "true" });
    initial.dataset.letter = [...entry.name][0] ?? "";
    const icon = entry.icon ? create("img", { src: entry.icon, alt: "", loading: "lazy" }) : initial;
    icon.onerror = () => icon.replaceWith(initial);
    button.append(icon, create("b", { textContent: entry.name }), create("span", { textContent: entry.comment }));
    button.onclick = () => {
      this.#send(CONTROL, toJson({ do: "launch", entry: entry.position }));
      notify(tr("Starting {name}…", { name: entry.name }));
      if (this.#nWindows) this.#show(false);
    };
    this.#rows.push({ entry, rank: rank(entry, this.#search.value), button, item });
    this.#showMatches();
  }

  #filter() {
    for (const row of this.#rows) row.rank = rank(row.entry, this.#search.value);
    this.#showMatches();
  }

  #showMatches() {
    this.#rows.sort((a, b) => (a.rank ?? 0) - (b.rank ?? 0) || a.entry.position - b.entry.position);
    for (const row of this.#rows) row.item.toggleAttribute("hidden", row.rank === null);
    arrange(this.#list, this.#rows.map(({ item }) => item));
    if (this.#rows.length) this.#hint.textContent = this.#rows.every(({ item }) => item.hidden) ? tr("No application matches.") : "";
  }

  /** @param {boolean} isWanted */
  #show(isWanted) {
    const isOpen = isWanted || !this.#nWindows;
    if (isOpen === !this.#panel.hidden) return this.focus();
    this.#panel.hidden = !isOpen;
    this.#toggle.ariaExpanded = `${isOpen}`;
    if (!isOpen) return focusKeys();
    this.#search.value = "";
    this.#filter();
    this.focus();
  }
}
