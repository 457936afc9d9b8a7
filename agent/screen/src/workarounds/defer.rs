//! The workaround for resumes that crash x2goagent.
//!
//! A window that covers the bare root window, such as a screen saver, gives the root window a backing pixmap. A resume
//! resizes the screen, and copies that pixmap. At defer level 0, the default of the link type `lan`, the copy first sends
//! the pixmap to the client, and handles the client's events meanwhile. One of them resizes the screen again, which frees
//! the pixmap under `nxagentSynchronizeRegion`. From level 1, a copy between pixmaps sends nothing and handles no events.
//!
//! A slower link type would also raise the level, but it compresses, and only the client can choose it.
//!
//! Symptom: resuming a locked desktop ends it with all its programs. Affects x2goagent 3.5.99.26 and 3.5.99.27.

use anyhow::{Context as _, Result};
use proto::SessionId;

use super::nx_options::NxOptions;
use crate::session::agent_of;

/// Keeps the next resume from using level 0. x2goserver has written that client's link type when it runs the hook.
pub(crate) fn raise_level(session: &SessionId) -> Result<()> {
    let (Some(mut options), Some(agent)) = (NxOptions::read(session), agent_of(session)) else {
        return Ok(());
    };
    if set_level(&mut options, agent.option("-defer")) {
        let written = options.write(session);
        written.context("the session's options can't be changed, so this resume may crash it")?;
    }
    Ok(())
}

/// Returns whether it has set the level. `argument` is the level in x2goagent's command line.
fn set_level(options: &mut NxOptions, argument: Option<&str>) -> bool {
    // Once x2goagent has read a level, it no longer follows the link type. So each later resume needs one, too.
    let was_set = options.remove(&[LEVEL_1, LEVEL_2]);
    let default = match options.get("link") {
        Some("modem" | "isdn" | "adsl") => "2",
        Some("wan") => "1",
        _ => "0",
    };
    let wanted = options.get("defer").or(argument).unwrap_or(default);
    let is_needed = was_set || wanted == "0";
    if is_needed {
        options.push(if wanted == "2" { LEVEL_2 } else { LEVEL_1 });
    }
    is_needed
}

// The leading zero distinguishes these from a level that the site has set in `X2GO_NXOPTIONS`.
const LEVEL_1: &str = "defer=01";
const LEVEL_2: &str = "defer=02";

#[cfg(test)]
mod tests {
    use super::{NxOptions, set_level};

    #[test]
    fn level_is_the_usual_one_but_never_zero() {
        for (before, argument, after) in [
            ("link=lan", None, "link=lan,defer=01"),
            ("link=wan", None, "link=wan"),
            ("link=adsl", None, "link=adsl"),
            ("link=100m", None, "link=100m,defer=01"),
            ("link=lan,defer=01,a=b", None, "link=lan,a=b,defer=01"),
            ("link=adsl,defer=01", None, "link=adsl,defer=02"),
            ("link=lan,defer=02", None, "link=lan,defer=01"),
            ("link=lan,defer=2", None, "link=lan,defer=2"),
            ("link=adsl,defer=0", None, "link=adsl,defer=0,defer=01"),
            ("link=lan", Some("2"), "link=lan"),
            ("link=adsl", Some("0"), "link=adsl,defer=01"),
        ] {
            let mut options = NxOptions::parse(&format!("nx/nx,{before}:50\n")).unwrap();
            assert_eq!(set_level(&mut options, argument), before != after);
            assert_eq!(options.to_string(), format!("nx/nx,{after}:50\n"));
        }
    }
}
