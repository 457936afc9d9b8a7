import assert from "node:assert/strict";
import test from "node:test";
import { Clock } from "./fakes.mjs";

const IDLE_TIMEOUT = 75_000;

test("a page of another version is reloaded once more when the connections have closed, and then given up", async (context) => {
  const clock = new Clock();
  let nReloads = 0;
  let shown = "";
  const element = { replaceChildren: (text) => (shown = text), remove: () => undefined };
  Object.assign(globalThis, {
    document: { body: { dataset: {} }, getElementById: () => element },
    history: { state: null, replaceState: (state) => (globalThis.history.state = state) },
    location: { reload: () => nReloads++ },
  });
  context.mock.method(globalThis, "setTimeout", (run, delay) => clock.after(delay, run));
  const load = () => import(`../../broker/static/desktop.js?${nReloads}`);

  for (let nLoads = 0; nLoads < 6; nLoads++) await load();
  assert.match(shown, /tries again in 80 seconds/);
  clock.advance(IDLE_TIMEOUT);
  assert.equal(nReloads, 5);
  clock.advance(5000);
  assert.equal(nReloads, 6);

  await load();
  clock.advance(10 * IDLE_TIMEOUT);
  assert.match(shown, /still can't be loaded/);
  assert.equal(nReloads, 6);
  assert.equal(globalThis.history.state, 0);
});
