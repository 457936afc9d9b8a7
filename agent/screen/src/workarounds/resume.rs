//! The workarounds that let browsers and X2Go Client resume each other's sessions. `folder` is the session's folder.

use std::fs;
use std::path::Path;

use proto::SessionId;

use super::nx_options::NxOptions;

/// The keyboard arguments of x2goresume-session.
///
/// The script misspells the type "auto" for x2goagent, which then converts key codes. "clone" is x2goagent's own name for
/// it. For that type, the script runs setxkbmap on a display that may be waiting for our nxproxy, so it gets an empty
/// bash function of that name.
///
/// Symptom: after a resume, arrows become other keys. Affects x2goserver 4.1.0.6.
pub(crate) const KEYBOARD: &str = "us clone 1";
pub(crate) const WITHOUT_SETXKBMAP: &str = "setxkbmap() { :; }; export -f setxkbmap";

/// By default, x2goagent refuses to resume on a display that lists other colour depths, as X servers of different
/// kinds do. It reads this option at each resume, so it also holds when X2Go Client takes the session back.
///
/// Symptom: a desktop can't move between X2Go Client and a browser. Affects x2goagent 3.5.99.
pub(crate) fn allow_other_displays(session: &SessionId) {
    if let Some(mut options) = NxOptions::read(session)
        && options.get("tolerancechecks").is_none()
    {
        options.push("tolerancechecks=risky");
        // Without the change, similar displays still work.
        let _unchanged = options.write(session);
    }
}

/// The next resume kills the sshd process that this file names. To the browser, that would look like a fault of the
/// network, after which it takes the session back.
///
/// Symptom: a browser takes its desktop back from X2Go Client. Affects at least x2goserver 4.1.0.3.
pub(crate) fn forget_sshd(folder: &Path) {
    let _not_in_all_versions = fs::remove_file(folder.join("sshd.pid"));
}
