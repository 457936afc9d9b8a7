// Plays the sound of the desktop, which arrives in packets of 20 ms.

import { CONTROL, OPUS, toJson } from "./frames.js";

const RATE = 48_000;
const OPUS_FORMAT = { codec: "opus", sampleRate: RATE, numberOfChannels: 2 };
// In seconds: how long the first packet of a sound waits, so that later ones may be late.
const LEAD = 0.08;
// Packets that would wait longer are dropped, so that the delay does not grow.
const MAX_LEAD = 0.18;

/** Decides when each packet plays. All times are in seconds. */
export class Schedule {
  #end = 0;

  /** Returns null for a packet that is to be dropped. @param {number} now @param {number} duration */
  place(now, duration) {
    if (this.#end - now > MAX_LEAD) return null;
    // At a whole sample, since fractions click.
    const start = this.#end > now ? this.#end : Math.ceil((now + LEAD) * RATE) / RATE;
    this.#end = start + duration;
    return start;
  }
}

/** Converts 16 bits at half the rate. @param {import("./frames.js").Bytes} packet */
export function fromPcm(packet) {
  const samples = new DataView(packet.buffer);
  const last = (packet.length >> 1) - 1;
  const sample = (/** @type {number} */ at) => samples.getInt16(2 * Math.min(at, last), true);
  return Float32Array.from({ length: 2 * (last + 1) }, (_, at) => (sample(at >> 1) + sample((at + 1) >> 1)) / 65536);
}

export class Sound {
  #send;
  #isWanted = false;
  #schedule = new Schedule();
  /** @type {AudioContext | null} */
  #context = null;
  /** Null if this browser can't decode Opus. @type {AudioDecoder | null} */
  #decoder = null;
  #hasOpus = Promise.resolve(false);

  /** @param {import("./frames.js").Send} send */
  constructor(send) {
    this.#send = send;
    if ("AudioDecoder" in globalThis) {
      this.#hasOpus = AudioDecoder.isConfigSupported(OPUS_FORMAT).then((it) => Boolean(it.supported), () => false);
    }
    // Browsers play nothing before the user has touched the page.
    for (const type of ["pointerup", "keydown"]) addEventListener(type, () => this.#resume(), { capture: true });
  }

  /** Starts or stops the sound of the present connection. @param {boolean} isWanted */
  want(isWanted) {
    this.#isWanted = isWanted;
    if (isWanted && !this.#context) {
      // Otherwise, the silent switch of an iPhone mutes the desktop.
      const { audioSession } = /** @type {{ audioSession?: { type: string } }} */ (navigator);
      if (audioSession) audioSession.type = "playback";
      this.#context = new AudioContext({ sampleRate: RATE });
      this.#context.onstatechange = () => this.#order();
    }
    this.#resume();
    this.#order();
  }

  /** @param {number} channel @param {import("./frames.js").Bytes} packet */
  receive(channel, packet) {
    if (!this.#isWanted) return;
    if (channel !== OPUS) {
      const samples = fromPcm(packet);
      return this.#play(1, samples.length, (target) => target.set(samples));
    }
    // An error closes a decoder.
    if (this.#decoder?.state !== "configured") {
      this.#decoder = new AudioDecoder({ output: (decoded) => this.#playDecoded(decoded), error: reportError });
      this.#decoder.configure(OPUS_FORMAT);
    }
    this.#decoder.decode(new EncodedAudioChunk({ type: "key", timestamp: Math.round(performance.now() * 1000), data: packet }));
  }

  #resume() {
    if (this.#isWanted && this.#context?.state !== "running") this.#context?.resume();
  }

  async #order() {
    const best = (await this.#hasOpus) ? "opus" : "pcm";
    const canPlay = this.#isWanted && this.#context?.state === "running";
    this.#send(CONTROL, toJson({ do: "listen", codec: canPlay ? best : null }));
  }

  /** @param {AudioData} decoded */
  #playDecoded(decoded) {
    const fill = (/** @type {Float32Array} */ target, /** @type {number} */ planeIndex) => decoded.copyTo(target, { planeIndex, format: "f32-planar" });
    this.#play(decoded.numberOfChannels, decoded.numberOfFrames, fill);
    decoded.close();
  }

  /** @param {number} nChannels @param {number} length @param {(target: Float32Array, channel: number) => void} fill */
  #play(nChannels, length, fill) {
    const context = this.#context;
    const start = context && length ? this.#schedule.place(context.currentTime, length / RATE) : null;
    if (!context || start === null) return;
    const buffer = context.createBuffer(nChannels, length, RATE);
    for (let channel = 0; channel < nChannels; channel++) fill(buffer.getChannelData(channel), channel);
    const source = new AudioBufferSourceNode(context, { buffer });
    source.connect(context.destination);
    source.start(start);
  }
}
