// The types of the JSON messages that the pages exchange with the broker and with x2gobroker-screen. Rust's tests write
// an example of each into samples/, and tsc checks these against the types. Browsers load neither.
//
// Some fields are only for pages of the previous release; see the modules previous_release.

/** @typedef {{ id: string, values: { [name: string]: Text } }} Sentence */
/** Sentences to translate, and words to show as they are. @typedef {(string | Sentence)[]} Text */
/** @typedef {{ server: string, session: string }} Place */
/** Without a profile, it needs another client. @typedef {{ name: string, session: string, profile: string | null }} OtherSession */
/** What the user can do after an end. @typedef {"retry" | "login" | "open" | "start"} NextAction */
/** @typedef {"wait" | "info" | "error" | "visible" | "hidden" | "password" | "new-password"} PromptKind */
/** @typedef {{ is: "prompt", kind: PromptKind, text: string, server: string | null }} Prompt */

/**
 * From the broker, see broker/src/web/common/socket.rs.
 * @typedef {Prompt
 *   | { is: "heartbeat" }
 *   | { is: "progress", text: string }
 *   | { is: "ticket", authid: string, text?: string }
 *   | { is: "refused", text: string }
 *   | { is: "warning", text: string }
 *   | { is: "address", address: string }
 *   | { is: "shown", server: string, session: string, has_frames?: boolean }
 *   | { is: "end", text: string, may_pass: boolean, needs_login: boolean, next: NextAction, stuck?: Place | null,
 *       others?: OtherSession[], has_logged_out?: boolean }} ServerMessage
 */

/**
 * The channel CONTROL, see agent/screen/src/relay.rs.
 * @typedef {{ sound: boolean, upload: boolean, download: boolean, folders?: boolean, paste?: boolean, copy?: boolean }} Capabilities
 * @typedef {{ do: "listen", codec: "opus" | "pcm" | null } | { do: "layout", name: string }
 *   | { do: "activate", window: number } | { do: "launch", entry: number }} ControlCommand
 */

/**
 * The channel APPLICATIONS, see agent/screen/src/applications.rs.
 * @typedef {{ id: number, title: string, is_active: boolean }} ListedWindow
 * @typedef {{ is: "entry", name: string, comment: string, aliases?: string[], keywords?: string, icon: string | null }} MenuEntry
 * @typedef {MenuEntry
 *   | { is: "windows", windows: ListedWindow[] }
 *   | { is: "menu", n_entries: number }
 *   | { is: "failed", message: Text }} ApplicationMessage
 */

/**
 * The channel FILE_ORDER, see agent/screen/src/files.rs.
 * @typedef {{ size: number, crc32: number }} Fingerprint
 * @typedef {{ do: "list", folder: string | null, filter: string }
 *   | { do: "create", folder: string | null, subfolders: string[], name: string, replaces: boolean, sent: Fingerprint | null }
 *   | { do: "mkdir", folder: string | null, subfolders: string[] }
 *   | { do: "finish", size: number, crc32: number }
 *   | { do: "open" | "archive", path: string }
 *   | { do: "read", length: number }
 *   | { do: "close" }} FileCommand
 * @typedef {{ is: "listed", folder: string, entries: { name: string, size: number | null }[], n_omitted: number }} Listing
 * @typedef {Listing
 *   | { is: "created", folder: string }
 *   | { is: "exists" }
 *   | { is: "stored", folder: string }
 *   | { is: "opened", size: number }
 *   | { is: "done" }
 *   | { is: "closed", crc32: number, warning?: string | null, message?: Text | null }
 *   | { is: "failed", message: Text }} FileReply
 */

export {};
