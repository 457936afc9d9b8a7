//! Displays for new xpra sessions.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, BufRead as _, BufReader};

use proto::ANY_DISPLAY;

/// Returns a display without an X server: `wanted`, or any if that is [`ANY_DISPLAY`]. Two users who ask at
/// the same moment probably get different ones.
pub fn free_display(wanted: u32) -> io::Result<u32> {
    let mut free: BTreeSet<u32> = match wanted {
        ANY_DISPLAY => DISPLAYS.collect(),
        wanted => [wanted].into(),
    };
    // Line by line, since users can open any number of sockets.
    for line in BufReader::new(File::open("/proc/net/unix")?).split(b'\n') {
        let line = line?;
        if let Some((_, display)) = String::from_utf8_lossy(&line).rsplit_once(X_SOCKETS)
            && let Ok(display) = display.parse::<u32>()
        {
            free.remove(&display);
        }
    }
    fastrand::choice(free).ok_or_else(|| io::Error::other("the display is in use"))
}

/// Far above those of X2Go, which start at 50.
const DISPLAYS: std::ops::Range<u32> = 1000..10_000;
const X_SOCKETS: &str = "/tmp/.X11-unix/X";

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::net::UnixListener;

    use proto::ANY_DISPLAY;

    use super::{DISPLAYS, free_display};

    #[test]
    fn display_with_an_x_server_is_in_use() {
        let here = tempfile::tempdir().unwrap();
        let folder = here.path().join("tmp/.X11-unix");
        fs::create_dir_all(&folder).unwrap();
        let _server = UnixListener::bind(folder.join("X9999")).unwrap();
        free_display(9999).unwrap_err();
        assert!(DISPLAYS.contains(&free_display(ANY_DISPLAY).unwrap()));
    }
}
