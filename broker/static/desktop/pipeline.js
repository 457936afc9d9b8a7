// Sends requests ahead of their answers, as many as the line carries without a queue.

const MIN_WINDOW = 16 << 10;
const MAX_WINDOW = 1 << 20;
// In ms: how long pieces may wait in queues. Keys and pictures wait behind them.
const MAX_WAIT = 40;
// Below MAX_WAITING in agent/screen/src/files.rs.
const MAX_REQUESTS = 54;

/** Limits the bytes on their way. */
export class Window {
  nBytes = 2 * MIN_WINDOW;
  #bestTime = Infinity;

  get piece() {
    return this.nBytes >> 2;
  }

  /** @param {number} time from a request to its answer */
  adapt(time) {
    this.#bestTime = Math.min(this.#bestTime, time);
    const wanted = time - this.#bestTime > MAX_WAIT ? this.nBytes * 0.93 : this.nBytes * 1.04;
    this.nBytes = Math.round(Math.min(Math.max(wanted, MIN_WINDOW), MAX_WINDOW));
  }
}

export class Pipeline {
  window = new Window();
  #now;
  #signal;
  /** Each of these waits for an answer, and handles it. @type {(() => Promise<void>)[]} */
  #pending = [];
  #nBytes = 0;

  /** @param {() => number} now @param {AbortSignal} signal */
  constructor(now, signal) {
    this.#now = now;
    this.#signal = signal;
  }

  /**
   * Sends a request, and handles answers until there is room for the next one.
   * @template Answer
   * @param {number} nBytes of a file, in the request or in its answer
   * @param {() => Promise<Answer>} request
   * @param {(answer: Answer) => void | Promise<void>} handle
   */
  async send(nBytes, request, handle) {
    this.#signal.throwIfAborted();
    const { window } = this;
    this.#nBytes += nBytes;
    // A trickle of small files says nothing about the capacity of the line.
    const isSample = nBytes >= window.piece || (nBytes > 0 && 2 * this.#nBytes >= window.nBytes);
    const sentAt = this.#now();
    const answer = request().finally(() => isSample && window.adapt(this.#now() - sentAt));
    this.#pending.push(async () => {
      await handle(await abortable(answer, this.#signal));
      this.#nBytes -= nBytes;
    });
    while (this.#nBytes >= window.nBytes || this.#pending.length >= MAX_REQUESTS) await this.#pending.shift()?.();
  }

  async drain() {
    while (this.#pending.length) await this.#pending.shift()?.();
  }
}

/**
 * @template Value
 * @param {Promise<Value>} promise
 * @param {AbortSignal} signal
 * @returns {Promise<Value>}
 */
export function abortable(promise, signal) {
  return new Promise((resolve, reject) => {
    const abort = () => reject(signal.reason);
    if (signal.aborted) abort();
    signal.addEventListener("abort", abort);
    promise.then(resolve, reject).finally(() => signal.removeEventListener("abort", abort));
  });
}
