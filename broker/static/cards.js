// Sorts the cards of the list by the alphabet of its language, and lets the user filter many cards. The list works without this.

const FEW_CARDS = 12;

const folders = [...document.querySelectorAll("section")];
const filter = document.querySelector("#filter-cards");
const collator = new Intl.Collator(knownLanguage(), { numeric: true });

/** A site can name a catalogue after a language that the browser refuses. */
function knownLanguage() {
  try {
    return Intl.getCanonicalLocales(document.documentElement.lang);
  } catch {
    return "en";
  }
}

/** @param {Element} parent @param {string} selector */
const textIn = (parent, selector) => parent.querySelector(selector)?.textContent ?? "";
/** @param {Element} card */
const needsClient = (card) => Number(card.classList.contains("unavailable"));
/** @param {string} text */
const plain = (text) => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase();

/** @param {string} search */
function showMatches(search) {
  const words = plain(search).split(" ");
  for (const folder of folders) {
    const cards = [...folder.querySelectorAll("li")];
    for (const card of cards) {
      const text = plain(`${textIn(folder, "h3")} ${card.textContent}`);
      card.hidden = !words.every((word) => text.includes(word));
    }
    folder.hidden = cards.every((card) => card.hidden);
  }
  document.querySelector("#no-cards")?.toggleAttribute("hidden", folders.some((folder) => !folder.hidden));
}

folders.sort((a, b) => collator.compare(textIn(a, "h3"), textIn(b, "h3")));
document.querySelector("#folders")?.append(...folders);
for (const folder of folders) {
  const cards = [...folder.querySelectorAll("li")];
  cards.sort((a, b) => needsClient(a) - needsClient(b) || collator.compare(textIn(a, "a, b"), textIn(b, "a, b")));
  folder.querySelector("ul")?.append(...cards);
}
if (filter instanceof HTMLInputElement && document.querySelectorAll("section li").length > FEW_CARDS) {
  filter.hidden = false;
  filter.oninput = () => showMatches(filter.value);
}
