//! Lets each character that the user types arrive in the session, whatever its keyboard layout is.
//!
//! Browsers send characters (keysyms). The VNC server turns them into key codes with its keymap, and the session turns
//! these back with its own. So the two maps must be equal, and must contain the character before its key arrives.

use std::collections::VecDeque;

use anyhow::{Context as _, Result};
use tokio::runtime::Handle;
use x11rb::connection::Connection as _;
use x11rb::protocol::xproto::{
    ConnectionExt as _, KEY_PRESS_EVENT, KEY_RELEASE_EVENT, Keycode, Keysym,
};
use x11rb::protocol::xtest::ConnectionExt as _;
use x11rb::rust_connection::RustConnection;
use x11rb::{CURRENT_TIME, NONE};

use super::commands::run;
use super::x11::Display;

/// The keymaps of both displays. The session's map is the original, since desktops change it.
pub(super) struct Keymap {
    session: RustConnection,
    session_display: Display,
    screen: RustConnection,
    screen_display: Display,
    /// The map of both displays, as last seen.
    keys: Vec<Key>,
    /// The keys that the layout does not use, the least recently used one first.
    spare: VecDeque<Keycode>,
    runtime: Handle,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Key {
    code: Keycode,
    keysyms: Vec<Keysym>,
}

impl Keymap {
    pub(super) fn new(session: &Display, screen: &Display) -> Result<Self> {
        Ok(Self {
            session: session.connect()?,
            session_display: session.clone(),
            screen: screen.connect()?,
            screen_display: screen.clone(),
            keys: Vec::new(),
            spare: VecDeque::new(),
            runtime: Handle::current(),
        })
    }

    /// Returns when both maps have this keysym. Blocks.
    pub(super) fn provide(&mut self, keysym: Keysym) -> Result<()> {
        self.follow_session()?;
        let known = self.keys.iter().find(|key| key.has(keysym));
        let code = match known {
            Some(key) if !self.spare.contains(&key.code) => return Ok(()),
            Some(key) => key.code,
            None => self.assign_spare_key(keysym)?,
        };
        self.spare.retain(|spare| *spare != code);
        self.spare.push_back(code);
        Ok(())
    }

    /// Presses and releases a key in the session itself, where x2goagent does not look for its own shortcuts. Blocks.
    ///
    /// The modifiers may still be on their way through the screen, so they are pressed here too. Their release follows
    /// through the screen.
    pub(super) fn press_in_session(&mut self, modifiers: &[Keysym], key: Keysym) -> Result<()> {
        self.provide(key)?;
        let presses = modifiers
            .iter()
            .chain([&key])
            .map(|keysym| (KEY_PRESS_EVENT, *keysym));
        // All at once, so that no release from the screen comes in between.
        for (kind, keysym) in presses.chain([(KEY_RELEASE_EVENT, key)]) {
            let key = self.keys.iter().find(|key| key.has(keysym));
            let code = key.context("the layout lacks a key")?.code;
            self.session
                .xtest_fake_input(kind, code, CURRENT_TIME, NONE, 0, 0, 0)?;
        }
        self.session.get_input_focus()?.reply()?;
        Ok(())
    }

    /// Copies the map of the session to the screen, if it has changed.
    fn follow_session(&mut self) -> Result<()> {
        // The only events of these connections report changes of a map.
        while self.screen.poll_for_event()?.is_some() {}
        let mut may_have_changed = self.keys.is_empty();
        while self.session.poll_for_event()?.is_some() {
            may_have_changed = true;
        }
        if !may_have_changed {
            return Ok(());
        }
        let keys = keys_of(&self.session)?;
        if keys != self.keys {
            let is_spare = |key: &&Key| key.keysyms.iter().all(|keysym| *keysym == 0);
            // Key code 8 means "no key" to many programs.
            self.spare = keys
                .iter()
                .skip(1)
                .filter(is_spare)
                .map(|key| key.code)
                .collect();
            self.keys = keys;
            self.runtime.block_on(self.copy_map())?;
        }
        Ok(())
    }

    async fn copy_map(&self) -> Result<()> {
        let mut read = self.session_display.command("xkbcomp");
        read.args(["-w", "0", &self.session_display.name(), "-"]);
        let map = run(read, &[]).await?;
        let mut write = self.screen_display.command("xkbcomp");
        write.args(["-w", "0", "-", &self.screen_display.name()]);
        run(write, map.as_bytes()).await.map(drop)
    }

    fn assign_spare_key(&mut self, keysym: Keysym) -> Result<Keycode> {
        let code = *self.spare.front().context("the layout uses all keys")?;
        for display in [&self.session, &self.screen] {
            // With and without Shift.
            let changed = display.change_keyboard_mapping(1, code, 2, &[keysym; 2])?;
            changed.check()?;
        }
        self.keys = keys_of(&self.session)?;
        Ok(code)
    }
}

impl Key {
    /// Looks only at the four levels of the first layout. Columns 2 and 3 belong to a second one.
    fn has(&self, keysym: Keysym) -> bool {
        let mut levels = [0, 1, 4, 5].into_iter();
        levels.any(|column| self.keysyms.get(column) == Some(&keysym))
    }
}

fn keys_of(x: &RustConnection) -> Result<Vec<Key>> {
    let (first, last) = (x.setup().min_keycode, x.setup().max_keycode);
    let map = x.get_keyboard_mapping(first, last - first + 1)?.reply()?;
    let rows = map.keysyms.chunks(map.keysyms_per_keycode.max(1).into());
    let keys = (first..=last).zip(rows).map(|(code, keysyms)| Key {
        code,
        keysyms: keysyms.to_vec(),
    });
    Ok(keys.collect())
}
