// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").FileReply[]} */
export const samples = [
  {"is":"listed","folder":"/home/ann","entries":[{"name":"Desktop","size":null},{"name":"notes","size":4}],"n_omitted":0},
  {"is":"created","folder":"/home/ann"},
  {"is":"exists"},
  {"is":"opened","size":4},
  {"is":"done"},
  {"is":"closed","crc32":1},
  {"is":"failed","text":"Text"},
];
