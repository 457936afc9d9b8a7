import assert from "node:assert/strict";
import test from "node:test";
import { Catalog, localesOf, rank, readWindows } from "../../broker/static/desktop/catalog.js";

const PNG = "data:image/png;base64,iVBORw0KGgo=";

test("an icon is an image inside its URL, or is left out", () => {
  const iconOf = (icon) => new Catalog().add({ name: "a", comment: "", icon }).icon;
  assert.equal(iconOf(PNG), PNG);
  const others = [null, 7, "logout", "https://example.org/a.png", "data:text/html;base64,AAAA", `${PNG}"`, PNG + "A".repeat(70_000)];
  for (const other of others) assert.equal(iconOf(other), null);
});

test("a server can't fill the page with entries, icons, texts or windows", () => {
  const catalog = new Catalog();
  const sent = { name: "n".repeat(9999), comment: { length: 1 }, aliases: Array(99).fill(7), icon: PNG + "A".repeat(60_000) };
  const entries = Array.from({ length: 1001 }, () => catalog.add(sent));
  assert.equal(entries.pop(), null);
  assert.deepEqual([entries[999].position, entries[999].name.length, entries[999].comment], [999, 160, ""]);
  assert.deepEqual(entries[999].aliases, ["", "", "", ""]);
  assert.equal(entries.filter((entry) => entry.icon).length, 83);
  const windows = readWindows(Array(101).fill({ id: 1, title: " ", is_active: "yes" }));
  assert.deepEqual([windows.length, windows[0]], [100, { id: 1, title: "Untitled", isActive: false }]);
});

test("the search finds each word in any text of an entry, without case and accents, and puts exact matches first", () => {
  const catalog = new Catalog();
  const menu = [
    { name: "Éditeur", comment: "Simple Text Editor" },
    { name: "Gimlet", comment: "Exports to GIMP", aliases: ["Gimlet", "gimlet"] },
    { name: "GNU Image Manipulation Program", aliases: ["GNU Image Manipulation Program", "gimp-3.0"], keywords: "photo;paint;" },
    { name: "GVim", aliases: ["GVim", "gvim"] },
    { name: "Rechner", aliases: ["Calculator", "calc"] },
    { name: "Tabellen", comment: "Like a calculator", aliases: ["Calc Sheets", "sheets"] },
    { name: "Terminal", aliases: ["Terminal", "xterm"] },
    { name: "UXTerm", aliases: ["UXTerm", "uxterm"] },
    { name: "Vim", aliases: ["Vim", "vim"] },
    { name: "XTerm", aliases: ["XTerm", "xterm"] },
  ].map((sent) => catalog.add(sent));
  const find = (search) => menu.filter((entry) => rank(entry, search) !== null).sort((a, b) => rank(a, search) - rank(b, search));
  for (const [search, expected] of Object.entries({
    " TEXT  édi": ["Éditeur"],
    "text viewer": [],
    gimp: ["GNU Image Manipulation Program", "Gimlet"],
    photo: ["GNU Image Manipulation Program"],
    "Vim ": ["Vim", "GVim"],
    xterm: ["XTerm", "Terminal", "UXTerm"],
    calculator: ["Rechner", "Tabellen"],
  })) {
    assert.deepEqual(find(search).map(({ name }) => name), expected, search);
  }
  assert.deepEqual(find(" "), menu);
});

test("the languages of a browser become the locales of desktop entries", () => {
  for (const [tags, expected] of Object.entries({
    "de-AT de fr": "de_AT de fr",
    "en-GB de": "en_GB en",
    "zh-Hant zh": "zh zh_TW zh_CN",
    "zh-HK": "zh_HK zh zh_TW",
    "sr-Latn-RS": "sr@latin sr_RS sr",
    "C no": "no nb",
  })) {
    assert.equal(localesOf(tags.split(" ")).join(" "), expected, tags);
  }
});
