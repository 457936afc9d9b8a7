// Measures a desktop in a page, see slow_line.rs. Each function leaves its result in window.figure.

const canvas = document.querySelector("canvas");
const grey = (x, y) => canvas.getContext("2d").getImageData(x, y, 1, 1).data[1];
const pause = (time) => new Promise((done) => setTimeout(done, time));
// Lets the quality and the congestion control settle.
const WARM_UP = 5000;

window.measureEcho = async () => {
  await pause(WARM_UP);
  const times = [];
  while (times.length < 25) {
    await pause(300 * Math.random());
    const [before, begun] = [grey(1150, 550), performance.now()];
    for (const type of ["keydown", "keyup"]) document.activeElement.dispatchEvent(new KeyboardEvent(type, { key: "a", code: "KeyA" }));
    while (Math.abs(grey(1150, 550) - before) < 100) await pause(5);
    times.push(performance.now() - begun);
  }
  window.figure = times.sort((a, b) => a - b)[12];
};

window.measureFilm = async () => {
  await pause(WARM_UP);
  let [last, nPictures] = [grey(624, 344), 0];
  for (const end = performance.now() + 10_000; performance.now() < end; await pause(5)) {
    const now = grey(624, 344);
    if (Math.abs(now - last) > 2) nPictures++;
    last = now;
  }
  window.figure = nPictures / 10;
};

/** Returns the text of the terminal, as the green of its pixels. */
window.terminal = () => canvas.getContext("2d").getImageData(0, 0, 600, 100).data.filter((_, at) => at % 4 === 1);
