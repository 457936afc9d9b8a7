import assert from "node:assert/strict";
import test from "node:test";
import * as zlib from "node:zlib";
import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "../../broker/static/desktop/frames.js";
import { Window } from "../../broker/static/desktop/pipeline.js";
import { Transfers } from "../../broker/static/desktop/transfers.js";
import { readable } from "../../broker/static/desktop/wording.js";

const SUCCESS = { mkdir: "created", create: "created", data: "done", finish: "done", open: "opened", close: "closed" };
const FILE = { do: "open", path: "/a" };

/** `answer` gets the name of each order, or "data". It may return nothing, as a server that hangs. */
function connect(answer) {
  const transfers = new Transfers((channel, content) => {
    const order = channel === FILE_DATA ? { do: "data" } : fromJson(content);
    const found = answer(order);
    if (found) setImmediate(() => (found.buffer ? transfers.receive(FILE_DATA, found) : transfers.receive(FILE_ORDER, toJson(found))));
  }, () => 0);
  return { transfers, watcher: { signal: new AbortController().signal, onFolder() {}, onProgress() {}, onSettled() {} } };
}

test("a download is handed over only when it is whole", async () => {
  for (const [missing, expected] of [[0, "finish 100000"], [1, "discard 0"]]) {
    const { transfers, watcher } = connect((order) => (order.length ? new Uint8Array(order.length - missing) : { is: SUCCESS[order.do], size: 100_000, crc32: zlib.crc32(new Uint8Array(100_000)) }));
    let [nBytes, end] = [0, ""];
    const sink = { write: (bytes) => (nBytes += bytes.length), finish: () => (end = "finish"), discard: () => (end = "discard") };
    await transfers.download(FILE, async () => sink, watcher).catch(() => {});
    assert.equal(`${end} ${nBytes}`, expected);
  }
});

test("an archive ends with a short piece, and is handed over only if the server confirms it", async () => {
  for (const size of [1, 8192, 100_000]) {
    for (const [closed, expected] of [["closed", "finish"], ["failed", "discard"]]) {
      let unread = new Uint8Array(size);
      const { transfers, watcher } = connect((order) => {
        if (!order.length) return { is: order.do === "archive" ? "opened" : closed, size: 9000, crc32: zlib.crc32(new Uint8Array(size)), message: [] };
        const piece = unread.subarray(0, order.length);
        unread = unread.subarray(order.length);
        return piece;
      });
      let [nBytes, end] = [0, ""];
      const sink = { write: (bytes) => (nBytes += bytes.length), finish: () => (end = "finish"), discard: () => (end = "discard") };
      await transfers.download({ do: "archive", path: "/a" }, async () => sink, watcher).catch(() => {});
      assert.deepEqual([end, nBytes], [expected, size]);
    }
  }
});

test("both directions use the CRC-32 of the server", async () => {
  const [text, crc32] = ["123456789", 0xcbf43926];
  const up = connect((order) => ({ is: order.do === "finish" && order.crc32 !== crc32 ? "failed" : SUCCESS[order.do] }));
  const upload = { subfolders: [], file: new Blob([text]), state: "waiting" };
  await up.transfers.upload([upload], null, up.watcher);
  assert.equal(upload.state, "stored");
  for (const [arrives, expected] of [[text, "finish"], ["123456780", "discard"]]) {
    const { transfers, watcher } = connect((order) => (order.length ? new TextEncoder().encode(arrives) : { is: SUCCESS[order.do], size: 9, crc32 }));
    let end = "";
    const sink = { write() {}, finish: () => (end = "finish"), discard: () => (end = "discard") };
    await transfers.download(FILE, async () => sink, watcher).catch(() => {});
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
  await assert.rejects(site.transfers.download(FILE, null, site.watcher), /wrong answer/);
  await assert.rejects(site.transfers.list(null, ""), /wrong answer/);
  const { transfers } = connect(() => {});
  const listing = transfers.list(null, "");
  assert.throws(() => transfers.receive(FILE_ORDER, Uint8Array.of(0)));
  transfers.close();
  await assert.rejects(listing, /lost/);
});
