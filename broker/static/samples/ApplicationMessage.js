// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").ApplicationMessage[]} */
export const samples = [
  {"is":"windows","windows":[{"id":7,"title":"notes.txt","is_active":true}]},
  {"is":"menu","n_entries":1},
  {"is":"entry","name":"Editor","comment":"Edits text","aliases":["mousepad"],"keywords":"notepad","icon":null},
  {"is":"failed","message":["Editor can't be started."]},
];
