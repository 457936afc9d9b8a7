// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").FileCommand[]} */
export const samples = [
  {"do":"list","folder":null,"filter":""},
  {"do":"create","folder":"/home/ann","subfolders":["thesis"],"name":"notes","replaces":false,"sent":{"size":4,"crc32":1}},
  {"do":"mkdir","folder":"/home/ann","subfolders":["thesis"]},
  {"do":"finish","size":4,"crc32":1},
  {"do":"open","path":"/home/ann"},
  {"do":"archive","path":"/home/ann"},
  {"do":"read","length":4},
  {"do":"close"},
];
