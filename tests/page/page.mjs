import assert from "node:assert/strict";
import test from "node:test";
import { guessLayout } from "../../broker/static/desktop/page.js";

test("every language of a browser gives a layout", () => {
  const layouts = { de: "de", "de-CH": "ch", "en-GB@posix": "gb", sv: "se", ko: "us", C: "us", "C.UTF-8": "us", "": "us" };
  for (const [language, layout] of Object.entries(layouts)) assert.equal(guessLayout(language), layout, language);
});
