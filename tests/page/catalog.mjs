import assert from "node:assert/strict";
import test from "node:test";
import { Catalog, matches, readWindows } from "../../broker/static/desktop/catalog.js";

const PNG = "data:image/png;base64,iVBORw0KGgo=";

test("an icon is an image inside its URL, or is left out", () => {
  const iconOf = (icon) => new Catalog().add({ name: "a", comment: "", icon }).icon;
  assert.equal(iconOf(PNG), PNG);
  const others = [null, 7, "logout", "https://example.org/a.png", "data:text/html;base64,AAAA", `${PNG}"`, PNG + "A".repeat(70_000)];
  for (const other of others) assert.equal(iconOf(other), null);
});

test("a server can't fill the page with entries, icons, texts or windows", () => {
  const catalog = new Catalog();
  const sent = { name: "n".repeat(9999), comment: { length: 1 }, icon: PNG + "A".repeat(60_000) };
  const entries = Array.from({ length: 1001 }, () => catalog.add(sent));
  assert.equal(entries.pop(), null);
  assert.deepEqual([entries[999].position, entries[999].name.length, entries[999].comment], [999, 160, ""]);
  assert.equal(entries.filter((entry) => entry.icon).length, 83);
  const windows = readWindows(Array(101).fill({ id: 1, title: " ", is_active: "yes" }));
  assert.deepEqual([windows.length, windows[0]], [100, { id: 1, title: "Untitled", isActive: false }]);
});

test("the search finds each word in the name or the comment, without case and accents", () => {
  const entry = { name: "Éditeur", comment: "Simple Text Editor" };
  for (const search of ["", "edit", " TEXT  édi"]) assert.ok(matches(entry, search), search);
  assert.ok(!matches(entry, "text viewer"));
});
