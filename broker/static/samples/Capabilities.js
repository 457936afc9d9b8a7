// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").Capabilities[]} */
export const samples = [
  {"sound":true,"upload":true,"download":false,"folders":true,"paste":true,"copy":false},
];
