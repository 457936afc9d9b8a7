// Loads the modules of the desktop page.
//
// While a farm is updated, the page and its scripts can come from brokers of different versions. A reload usually gets a set that
// fits. But a browser can have connections to both brokers, which each reload uses again. So the last one waits until they are closed.

const QUICK_RELOADS = 5;
// Longer than the default of idle-timeout.
const PAUSE_SECONDS = 80;
// Unlike the browser's storage, the history is never blocked.
const nReloads = Number(history.state ?? 0);

function reload() {
  history.replaceState(nReloads + 1, "");
  location.reload();
}

try {
  const { scripts } = document.body.dataset;
  if (!scripts) throw new Error("the page is of an older version");
  await import(`./${scripts}/desktop/main.js`);
  history.replaceState(0, "");
} catch (error) {
  const text = document.getElementById("text");
  if (nReloads < QUICK_RELOADS) {
    reload();
  } else if (nReloads === QUICK_RELOADS) {
    text?.replaceChildren(`This page did not load, perhaps because of an update (${error}). It tries again in ${PAUSE_SECONDS} seconds.`);
    setTimeout(reload, PAUSE_SECONDS * 1000);
  } else {
    history.replaceState(0, "");
    document.getElementById("busy")?.remove();
    text?.replaceChildren(`This page still can't be loaded (${error}). Reload it, or try a newer browser.`);
  }
}
