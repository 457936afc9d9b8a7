import assert from "node:assert/strict";
import test from "node:test";
import { clock, guessLayout, notify } from "../../broker/static/desktop/page.js";
import { Clock } from "./fakes.mjs";

test("every language of a browser gives a layout", () => {
  const layouts = { de: "de", "de-CH": "ch", "en-GB@posix": "gb", sv: "se", ko: "us", C: "us", "C.UTF-8": "us", "": "us" };
  for (const [language, layout] of Object.entries(layouts)) assert.equal(guessLayout(language), layout, language);
});

test("a notice waits for a user who is in another window", () => {
  const fake = new Clock();
  clock.after = fake.after;
  const notice = { replaceChildren: () => (notice.textContent = "") };
  Object.assign(globalThis, { HTMLElement: Object, window: {}, document: { getElementById: () => notice, hasFocus: () => false } });
  notify("Text");
  fake.advance(60_000);
  document.hasFocus = () => true;
  window.onfocus?.();
  fake.advance(7000);
  assert.equal(notice.textContent, "Text");
  fake.advance(1000);
  assert.equal(notice.textContent, "");
});
