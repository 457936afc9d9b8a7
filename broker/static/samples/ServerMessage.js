// Written by: UPDATE_EXPECT=1 cargo xtask test samples_for_the_page

/** @type {import("../messages.js").ServerMessage[]} */
export const samples = [
  {"is":"heartbeat"},
  {"is":"progress","text":"Text"},
  {"is":"ticket","authid":"AUTHID"},
  {"is":"ticket","authid":"AUTHID","text":"Text"},
  {"is":"refused","text":"Text"},
  {"is":"warning","text":"Text"},
  {"is":"address","address":"192.0.2.1"},
  {"is":"shown","server":"s1","session":"ann-50-1_stDMATE_dp24","has_frames":true},
  {"is":"prompt","kind":"wait","text":"Text","server":null},
  {"is":"prompt","kind":"info","text":"Text","server":null},
  {"is":"prompt","kind":"error","text":"Text","server":null},
  {"is":"prompt","kind":"visible","text":"Text","server":null},
  {"is":"prompt","kind":"hidden","text":"Text","server":null},
  {"is":"prompt","kind":"password","text":"Text","server":"s1"},
  {"is":"prompt","kind":"new-password","text":"Text","server":null},
  {"is":"end","text":"Text","may_pass":false,"next":"retry","needs_login":false,"stuck":{"server":"s1","session":"ann-50-1_stDMATE_dp24"},"others":[{"name":"Writer","session":"ann-50-1_stDMATE_dp24","profile":"writer"},{"name":"Writer","session":"ann-50-1_stDMATE_dp24","profile":null}]},
  {"is":"end","text":"Text","may_pass":false,"next":"login","needs_login":true,"has_logged_out":true,"stuck":null},
  {"is":"end","text":"Text","may_pass":false,"next":"open","needs_login":false,"stuck":null},
  {"is":"end","text":"Text","may_pass":false,"next":"start","needs_login":false,"stuck":null},
];
