import assert from "node:assert/strict";
import test from "node:test";
import { Connection } from "../../broker/static/desktop/connection.js";
import { FrameReader, frame } from "../../broker/static/desktop/frames.js";
import { Clock } from "./fakes.mjs";

const SHOWN = { is: "shown", server: "s1", session: "ann-50" };

function open() {
  const page = { clock: new Clock(), sockets: [], frames: [], onState() {}, onPrompt() {}, onHeartbeat() {} };
  page.onFrame = (channel, content) => page.frames.push([channel, ...content]);
  page.openSocket = (query) => {
    page.socket = { query, sent: [], send: (bytes) => page.socket.sent.push([...bytes]), close() {} };
    page.sockets.push(page.socket);
    return page.socket;
  };
  page.tell = (...all) => {
    for (const news of all) page.socket.onmessage({ data: JSON.stringify(news) });
  };
  page.connection = new Connection(new URLSearchParams("profile=office"), page);
  page.connection.open();
  return page;
}

test("a lost desktop is reconnected as the same tab, without a claim to it", () => {
  const page = open();
  page.tell(SHOWN);
  page.socket.onclose();
  assert.equal(page.connection.state.is, "pausing");
  page.clock.advance(250);
  const [first, second] = page.sockets.map(({ query }) => Object.fromEntries(query));
  assert.deepEqual(first, { profile: "office", tab: first.tab, reconnects: "" });
  assert.deepEqual(second, { ...first, session: "ann-50", reconnects: "yes" });
});

test("after two minutes of silence, the page waits for the user", () => {
  const page = open();
  page.tell(SHOWN);
  page.clock.advance(110_000);
  assert.notEqual(page.connection.state.is, "ended");
  page.clock.advance(40_000);
  assert.equal(page.connection.state.next, "retry");
  page.connection.reopen();
  assert.equal(`${page.socket.query}`.replace(/tab=\d+/, "tab"), "profile=office&tab&reconnects=");
});

test("old messages do not make a tab that wakes up reconnect", () => {
  const page = open();
  page.tell(SHOWN);
  page.clock.sleep(135_000);
  page.tell({ is: "heartbeat" });
  page.clock.advance(60_000);
  assert.equal(page.connection.state.next, "open");
  assert.equal(page.sockets.length, 1);
});

test("an opening that loses its broker is repeated for two minutes, with the user's claim", () => {
  for (const before of [[], [{ is: "address", address: "192.0.2.1" }]]) {
    const page = open();
    page.tell(...before);
    page.socket.onclose();
    page.clock.advance(250);
    assert.deepEqual(page.sockets.map(({ query }) => query.get("reconnects")), ["", ""]);
    page.clock.advance(150_000);
    assert.equal(page.connection.state.next, "retry");
  }
});

test("an opening that a broker has refused is not repeated", () => {
  const page = open();
  page.tell({ is: "end", text: "Why.", may_pass: true, next: "retry" });
  assert.equal(page.connection.state.next, "retry");
});

test("nothing is repeated for which sshd asks questions", () => {
  for (const after of [[], [SHOWN]]) {
    const page = open();
    page.tell({ is: "prompt" }, ...after);
    page.socket.onclose();
    assert.equal(page.connection.state.next, "retry");
  }
});

test("each end has its button", () => {
  for (const [before, end, next] of [
    [[SHOWN], { next: "start" }, "start"],
    [[SHOWN], { next: "retry" }, "retry"],
    [[], { next: "login" }, "login"],
  ]) {
    const page = open();
    page.tell(...before, { is: "end", text: "Why.", may_pass: false, ...end });
    assert.deepEqual([page.connection.state.text, page.connection.state.next], ["Why.", next]);
  }
});

test("a new address is named as the reason for a new login", () => {
  const page = open();
  page.tell({ is: "address", address: "192.0.2.1" }, SHOWN);
  page.socket.onclose();
  page.clock.advance(250);
  page.tell({ is: "address", address: "192.0.2.2" }, { is: "end", text: "", next: "login" });
  assert.match(page.connection.state.text, /from 192.0.2.1 to 192.0.2.2/);
});

test("frames are found wherever the stream is cut", () => {
  const frames = [[1, 7, 8], [2], [0, 9]];
  const stream = Uint8Array.from(frames.flatMap(([channel, ...content]) => [...frame(channel, Uint8Array.from(content))]));
  for (let cut = 0; cut <= stream.length; cut++) {
    const reader = new FrameReader();
    const found = [...reader.read(stream.subarray(0, cut)), ...reader.read(stream.subarray(cut))];
    assert.deepEqual(found.map(([channel, content]) => [channel, ...content]), frames);
  }
});

test("a frame without a bound ends the connection", () => {
  const page = open();
  page.tell(SHOWN);
  page.socket.onmessage({ data: Uint8Array.of(0, 255, 255, 255, 255).buffer });
  assert.match(page.connection.state.text, /too long/);
});
