// Shows the screen with noVNC, and decides its size, its quality and its zoom.

import { ECHO, VNC } from "./frames.js";
import { LEVELS, Quality } from "./quality.js";

// A narrower window shows a larger desktop scaled down, instead of squeezing its programs.
const MIN_WIDTH = 720;
const GREETING_BYTES = 12;
const MAX_ZOOM = 5;
const DOUBLE_TAP_DISTANCE = 12;
// Longer than the pauses while a user drags the edge of a window.
const RESIZE_PAUSE = 150;
// Asks for changes in an empty rectangle (RFC 6143, 7.5.3).
const SIGN_OF_LIFE = Uint8Array.of(3, 1, 0, 0, 0, 0, 0, 0, 0, 0);
/** The levels that a user can choose instead of the automatic one. @type {Record<string, number | undefined>} */
const FIXED_LEVELS = { best: 9, low: 1 };

/** @typedef {import("./frames.js").Bytes} Bytes */
/** @typedef {{ width: number, height: number }} Size */
/** @typedef {EventTarget & { qualityLevel: number, compressionLevel: number }} Viewer */
/** @typedef {new (target: HTMLElement, channel: object) => Viewer} ViewerClass */
/**
 * The parts of a WebSocket that noVNC uses.
 * @typedef {{ readyState: number, onclose(event: object): void, onmessage(event: { data: ArrayBuffer }): void }} Channel
 */
/** @typedef {CustomEvent<{ type: string, clientX: number, clientY: number, magnitudeX: number, magnitudeY: number }>} Gesture */
/**
 * @typedef {object} Page
 * @property {HTMLElement} screen The visible area.
 * @property {HTMLElement} view Holds the picture, and grows with the zoom.
 * @property {() => { quality: string, pixels: string }} settings
 * @property {import("./frames.js").Send} send
 * @property {() => void} onReady Keys and other messages may be sent from now on.
 * @property {() => void} onFailure
 * @property {(text: string) => void} onCopy
 */

/**
 * Returns the size of the desktop for an area, and whether each of its pixels covers whole pixels of the device.
 * @param {Size} area
 * @param {number} ratio the pixels of the device for one of the page
 * @param {boolean} usesDevicePixels
 */
export function desktopFor(area, ratio, usesDevicePixels) {
  const scale = Math.max(usesDevicePixels ? ratio : 1, MIN_WIDTH / area.width);
  const covered = ratio / scale;
  const isWhole = covered > 0.99 && Math.abs(covered - Math.round(covered)) < 0.01;
  return { width: Math.round(area.width * scale), height: Math.round(area.height * scale), isWhole };
}

/** Returns SetDesktopSize, with one monitor. @param {Size} size */
function resizeMessage({ width, height }) {
  const sides = [width >> 8, width, height >> 8, height];
  return Uint8Array.of(251, 0, ...sides, 1, 0, ...Array(8).fill(0), ...sides, 0, 0, 0, 0);
}

export class Picture {
  isReady = false;
  #page;
  /** Null while noVNC loads. @type {ViewerClass | null} */
  #Viewer = null;
  /** What a connection has received before that: only the server's greeting, which waits for an answer. @type {Bytes[] | null} */
  #greeting = null;
  /** @type {Viewer | null} */
  #viewer = null;
  /** @type {Channel | null} */
  #channel = null;
  #quality = new Quality();
  /** The size that was last asked for. */
  #size = "";
  #zoom = 1;

  /** @param {Page} page */
  constructor(page) {
    this.#page = page;
    let timer = 0;
    new ResizeObserver(() => {
      clearTimeout(timer);
      timer = setTimeout(() => this.applySettings(), RESIZE_PAUSE);
    }).observe(page.screen);
    this.#readGestures();
  }

  /** Returns the size for a new connection. */
  takeSize() {
    const { screen, settings } = this.#page;
    const size = desktopFor(screen.getBoundingClientRect(), devicePixelRatio, settings().pixels === "device");
    screen.classList.toggle("whole", size.isWhole);
    this.#size = `${size.width}x${size.height}`;
    return size;
  }

  /** @param {ViewerClass} Viewer */
  provide(Viewer) {
    this.#Viewer = Viewer;
    const greeting = this.#greeting;
    if (!greeting) return;
    this.attach();
    for (const bytes of greeting) this.receive(bytes);
  }

  attach() {
    const Viewer = this.#Viewer;
    this.#greeting = Viewer ? null : [];
    if (!Viewer) return;
    this.#quality = new Quality();
    this.#channel = this.#newChannel();
    const viewer = new Viewer(this.#page.view, this.#channel);
    this.#viewer = Object.assign(viewer, { scaleViewport: true, showDotCursor: true, focusOnClick: false });
    viewer.addEventListener("clipboard", (event) => this.#page.onCopy(/** @type {CustomEvent} */ (event).detail.text));
    viewer.addEventListener("connect", () => {
      this.isReady = true;
      this.applySettings();
      this.#page.onReady();
    });
    this.#applyQuality();
    this.#sendEcho();
  }

  detach() {
    const channel = this.#channel;
    this.#channel = this.#viewer = this.#greeting = null;
    this.isReady = false;
    if (!channel) return;
    channel.readyState = WebSocket.CLOSED;
    channel.onclose({});
    this.#page.view.replaceChildren();
  }

  applySettings() {
    if (!this.isReady) return;
    const before = this.#size;
    const size = this.takeSize();
    if (this.#size !== before) this.#page.send(VNC, resizeMessage(size));
    this.#applyQuality();
  }

  /** @param {Bytes} bytes */
  receive(bytes) {
    if (this.#greeting && this.#greeting.push(bytes) > GREETING_BYTES) return this.#page.onFailure();
    if (this.#quality.received(bytes.length, performance.now())) this.#sendEcho();
    this.#channel?.onmessage({ data: bytes.buffer });
  }

  /** @param {Bytes} echo */
  echoed(echo) {
    this.#quality.echoed(new DataView(echo.buffer).getFloat64(0), performance.now());
    this.#applyQuality();
  }

  sendSignOfLife() {
    if (!this.isReady) return;
    this.#page.send(VNC, SIGN_OF_LIFE);
    this.#sendEcho();
  }

  /** @returns {Channel} */
  #newChannel() {
    const channel = {
      binaryType: "arraybuffer",
      protocol: "",
      readyState: WebSocket.OPEN,
      send: (/** @type {Bytes} */ bytes) => this.#page.send(VNC, bytes),
      close: () => {
        if (this.#channel === channel) this.#page.onFailure();
      },
      onopen: null,
      onerror: null,
      onclose: () => {},
      onmessage: () => {},
    };
    return channel;
  }

  #sendEcho() {
    const echo = new DataView(new ArrayBuffer(8));
    echo.setFloat64(0, performance.now());
    this.#page.send(ECHO, new Uint8Array(echo.buffer));
  }

  #applyQuality() {
    const level = FIXED_LEVELS[this.#page.settings().quality] ?? this.#quality.level;
    // On a slow line, the server's time for compressing pays off.
    if (this.#viewer) Object.assign(this.#viewer, { qualityLevel: level, compressionLevel: level < LEVELS[0] ? 6 : 2 });
  }

  /** Two fingers zoom, and move an enlarged picture. At its edge, noVNC makes them scroll in the desktop. */
  #readGestures() {
    const { screen } = this.#page;
    let start = { zoom: 1, distance: 1, left: 0, top: 0 };
    let lastTap = { clientX: 0, clientY: 0 };
    /** @param {Gesture} event */
    const read = ({ detail, type }) => {
      const distance = Math.hypot(detail.magnitudeX, detail.magnitudeY);
      if (type === "gesturestart") start = { zoom: this.#zoom, distance: 0, left: screen.scrollLeft, top: screen.scrollTop };
      if (detail.type === "pinch" && type === "gesturemove") {
        // noVNC recognises a pinch late. Counted from here, the zoom does not jump.
        start.distance ||= distance;
        this.#zoomAt((start.zoom * distance) / start.distance, detail);
      }
      if (detail.type === "onetap") {
        // noVNC would move a tap to the last one from much further away, such as the next line of a menu.
        const isNear = Math.hypot(detail.clientX - lastTap.clientX, detail.clientY - lastTap.clientY) < DOUBLE_TAP_DISTANCE;
        if (!isNear && this.#viewer) Object.assign(this.#viewer, { _gestureLastTapTime: null });
        lastTap = detail;
      }
      if (detail.type !== "twodrag" || type !== "gesturemove") return;
      screen.scrollTo(start.left - detail.magnitudeX, start.top - detail.magnitudeY);
      detail.magnitudeX -= start.left - screen.scrollLeft;
      detail.magnitudeY -= start.top - screen.scrollTop;
    };
    for (const type of ["gesturestart", "gesturemove"]) {
      screen.addEventListener(type, (event) => {
        const gesture = /** @type {Gesture} */ (event);
        // Safari has events of its own with these names.
        if (!gesture.detail?.type) return;
        if (gesture.detail.type === "pinch") event.stopPropagation();
        read(gesture);
      }, { capture: true });
    }
  }

  /** Keeps the point between the fingers in its place. @param {number} wanted @param {{ clientX: number, clientY: number }} point */
  #zoomAt(wanted, { clientX, clientY }) {
    const { screen, view } = this.#page;
    const zoom = Math.min(Math.max(wanted, 1), MAX_ZOOM);
    const box = screen.getBoundingClientRect();
    const [x, y, growth] = [clientX - box.x, clientY - box.y, zoom / this.#zoom];
    const [left, top] = [(screen.scrollLeft + x) * growth - x, (screen.scrollTop + y) * growth - y];
    this.#zoom = zoom;
    view.style.width = view.style.height = `${100 * zoom}%`;
    screen.scrollTo(left, top);
  }
}
