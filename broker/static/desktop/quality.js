// Chooses the quality of moving pictures, so that they don't queue up on the line. TigerVNC sends what rests again, sharp.
//
// An echo travels behind the pictures. What it takes beyond its best time is the time that it has waited for them.

/** noVNC's levels, the best one first. */
export const LEVELS = [6, 4, 2, 1, 0];

const ECHO_PAUSE = 100;
const ECHOES_OF_ROUND = 5;
// Waiting times in ms.
const SHORT_WAIT = 10;
const LONG_WAIT = 30;
// The good rounds before a better level is tried. Each failed try doubles them.
const MIN_PATIENCE = 4;
const MAX_PATIENCE = 64;
// A round with less traffic says nothing about a better level.
const BUSY_BYTES = 30_000;
// Routes change, so the best time rises by this share of each echo's wait.
const DRIFT = 0.002;

export class Quality {
  #step = 0;
  #bestTime = Infinity;
  #lastEcho = -Infinity;
  /** @type {number[]} */
  #waits = [];
  #nBytes = 0;
  #nGoodRounds = 0;
  #patience = MIN_PATIENCE;
  /** The rounds since a better level was tried. */
  #ageOfTry = Infinity;
  /** When the level last fell. Earlier echoes have waited for the pictures of the old level. */
  #fellAt = -Infinity;

  get level() {
    return LEVELS[this.#step];
  }

  /** Counts bytes of the picture. Returns whether an echo is due. @param {number} nBytes @param {number} now */
  received(nBytes, now) {
    this.#nBytes += nBytes;
    if (now - this.#lastEcho < ECHO_PAUSE) return false;
    this.#lastEcho = now;
    return true;
  }

  /** @param {number} sentAt @param {number} now */
  echoed(sentAt, now) {
    this.#bestTime = Math.min(this.#bestTime, now - sentAt);
    const wait = now - sentAt - this.#bestTime;
    this.#bestTime += wait * DRIFT;
    if (sentAt < this.#fellAt || this.#waits.push(wait) < ECHOES_OF_ROUND) return;
    const median = this.#waits.sort((a, b) => a - b)[ECHOES_OF_ROUND >> 1];
    if (this.#nBytes >= BUSY_BYTES) this.#judge(median, now);
    this.#waits = [];
    this.#nBytes = 0;
  }

  /** @param {number} wait @param {number} now */
  #judge(wait, now) {
    this.#ageOfTry++;
    this.#nGoodRounds = wait < SHORT_WAIT ? this.#nGoodRounds + 1 : 0;
    if (wait > LONG_WAIT) {
      if (this.#ageOfTry <= MIN_PATIENCE) this.#patience = Math.min(2 * this.#patience, MAX_PATIENCE);
      this.#ageOfTry = Infinity;
      this.#step = Math.min(this.#step + (wait > 4 * LONG_WAIT ? 2 : 1), LEVELS.length - 1);
      this.#fellAt = now;
    } else if (this.#nGoodRounds >= this.#patience && this.#step > 0) {
      // The last try has succeeded.
      if (this.#ageOfTry !== Infinity) this.#patience = MIN_PATIENCE;
      this.#step--;
      this.#nGoodRounds = this.#ageOfTry = 0;
    }
  }
}
