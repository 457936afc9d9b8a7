import assert from "node:assert/strict";
import test from "node:test";
import { FILE_DATA, FILE_ORDER, fromJson, toJson } from "../../broker/static/desktop/frames.js";
import { TransferQueue, UploadJob } from "../../broker/static/desktop/jobs.js";
import { fromChooser, fromDrop } from "../../broker/static/desktop/selection.js";
import { Transfers } from "../../broker/static/desktop/transfers.js";
import { picker } from "./fakes.mjs";

/** A user, and a server that answers once per round trip, as agent/screen/src/files.rs does. */
class Site {
  queue = new TransferQueue();
  files = new Map();
  questions = [];
  decisions = [];
  nRoundTrips = 0;
  mostWaiting = 0;
  cancelling = new AbortController();
  view = {
    signal: this.cancelling.signal,
    showWaiting() {},
    showProgress() {},
    askToReplace: async (question) => this.questions.push(question) && this.decisions.shift(),
  };
  /** May return an answer in place of the server's. */
  onOrder = () => {};
  #upload = null;

  constructor() {
    this.connect();
  }

  connect() {
    const waiting = [];
    const transfers = new Transfers((channel, content) => {
      const order = channel === FILE_DATA ? { do: "data", text: new TextDecoder().decode(content) } : fromJson(content);
      if (waiting.push(order) === 1) setImmediate(answerAll);
    }, () => 0);
    const answerAll = () => {
      this.nRoundTrips++;
      this.mostWaiting = Math.max(this.mostWaiting, waiting.length);
      const answers = waiting.splice(0).map((order) => this.queue.transfers === transfers && this.#answer(order));
      for (const answer of answers) transfers.receive(FILE_ORDER, toJson(answer));
    };
    this.queue.attach(transfers);
  }

  interrupt() {
    this.queue.attach("connecting");
    setImmediate(() => this.connect());
  }

  run(job) {
    return job.run(this.queue, this.view);
  }

  #answer(order) {
    const upload = this.#upload;
    this.#upload = null;
    const other = this.onOrder(order);
    if (other) return other;
    if (order.do === "mkdir") return { is: "created", folder: "/d" };
    if (order.do === "create") {
      const path = [...order.subfolders, order.name].join("/");
      const old = this.files.get(path);
      if (old && order.sent && order.sent.crc32 === old.crc32) return { is: "stored", folder: "/d" };
      if (old && !order.replaces) return { is: "exists" };
      this.#upload = { path, text: "" };
      return { is: "created", folder: "/d" };
    }
    if (!upload) return { is: "failed", message: ["The transfer has ended."] };
    if (order.do === "data") this.#upload = { ...upload, text: upload.text + order.text };
    if (order.do === "finish") this.files.set(upload.path, { text: upload.text, crc32: order.crc32 });
    return { is: "done" };
  }
}

/** Unlike a Blob, it is read without another thread, so that the round trips can be counted. */
function file(path, text = path) {
  const slice = (from, to) => ({ arrayBuffer: async () => new TextEncoder().encode(text.slice(from, to)).buffer });
  return { name: path.split("/").at(-1), webkitRelativePath: path, size: text.length, slice, text, ...slice() };
}

const many = (length) => Array.from({ length }, (_, number) => file(`top/${number}`));
const jobOf = (files) => new UploadJob(fromChooser(files), null);
const contents = (site, files) => files.map((local) => site.files.get(local.webkitRelativePath)?.text);

test("small files share round trips, and fit into the server's queue", async () => {
  const site = new Site();
  assert.deepEqual(await site.run(jobOf(many(1000))), { text: "Uploaded 1000 files to /d." });
  assert(site.nRoundTrips < 70 && site.mostWaiting < 64, `${site.nRoundTrips}, ${site.mostWaiting}`);
});

test("all files of a job go into one folder, although the server's default changes", async () => {
  const site = new Site();
  const defaults = ["/home"];
  const used = new Set();
  site.onOrder = (order) => {
    if (!("folder" in order)) return { is: "done" };
    const folder = order.folder ?? defaults.pop() ?? "/home/Desktop";
    used.add(folder);
    return { is: "created", folder };
  };
  assert.deepEqual(await site.run(jobOf(many(30))), { text: "Uploaded 30 files to /home." });
  assert.deepEqual([...used], ["/home"]);
});

test("a job survives losses at any moment, and asks only about files that were there before", async () => {
  for (let seed = 0; seed < 100; seed++) {
    const pick = picker(seed);
    const site = new Site();
    const files = many(30).map(({ name }) => file(`top/${name}`, name.repeat(pick([0, 1, 1, 20_000]))));
    site.files.set("top/7", { text: "old" });
    const replaces = pick([true, false]);
    site.decisions = [{ replaces }];
    const losses = [1, 2, 3, 4].map(() => pick([...Array(200).keys()]));
    let nOrders = 0;
    site.onOrder = () => losses.includes(nOrders++) && site.interrupt();
    await site.run(jobOf(files));
    assert.deepEqual(site.questions, ["top/7 exists."], `seed ${seed}`);
    assert.deepEqual(contents(site, files), files.map(({ name, text }) => (name === "7" && !replaces ? "old" : text)), `seed ${seed}`);
  }
});

test("an answer applies to one file, or to all that are left", async () => {
  for (const [replaces, expected] of [[true, "old top/1 top/2 top/3"], [false, "top/0 old old top/3"]]) {
    const site = new Site();
    for (const number of [0, 1, 2]) site.files.set(`top/${number}`, { text: "old" });
    site.decisions = [{ replaces: !replaces }, { replaces, isForAll: true }];
    await site.run(jobOf(many(4)));
    assert.deepEqual(site.questions, ["top/0 and 2 other files exist.", "top/1 and 1 other file exist."]);
    assert.equal(contents(site, many(4)).join(" "), expected);
  }
});

test("failures are named together, and only they are repeated", async () => {
  const site = new Site();
  const files = many(4);
  const job = jobOf(files);
  site.onOrder = (order) => order.text === "top/1" && { is: "failed", message: ["Disk quota exceeded."] };
  Object.assign(files[2], { slice: () => files[2], arrayBuffer: async () => assert.fail("Unreadable") });
  await assert.rejects(site.run(job), { message: "2 of 4 could not be uploaded.\ntop/1: Disk quota exceeded.\ntop/2: Unreadable" });
  assert.deepEqual([...site.files.keys()], ["top/0", "top/3"]);
  site.onOrder = () => {};
  Object.assign(files[2], file("top/2"));
  await site.run(job);
  assert.deepEqual([site.files.size, site.questions], [4, []]);
});

test("a job ends if it is cancelled, if the desktop has gone, or if each connection breaks", async () => {
  for (const [reason, disturb] of [
    [/aborted/, (site) => site.cancelling.abort()],
    [/lost/, (site) => site.queue.attach("ended")],
    [/lost/, (site) => site.interrupt()],
  ]) {
    const site = new Site();
    site.onOrder = (order) => order.do === "data" && disturb(site);
    await assert.rejects(site.run(jobOf([file("large", "x".repeat(1_000_000)), file("next")])), reason);
    assert.equal(site.files.size, 0);
  }
});

test("a tree beyond the limits is refused, and so is a loop", async () => {
  const folder = (children) => ({
    name: "top",
    isDirectory: true,
    createReader() {
      const unread = children();
      return { readEntries: (give) => give(unread.splice(0, 100)) };
    },
  });
  const drop = (entry) => fromDrop([{ webkitGetAsEntry: () => entry, getAsFile() {} }]).read(new AbortController().signal);
  const dropped = (files) => drop(folder(() => files.map((local) => ({ name: local.name, file: (give) => give(local) }))));
  for (const read of [dropped, (files) => fromChooser(files).read()]) {
    assert.equal((await read(many(10_000))).length, 10_000);
    await assert.rejects(read(many(10_001)), /at most 10,000/);
  }
  const loop = folder(() => [loop, loop]);
  await assert.rejects(drop(loop), /at most 64 deep/);
});

test("a job waits while the desktop is locked", async () => {
  const site = new Site();
  site.queue.setLocked(true);
  const waits = new Promise((resolve) => {
    site.view.showWaiting = (text) => text.includes("Unlock") && resolve();
  });
  const result = site.run(jobOf(many(2)));
  await waits;
  assert.equal(site.nRoundTrips, 0);
  site.queue.setLocked(false);
  assert.deepEqual(await result, { text: "Uploaded 2 files to /d." });
});
