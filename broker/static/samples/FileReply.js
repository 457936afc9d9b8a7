// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").FileReply[]} */
export const samples = [
  {"is":"listed","folder":"/home/ann","entries":[{"name":"Desktop","size":null},{"name":"notes","size":4}],"n_omitted":0},
  {"is":"created","folder":"/home/ann"},
  {"is":"exists"},
  {"is":"stored","folder":"/home/ann"},
  {"is":"opened","size":4},
  {"is":"done"},
  {"is":"closed","crc32":1,"warning":"Text","message":[{"id":"{name}","values":{"name":["Text"]}}]},
  {"is":"failed","message":[{"id":"Text.","values":{}}]},
];
