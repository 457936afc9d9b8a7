// Loads the modules of the desktop page.
//
// While a farm is updated, the page and its scripts can come from brokers of different versions. A reload gets a set that fits.

const MAX_RELOADS = 5;
// Unlike the browser's storage, the history is never blocked.
const nReloads = Number(history.state ?? 0);
try {
  const { scripts } = document.body.dataset;
  if (!scripts) throw new Error("the page is of an older version");
  await import(`./${scripts}/desktop/main.js`);
  history.replaceState(0, "");
} catch (error) {
  if (nReloads < MAX_RELOADS) {
    history.replaceState(nReloads + 1, "");
    location.reload();
  } else {
    history.replaceState(0, "");
    document.getElementById("busy")?.remove();
    document.getElementById("text")?.replaceChildren(`This page can't be loaded (${error}). Reload it, or try a newer browser.`);
  }
}
