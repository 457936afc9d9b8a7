import assert from "node:assert/strict";
import test from "node:test";
import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "../../broker/static/desktop/frames.js";
import { readable, Transfers, Window } from "../../broker/static/desktop/transfers.js";

const SUCCESS = { create: "created", data: "done", finish: "done", open: "opened", close: "closed" };
const FILE = Object.assign(new Blob([new Uint8Array(1_000_000)]), { name: "a" });

/** `answer` gets the name of each order, or "data". It may return nothing, as a server that hangs. */
function connect(answer) {
  const orders = [];
  const transfers = new Transfers((channel, content) => {
    const order = channel === FILE_DATA ? { do: "data" } : fromJson(content);
    if (orders.at(-1) !== order.do) orders.push(order.do);
    const found = answer(order);
    if (found) setImmediate(() => (found.length ? transfers.receive(FILE_DATA, found) : transfers.receive(FILE_ORDER, toJson(found))));
  }, () => 0);
  const cancelling = new AbortController();
  return { transfers, orders, cancelling, watcher: { signal: cancelling.signal, onProgress() {} } };
}

test("a file is replaced only if the user agrees", async () => {
  for (const [agrees, expected] of [[false, "create close"], [true, "create data finish close"]]) {
    const { transfers, orders, watcher } = connect((order) => ({ is: order.replaces === false ? "exists" : SUCCESS[order.do], folder: "/a" }));
    assert.equal(await transfers.upload(FILE, null, { ...watcher, mayReplace: async () => agrees }), agrees ? "/a" : null);
    assert.equal(orders.join(" "), expected);
  }
});

test("an upload that fails, is cancelled or loses its connection is not finished", async () => {
  for (const [reason, disturb] of [
    [/quota/, () => ({ is: "failed", text: "Disk quota exceeded" })],
    [/aborted/, (site) => site.cancelling.abort()],
    [/lost/, (site) => site.transfers.close()],
  ]) {
    const site = connect((order) => (order.do === "data" ? disturb(site) : { is: SUCCESS[order.do] }));
    await assert.rejects(site.transfers.upload(FILE, null, site.watcher), reason);
    assert(!site.orders.includes("finish"));
  }
});

test("a download is handed over only when it is whole", async () => {
  for (const [missing, expected] of [[0, "finish 100000"], [1, "discard 0"]]) {
    const { transfers, watcher } = connect((order) => (order.length ? new Uint8Array(order.length - missing) : { is: order.do === "open" ? "opened" : "done", size: 100_000 }));
    let [nBytes, end] = [0, ""];
    const sink = { write: (bytes) => (nBytes += bytes.length), finish: () => (end = "finish"), discard: () => (end = "discard") };
    await transfers.download("/a", async () => sink, watcher).catch(() => {});
    assert.equal(`${end} ${nBytes}`, expected);
  }
});

test("both directions use the CRC-32 of the server", async () => {
  const [text, crc32] = ["123456789", 0xcbf43926];
  const up = connect((order) => ({ is: order.do === "finish" && order.crc32 !== crc32 ? "failed" : SUCCESS[order.do] }));
  await up.transfers.upload(new Blob([text]), null, up.watcher);
  for (const [arrives, expected] of [[text, "finish"], ["123456780", "discard"]]) {
    const { transfers, watcher } = connect((order) => (order.length ? new TextEncoder().encode(arrives) : { is: SUCCESS[order.do], size: 9, crc32 }));
    let end = "";
    const sink = { write() {}, finish: () => (end = "finish"), discard: () => (end = "discard") };
    await transfers.download("/a", async () => sink, watcher).catch(() => {});
    assert.equal(end, expected);
  }
});

test("a transfer fills the line, but not its queue", () => {
  for (const bytesPerMs of [250, 12_500]) {
    const window = new Window();
    const time = () => Math.max(40 + window.piece / bytesPerMs, window.nBytes / bytesPerMs);
    for (let n = 0; n < 500; n++) window.adapt(time());
    assert(window.nBytes > 40 * bytesPerMs && time() < 180, `${window.nBytes} at ${bytesPerMs}`);
  }
});

test("names are read as UTF-8", () => assert.equal(readable("caf\xc3\xa9 \xff"), "café \ufffd"));

test("answers that make no sense end a transfer", async () => {
  const site = connect(() => ({ is: "opened", size: "5" }));
  await assert.rejects(site.transfers.download("/a", null, site.watcher), /wrong size/);
  await assert.rejects(site.transfers.list(null, ""), /wrong answer/);
  const { transfers } = connect(() => {});
  const listing = transfers.list(null, "");
  assert.throws(() => transfers.receive(FILE_ORDER, Uint8Array.of(0)));
  transfers.close();
  await assert.rejects(listing, /lost/);
});
