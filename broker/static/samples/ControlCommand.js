// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").ControlCommand[]} */
export const samples = [
  {"do":"listen","codec":"opus"},
  {"do":"listen","codec":"pcm"},
  {"do":"listen","codec":null},
  {"do":"layout","name":"de"},
  {"do":"activate","window":7},
  {"do":"launch","entry":0},
];
