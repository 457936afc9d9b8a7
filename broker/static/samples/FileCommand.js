// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").FileCommand[]} */
export const samples = [
  {"do":"list","folder":null,"filter":""},
  {"do":"create","folder":"/home/ann","name":"notes","replaces":false},
  {"do":"finish","size":4,"crc32":1},
  {"do":"open","path":"/home/ann"},
  {"do":"read","length":4},
  {"do":"close"},
];
