//! Collects the problems of all configuration files, even if some files are unusable.

use std::os::unix::fs::MetadataExt;
use std::path::Path;

use super::load::{self, Origin};
use super::{AuthIdConfig, Config, InifileConfig, default_files};
use crate::ini::Problem;
use crate::profiles::SessionProfiles;

impl Origin {
    /// Returns the configuration and the profiles of each broker, as far as they can be read, and all problems
    /// of the configuration files, the environment, and the files that they refer to. `default_files` is the
    /// directory of the init scripts' settings.
    pub fn inspect(&self, default_files: &Path) -> (Vec<(Config, SessionProfiles)>, Vec<Problem>) {
        let mut problems = Vec::new();
        let main = self.inspect_one_broker(&mut problems);
        let mut brokers = Vec::new();
        for named in &main.0.brokers {
            let origin = Self {
                config_file: named.config_file.clone(),
                ..self.clone()
            };
            brokers.push(origin.inspect_one_broker(&mut problems));
        }
        brokers.push(main);
        problems.extend(default_files::inspect(self, default_files));
        (brokers, problems)
    }

    fn inspect_one_broker(&self, problems: &mut Vec<Problem>) -> (Config, SessionProfiles) {
        let (config, found) = self.read_all();
        problems.extend(found);
        let profiles = match load::session_profiles(&config.inifile) {
            Ok((profiles, found)) => {
                let is_empty = config.inifile.enabled
                    && profiles.is_empty()
                    && !found.iter().any(Problem::is_error);
                problems.extend(found);
                if is_empty {
                    let text = "there is no profile in this file; a running broker keeps its previous ones";
                    problems.push(
                        Problem::wrong_setting(&config.inifile.session_profiles, text).as_warning(),
                    );
                }
                problems.extend(profiles.effects_of_errors());
                problems.extend(closed_profiles(&config.inifile, &profiles));
                profiles
            }
            Err(found) => {
                problems.extend(found);
                SessionProfiles::default()
            }
        };
        if let Some(file) = &config.auth.inifile.authid.preset_file {
            problems.extend(preset_file(file));
        }
        if config.auth.inifile.authid.preset.is_some() {
            problems.extend(public_preset(&self.config_file));
        }
        (config, profiles)
    }
}

/// Returns a warning for each profile whose ACL allows no user or no client.
fn closed_profiles(inifile: &InifileConfig, profiles: &SessionProfiles) -> Vec<Problem> {
    let mut problems = Vec::new();
    for profile in profiles.iter() {
        if profile.acl.is_closed() {
            let text = "this profile is hidden from all: its acl-* keys allow no user or no client";
            let problem = Problem {
                line: Some(profile.line),
                section: Some(profile.id.to_string()),
                ..Problem::wrong_setting(&inifile.session_profiles, text)
            };
            problems.push(problem.as_warning());
        }
    }
    problems
}

/// Checks the file of `my-cookie-file`, which contains the first AUTHID of clients.
fn preset_file(path: &Path) -> Option<Problem> {
    let bytes = match load::read_bytes(path) {
        Ok(bytes) => bytes,
        Err(problem) => return Some(*problem),
    };
    if AuthIdConfig::preset_in(&bytes).is_none() {
        let text = "there is no AUTHID in this file; put one into a line of its own";
        return Some(Problem::wrong_setting(path, text));
    }
    public_preset(path)
}

fn public_preset(path: &Path) -> Option<Problem> {
    let mode = std::fs::metadata(path).ok()?.mode();
    if mode & READABLE_BY_OTHERS == 0 {
        return None;
    }
    let text = "all users of this host can read the AUTHID; run chgrp x2gobroker and chmod 0640 on this file";
    Some(Problem::wrong_setting(path, text).as_warning())
}

const READABLE_BY_OTHERS: u32 = 0o004;

#[cfg(test)]
mod tests {
    use std::fs::{self, Permissions};
    use std::os::unix::fs::PermissionsExt as _;

    use super::Origin;

    #[test]
    fn empty_profiles_and_key_files_that_sshd_can_not_name_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        let origin = Origin {
            config_file: folder.path().join("x2gobroker.conf"),
            ..Origin::for_test()
        };
        let file = folder.path().join("profiles");
        for (setting, profiles, expected) in [
            ("", "[a]\nhost=s1\nbroker-authorized-keys=%h/%%G\n", None),
            ("", "# none\n", Some("no profile in this file")),
            (
                "",
                "[a]\nhost=s1\nbroker-authorized-keys=%h/keys-%G\n",
                Some("sshd"),
            ),
            (
                "default-authorized-keys=%h/my keys",
                "[a]\nhost=s1\n",
                Some("sshd"),
            ),
        ] {
            let config = format!(
                "[global]\n{setting}\n[broker_inifile]\nenable=true\nsession-profiles={}\n",
                file.display()
            );
            fs::write(&origin.config_file, config).unwrap();
            fs::write(&file, profiles).unwrap();
            let (_, mut problems) = origin.inspect(folder.path());
            problems.retain(|problem| !problem.is_note());
            assert_eq!(
                problems.len(),
                usize::from(expected.is_some()),
                "{problems:?}"
            );
            assert!(
                problems
                    .iter()
                    .zip(expected)
                    .all(|(problem, text)| problem.text.contains(text)),
                "{problems:?}"
            );
        }
    }

    #[test]
    fn configuration_with_the_first_authid_must_not_be_public() {
        let folder = tempfile::tempdir().unwrap();
        let origin = Origin {
            config_file: folder.path().join("x2gobroker.conf"),
            ..Origin::for_test()
        };
        for (line, mode, is_reported) in [
            ("my-cookie=a", 0o644, true),
            ("my-cookie=a", 0o640, false),
            ("", 0o644, false),
        ] {
            fs::write(&origin.config_file, format!("[global]\n{line}\n")).unwrap();
            fs::set_permissions(&origin.config_file, Permissions::from_mode(mode)).unwrap();
            let (_, problems) = origin.inspect(folder.path());
            let has_warning = problems
                .iter()
                .any(|it| it.text.contains("can read the AUTHID"));
            assert_eq!(has_warning, is_reported, "{line} {mode:o}");
        }
    }
}
