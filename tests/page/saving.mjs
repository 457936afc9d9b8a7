import assert from "node:assert/strict";
import { resolveObjectURL } from "node:buffer";
import { randomBytes } from "node:crypto";
import test from "node:test";
import { crc32 } from "node:zlib";
import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "../../broker/static/desktop/frames.js";
import { openSink } from "../../broker/static/desktop/saving.js";
import { Transfers } from "../../broker/static/desktop/transfers.js";

const LARGE = randomBytes((16 << 20) + 1);
// The timers that remove a download must not keep the tests running.
globalThis.setTimeout = () => {};

/** Downloads into a storage that keeps `store(bytes)` of each write. */
async function download(store) {
  const result = { parts: [] };
  const stream = { write: (bytes) => result.parts.push(new Blob([store(bytes)])), close() {}, async abort() {} };
  const folder = {
    getFileHandle: () => ({ createWritable: () => stream, getFile: () => new Blob(result.parts) }),
    removeEntry: async () => result.parts.splice(0),
  };
  Object.defineProperty(globalThis, "navigator", { configurable: true, value: { storage: { getDirectory: () => folder } } });
  const link = { click: () => (result.saved = resolveObjectURL(link.href)) };
  globalThis.document = { createElement: () => link };
  let offset = 0;
  const transfers = new Transfers((_channel, content) => {
    const { length } = fromJson(content);
    if (!length) return transfers.receive(FILE_ORDER, toJson({ is: offset ? "closed" : "opened", size: LARGE.length, crc32: crc32(LARGE) }));
    transfers.receive(FILE_DATA, LARGE.subarray(offset, offset + length));
    offset += length;
  }, () => 0);
  const watcher = { signal: new AbortController().signal, onProgress() {} };
  result.error = await transfers.download({ do: "open", path: "/a" }, (size) => openSink("a", size), watcher).catch(String);
  return result;
}

test("a download is exact if the storage writes the whole buffer of a view, as in WebKit", async () => {
  const { saved, error, parts } = await download((bytes) => bytes.buffer);
  assert.equal(error, undefined);
  assert(parts.length, "the storage was not used");
  assert(LARGE.equals(Buffer.from(await saved.arrayBuffer())));
});

test("a download that the storage shortens, extends or changes is not saved", async () => {
  for (const damage of [(bytes) => bytes.slice(1), (bytes) => new Blob([bytes, "x"]), (bytes) => bytes.slice().reverse()]) {
    const { saved, error, parts } = await download(damage);
    assert.match(`${error}`, /not stored the file correctly/);
    assert.deepEqual([saved, parts], [undefined, []]);
  }
});

test("a browser without the storage is told what it lacks", async () => {
  Object.defineProperty(globalThis, "navigator", { configurable: true, value: {} });
  await openSink("a", 500_000_000);
  await assert.rejects(openSink("a", 500_000_001), /Safari 26/);
  globalThis.FileSystemWritableFileStream = Object;
  await assert.rejects(openSink("a", 500_000_001), /not private/);
});
