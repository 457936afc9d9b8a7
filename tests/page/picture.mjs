import assert from "node:assert/strict";
import test from "node:test";
import { desktopFor, Picture } from "../../broker/static/desktop/picture.js";
import { Quality } from "../../broker/static/desktop/quality.js";

/** Returns the level after each echo of a busy minute. `waitAt` gives the time in the queue for a level. */
function levels(quality, begin, waitAt, bytesOfEcho = 25_000) {
  quality.echoed(begin - 80, begin);
  return Array.from({ length: 600 }, (_, n) => {
    const now = begin + 100 * n;
    quality.received(bytesOfEcho, now);
    quality.echoed(now - 80 - waitAt(quality.level, n), now);
    return quality.level;
  });
}

test("the quality falls on a slow line, seldom tries more, and returns on a fast one", () => {
  const quality = new Quality();
  const slow = levels(quality, 0, (level) => (level > 2 ? 200 : 5));
  assert(slow.indexOf(2) < 10);
  assert(slow.filter((level) => level > 2).length < 50);
  assert.equal(levels(quality, 60_000, () => 0).at(-1), 6);
});

test("single late echoes and an idle desktop change nothing", () => {
  assert.equal(Math.min(...levels(new Quality(), 0, (_, n) => (n % 4 ? 0 : 300))), 6);
  assert.equal(Math.min(...levels(new Quality(), 0, () => 300, 100)), 6);
});

test("noVNC gets the greeting of the latest connection, also if it loads after that", () => {
  globalThis.WebSocket ??= {};
  globalThis.ResizeObserver = class {
    observe() {}
  };
  const received = [];
  class Viewer extends EventTarget {
    constructor(_view, channel) {
      super();
      channel.onmessage = ({ data }) => received.push(...new Uint8Array(data));
    }
  }
  const picture = new Picture({ screen: new EventTarget(), settings: () => ({}), send() {} });
  for (const greeting of [1, 2]) {
    picture.detach();
    picture.attach();
    picture.receive(Uint8Array.of(greeting));
  }
  picture.provide(Viewer);
  picture.receive(Uint8Array.of(3));
  assert.deepEqual(received, [2, 3]);
});

test("the desktop fits the window and the pixels of the device", () => {
  for (const [width, height, ratio, usesDevicePixels, expected] of [
    [1280, 700, 1, false, "1280x700 true"],
    [1280, 700, 2, false, "1280x700 true"],
    [1280, 700, 2, true, "2560x1400 true"],
    [1280, 700, 1.5, false, "1280x700 false"],
    [1280, 700, 1.5, true, "1920x1050 true"],
    [390, 715, 3, false, "720x1320 false"],
    [760, 296, 3, false, "760x296 true"],
  ]) {
    const size = desktopFor({ width, height }, ratio, usesDevicePixels);
    assert.equal(`${size.width}x${size.height} ${size.isWhole}`, expected);
  }
});
