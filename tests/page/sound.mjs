import assert from "node:assert/strict";
import test from "node:test";
import { fromPcm, Schedule } from "../../broker/static/desktop/sound.js";

test("packets that arrive unevenly play without gaps", () => {
  const schedule = new Schedule();
  const starts = [0, 0.07, 0.07, 0.07, 0.08].map((now) => schedule.place(now, 0.02));
  assert.deepEqual(starts.map((start) => Math.round(1000 * start)), [80, 100, 120, 140, 160]);
});

test("the delay grows neither with a fast clock of the server nor with stalls", () => {
  const schedule = new Schedule();
  let nDropped = 0;
  for (let n = 0; n < 30_000; n++) {
    const sent = 0.02 * n * 0.999;
    // The line stalls for the first second of each minute.
    const now = sent % 60 < 1 ? Math.ceil(sent) : sent;
    const start = schedule.place(now, 0.02);
    if (start === null) nDropped++;
    else assert(start - now <= 0.18, `packet ${n}`);
  }
  assert(nDropped < 600);
});

test("PCM gets twice its rate", () => {
  assert.deepEqual([...fromPcm(new Uint8Array(Int16Array.of(0, -16384).buffer))], [0, -0.25, -0.5, -0.5]);
});
