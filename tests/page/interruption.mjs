import assert from "node:assert/strict";
import test from "node:test";
import { Interruption } from "../../broker/static/desktop/interruption.js";

const [LETTER, ALT] = [0x61, 0xffe9];

/** Returns the first words of the warnings. */
function warningsAfter(act) {
  const warnings = [];
  const interruption = new Interruption((text) => warnings.push(text.split(" ", 2).join(" ")));
  act(interruption);
  interruption.ended();
  interruption.ended();
  return warnings;
}

test("a key during a reconnection is reported then and afterwards", () => {
  assert.deepEqual(warningsAfter((it) => it.pressed(LETTER, false)), ["What you", "The connection"]);
});

test("a key into a connection that was already dead is reported afterwards", () => {
  assert.deepEqual(warningsAfter((it) => it.pressed(LETTER, true)), ["The connection"]);
});

test("modifiers and earlier keys are not reported", () => {
  const act = (it) => [it.pressed(LETTER, true), it.heard(), it.pressed(ALT, false)];
  assert.deepEqual(warningsAfter(act), []);
});
