//! Forwards the browser's side of VNC (RFC 6143) message by message, to act on keys and the clipboard.

use std::collections::BTreeSet;
use std::io::{self, Read, Write};

use proto::screen::Size;

use crate::screen_lock::ScreenLock;

/// What the browser does.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Action {
    /// The key with this keysym is pressed. The VNC server does not know it yet.
    Key(u32),
    /// A key is pressed with Ctrl and Alt. The VNC server does not get it, since x2goagent would take it for an order to
    /// suspend the session, or to change its window.
    Shortcut {
        modifiers: Vec<u32>,
        key: u32,
    },
    /// Text for the clipboard, in UTF-8. The VNC server does not get it.
    Paste(Vec<u8>),
    /// A message of the extended clipboard, with which noVNC fetches a copy. The VNC server does not know it yet.
    Fetch,
    Other,
}

/// The modifiers that are down.
#[derive(Default)]
struct Modifiers(BTreeSet<u32>);

#[derive(Clone, Copy)]
struct KeyEvent {
    keysym: u32,
    is_down: bool,
}

impl Modifiers {
    fn action_of(&mut self, KeyEvent { keysym, is_down }: KeyEvent) -> Action {
        let has = |keys: [u32; 2]| keys.iter().any(|key| self.0.contains(key));
        if !is_down {
            self.0.remove(&keysym);
            return Action::Other;
        }
        if MODIFIERS.contains(&keysym) {
            self.0.insert(keysym);
        } else if has(CONTROL) && has(ALT) {
            let modifiers = self.0.iter().copied().collect();
            return Action::Shortcut {
                modifiers,
                key: keysym,
            };
        }
        Action::Key(keysym)
    }
}

/// Copies until `from` ends, and reports each message. Asks for `new_size` once the browser has named its encodings.
/// Drops the messages about the clipboard while the desktop is locked.
pub(super) fn forward(
    mut from: impl Read,
    mut to: impl Write,
    mut new_size: Option<Size>,
    lock: &ScreenLock,
    mut report: impl FnMut(Action),
) -> io::Result<()> {
    let mut buffer = [0; 4096];
    let mut held = Modifiers::default();
    // The version, the security type, and ClientInit.
    for length in [12, 1, 1] {
        let step = buffer.get_mut(..length).unwrap_or_default();
        from.read_exact(step)?;
        to.write_all(step)?;
    }
    loop {
        let mut head = vec![0];
        from.read_exact(&mut head)?;
        let Some(length) = head.first().copied().and_then(head_length) else {
            to.write_all(&head)?;
            break;
        };
        head.resize(length, 0);
        from.read_exact(head.get_mut(1..).unwrap_or_default())?;
        let mut body = from.by_ref().take(body_length(&head));
        if head.first() == Some(&CUT_TEXT) && lock.is_locked() {
            report(Action::Other);
            // Without the capabilities from the handshake, the VNC server would send each copy unasked.
            body.by_ref().take(1).read_to_end(&mut head)?;
            if matches!(*head, [_, _, _, _, 0x80..=0xff, _, _, _, flags] if flags & CAPABILITIES != 0)
            {
                to.write_all(&head)?;
                io::copy(&mut body, &mut to)?;
            }
            io::copy(&mut body, &mut io::sink())?;
            continue;
        }
        // noVNC itself sends only the extended kind, whose length is negative.
        if let [CUT_TEXT, _, _, _, 0..0x80, ..] = *head {
            let mut text = Vec::new();
            body.by_ref().take(MAX_TEXT_BYTES).read_to_end(&mut text)?;
            io::copy(&mut body, &mut io::sink())?;
            report(Action::Paste(text));
        } else {
            let action = match key_of(&head) {
                Some(key) => held.action_of(key),
                None if head.first() == Some(&CUT_TEXT) => Action::Fetch,
                None => Action::Other,
            };
            let is_taken = matches!(action, Action::Shortcut { .. });
            report(action);
            if is_taken {
                continue;
            }
            to.write_all(&head)?;
            io::copy(&mut body, &mut to)?;
            if let Some(size) = new_size.take_if(|_| head.first() == Some(&SET_ENCODINGS)) {
                to.write_all(&set_desktop_size(size))?;
            }
        }
    }
    // After a message of a later noVNC, the boundaries are unknown. The keys of the layout still arrive.
    while let n_read @ 1.. = from.read(&mut buffer)? {
        report(Action::Other);
        to.write_all(buffer.get(..n_read).unwrap_or_default())?;
    }
    Ok(())
}

/// Returns the message for a screen of this size, with one monitor.
fn set_desktop_size(size: Size) -> Vec<u8> {
    let sides = size.sides().map(u16::to_be_bytes).concat();
    let monitor = [&[0; 8], sides.as_slice(), &[0; 4]].concat();
    [&[SET_DESKTOP_SIZE, 0], sides.as_slice(), &[1, 0], &monitor].concat()
}

/// Returns the length of the fixed part of a message; None if its type is unknown.
fn head_length(kind: u8) -> Option<usize> {
    Some(match kind {
        SET_PIXEL_FORMAT => 20,
        SET_ENCODINGS => 4,
        UPDATE_REQUEST | CONTINUOUS_UPDATES => 10,
        KEY | CUT_TEXT | SET_DESKTOP_SIZE => 8,
        POINTER => 6,
        FENCE => 9,
        QEMU_KEY => 12,
        _ => return None,
    })
}

fn body_length(head: &[u8]) -> u64 {
    match *head {
        [SET_ENCODINGS, _, a, b] => 4 * u64::from(u16::from_be_bytes([a, b])),
        // The highest bit announces a byte with more buttons.
        [POINTER, buttons, ..] => (buttons >> 7).into(),
        // A negative length marks the extended clipboard.
        [CUT_TEXT, .., a, b, c, d] => i32::from_be_bytes([a, b, c, d]).unsigned_abs().into(),
        [FENCE, .., length] => length.into(),
        [SET_DESKTOP_SIZE, .., n_screens, _] => 16 * u64::from(n_screens),
        _ => 0,
    }
}

fn key_of(head: &[u8]) -> Option<KeyEvent> {
    match *head {
        [KEY, down, _, _, a, b, c, d] | [QEMU_KEY, 0, _, down, a, b, c, d, ..] => Some(KeyEvent {
            keysym: u32::from_be_bytes([a, b, c, d]),
            is_down: down != 0,
        }),
        _ => None,
    }
}

/// The page refuses to paste more.
const MAX_TEXT_BYTES: u64 = 1_000_000;

/// The keysyms from the left Shift to the right Hyper.
const MODIFIERS: std::ops::RangeInclusive<u32> = 0xffe1..=0xffee;
const CONTROL: [u32; 2] = [0xffe3, 0xffe4];
const ALT: [u32; 2] = [0xffe9, 0xffea];

/// In the first byte of a message of the extended clipboard.
const CAPABILITIES: u8 = 1;

const SET_PIXEL_FORMAT: u8 = 0;
const SET_ENCODINGS: u8 = 2;
const UPDATE_REQUEST: u8 = 3;
const KEY: u8 = 4;
const POINTER: u8 = 5;
const CUT_TEXT: u8 = 6;
const CONTINUOUS_UPDATES: u8 = 150;
const FENCE: u8 = 248;
const SET_DESKTOP_SIZE: u8 = 251;
const QEMU_KEY: u8 = 255;

#[cfg(test)]
mod tests {
    use proptest::prelude::{any, prop, proptest};

    use super::{Action, ScreenLock, forward};

    const HANDSHAKE: &[u8] = b"RFB 003.008\n\x01\x01";

    fn forwarded(messages: &[u8]) -> (Vec<u8>, Vec<Action>) {
        forwarded_with(messages, &ScreenLock::default())
    }

    fn forwarded_with(messages: &[u8], lock: &ScreenLock) -> (Vec<u8>, Vec<Action>) {
        let (mut sent, mut keys) = (Vec::new(), Vec::new());
        let input = [HANDSHAKE, messages].concat();
        let _ended = forward(input.as_slice(), &mut sent, None, lock, |action| {
            keys.push(action);
        });
        keys.retain(|action| *action != Action::Other);
        (sent.split_off(HANDSHAKE.len()), keys)
    }

    #[test]
    fn pressed_keys_are_found_among_other_messages() {
        // The bodies look like keys.
        let key = [4, 1, 0, 0, 0, 0, 0, 0x61];
        let messages = [
            &[2, 0, 0, 2][..],
            &key,
            &[6, 0, 0, 0, 0xff, 0xff, 0xff, 0xf8],
            &key,
            &[248, 0, 0, 0, 0, 0, 0, 0, 8],
            &key,
            &[251, 0, 5, 0, 3, 0, 1, 0],
            &key,
            &key,
            &[5, 0x80, 0, 1, 0, 1, 4],
            &[4, 1, 0, 0, 0, 0, 0, 0xe4],
            &[4, 0, 0, 0, 0, 0, 0, 0xe4],
            &[255, 0, 0, 1, 0, 0, 0x20, 0xac, 0, 0, 0, 0x12],
            &[255, 0, 0, 0, 0, 0, 0x20, 0xac, 0, 0, 0, 0x12],
            // An unknown message, and what follows it.
            &[99],
            &key,
        ]
        .concat();
        let actions = vec![Action::Fetch, Action::Key(0xe4), Action::Key(0x20ac)];
        assert_eq!(forwarded(&messages), (messages, actions));
    }

    #[test]
    fn keys_with_ctrl_and_alt_are_taken_out() {
        let key = |keysym: u32, is_down| [[4, is_down, 0, 0], keysym.to_be_bytes()].concat();
        let control = 0xffe3;
        let alt = 0xffe9;
        let t = 0x74;
        let before = [key(control, 1), key(alt, 1)].concat();
        let after = [key(t, 0), key(alt, 0), key(t, 1)].concat();
        let (sent, actions) = forwarded(&[before.clone(), key(t, 1), after.clone()].concat());
        assert_eq!(sent, [before, after].concat());
        let modifiers = vec![control, alt];
        assert_eq!(
            actions[2..],
            [Action::Shortcut { modifiers, key: t }, Action::Key(t)]
        );
    }

    #[test]
    fn text_is_taken_out_and_limited() {
        let pointer = [5, 0, 0, 1, 0, 1];
        for (length, kept) in [(2, 2), (1_000_000, 1_000_000), (1_000_001_u32, 1_000_000)] {
            let text = vec![b'x'; length as usize];
            let messages = [&[6, 0, 0, 0][..], &length.to_be_bytes(), &text, &pointer].concat();
            let expected = (pointer.to_vec(), vec![Action::Paste(vec![b'x'; kept])]);
            assert!(forwarded(&messages) == expected, "{length}");
        }
    }

    #[test]
    fn locked_desktop_gets_keys_but_shares_no_clipboard() {
        let lock = ScreenLock::default();
        lock.set(true);
        let capabilities = [
            6, 0, 0, 0, 0xff, 0xff, 0xff, 0xf8, 0x1f, 0, 0, 1, 0, 0, 0, 0,
        ];
        let request = [6, 0, 0, 0, 0xff, 0xff, 0xff, 0xfc, 2, 0, 0, 1];
        let pastes = [6, 0, 0, 0, 0, 0, 0, 1, b'a', 6, 0, 0, 0, 0, 0, 0, 0];
        let key = [4, 1, 0, 0, 0, 0, 0, 0x61];
        let messages = [&capabilities[..], &request, &pastes, &key].concat();
        let expected = ([&capabilities[..], &key].concat(), vec![Action::Key(0x61)]);
        assert_eq!(forwarded_with(&messages, &lock), expected);
    }

    proptest! {
        #[test]
        fn other_bytes_are_never_changed(mut messages in prop::collection::vec(any::<u8>(), 0..200)) {
            messages.retain(|byte| *byte != super::CUT_TEXT);
            let (sent, _keys) = forwarded(&messages);
            assert!(messages.starts_with(&sent));
            // Only an incomplete head is held back.
            assert!(messages.len() - sent.len() < 20);
        }
    }
}
