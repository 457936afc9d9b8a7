import assert from "node:assert/strict";
import test from "node:test";
import { Clipboard } from "../../broker/static/desktop/clipboard.js";
import { Clock } from "./fakes.mjs";

const REQUEST = Uint8Array.of(6, 0, 0, 0, 255, 255, 255, 252, 2, 0, 0, 1);

function open() {
  const page = { clock: new Clock(), sent: [], written: [], notices: [], onText() {} };
  page.sendVnc = (message) => page.sent.push(new TextDecoder().decode(message.subarray(8)));
  page.writeLocal = async (text) => page.written.push(text);
  page.notify = (text) => page.notices.push(text);
  return { page, clipboard: new Clipboard(page) };
}

test("text is sent once for each connection, and does not come back", async () => {
  const { page, clipboard } = open();
  assert(clipboard.paste("мир\r\n") && clipboard.paste("мир\r\n"));
  await clipboard.copied("мир\n");
  clipboard.attach();
  clipboard.paste("мир\r\n");
  assert.deepEqual([page.sent, page.written], [["мир\n", "мир\n"], []]);
});

test("pasted text is not fetched, but the next copy is", () => {
  const { clipboard } = open();
  for (const text of ["first", "second"]) clipboard.paste(text);
  assert.deepEqual([1, 2, 3].map(() => clipboard.admits(REQUEST)), [false, false, true]);
});

test("a paste that is too long is refused with a notice", () => {
  const { page, clipboard } = open();
  assert.equal(clipboard.paste("ä".repeat(500_001)), false);
  assert.deepEqual([page.sent.length, page.notices.length], [0, 1]);
});

test("only a copy that does not arrive gets a notice", async () => {
  const { page, clipboard } = open();
  clipboard.admits(REQUEST);
  await clipboard.copied("short");
  page.clock.advance(10_000);
  assert.deepEqual([page.written, page.notices], [["short"], []]);
  clipboard.admits(REQUEST);
  page.clock.advance(10_000);
  assert.match(page.notices[0], /256 KB/);
  await clipboard.copied("late");
  assert.equal(page.notices.at(-1), "");
});

test("older local text does not replace a copy that has stayed in the desktop", () => {
  const { page, clipboard } = open();
  clipboard.admits(REQUEST);
  assert(clipboard.paste("older"));
  clipboard.leave();
  clipboard.paste("newer");
  assert.deepEqual(page.sent, ["newer"]);
});

test("text from the panel is pasted until the user copies something newer", () => {
  const { page, clipboard } = open();
  clipboard.put("from the panel");
  assert(clipboard.paste("older"));
  clipboard.leave();
  assert(clipboard.paste("older"));
  assert.deepEqual(page.sent, ["from the panel"]);
  clipboard.paste("newer");
  assert.equal(page.sent.at(-1), "newer");
});
