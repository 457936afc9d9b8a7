// What the tests of the page's modules share.

/** A clock that only a test moves. */
export class Clock {
  #time = 1_000_000;
  #timers = new Set();

  now = () => this.#time;

  after = (delay, run) => {
    const timer = { at: this.#time + delay, run };
    this.#timers.add(timer);
    return () => this.#timers.delete(timer);
  };

  advance(time) {
    const until = this.#time + time;
    for (;;) {
      const [next] = [...this.#timers].filter((timer) => timer.at <= until).sort((a, b) => a.at - b.at);
      if (!next) break;
      this.#timers.delete(next);
      this.#time = Math.max(this.#time, next.at);
      next.run();
    }
    this.#time = until;
  }

  /** Lets time pass without running timers, as in a frozen tab. */
  sleep(time) {
    this.#time += time;
  }
}

/** Returns a function that picks from a list, the same way for the same seed. */
export function picker(seed) {
  let state = seed;
  return (choices) => {
    state = (Math.imul(state, 1664525) + 1013904223) >>> 0;
    return choices[(state >>> 8) % choices.length];
  };
}
