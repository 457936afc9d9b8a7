import assert from "node:assert/strict";
import { globSync, readFileSync } from "node:fs";
import test from "node:test";

const forms = Array.from({ length: 200 }, (_, count) => (count === 1 ? 0 : count % 10 === 2 && count % 100 !== 12 ? 1 : 2));
const entries = { "{count} file": ["plik", "{count} pliki", "{count} plików"], "{name}: {text}": ["{text} ({name})"], "{size} KB": ["{size} kB"] };
Object.assign(globalThis, { document: { body: { dataset: { texts: JSON.stringify({ entries, forms }) } }, documentElement: { lang: "pl" } } });
const { plural, render, tr } = await import("../../broker/static/texts.js");
const { sizeText } = await import("../../broker/static/desktop/wording.js");

test("plurals and sizes follow the language of the page", () => {
  const counted = [1, 2, 1012, 1022].map((count) => plural("{count} file", "{count} files", count));
  assert.deepEqual(counted, ["plik", "2 pliki", "1012 plików", "1022 pliki"]);
  assert.equal(sizeText(1500), "1,5 kB");
});

test("a text that the catalogue lacks is shown in English", () => {
  assert.equal(plural("{count} day", "{count} days", 2), "2 days");
  assert.equal(tr("constructor {toString}"), "constructor {toString}");
});

test("a server's text is translated", () => {
  const message = [{ id: "{name}: {text}", values: { name: ["{text}"], text: [{ id: "New.", values: {} }] } }];
  assert.equal(render(message), "New. ({text})");
});

test("each sentence in the scripts of the user page goes through the catalogue", () => {
  const folder = `${import.meta.dirname}/../../broker/static`;
  const files = globSync([`${folder}/*.js`, `${folder}/desktop/*.js`]);
  const commentOrString = /\/\/.*|\/\*[\s\S]*?\*\/|(?<call>\b(?:tr|plural)\(\s*(?:"[^"]*",\s*)?)?(?<quote>["'`])(?<text>(?:\\.|(?!\k<quote>).)*)\k<quote>/g;
  const strings = files.flatMap((file) => [...readFileSync(file, "utf8").matchAll(commentOrString)].map(({ groups }) => groups));
  const sentences = strings.filter((it) => /^[A-Z][a-z]*( \S+)+/.test(it?.text ?? ""));
  assert(sentences.length > 50);
  assert.deepEqual(sentences.filter(({ call }) => !call).map(({ text }) => text), []);
});
