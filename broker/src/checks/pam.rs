//! What the PAM service of the authservice lacks: its file, files that it includes, and modules. See pam.conf(5).

use std::path::{Path, PathBuf};

use logins::pam_stack::{
    MAX_FILES, Need, SERVICES, admits_unenrolled, find, lacks_secrets, lines, need,
    unreached_factor,
};
use proto::{Code, PamFactor, Problem};
use runtime::distribution::Distribution;

use crate::config::load;

/// The directories in which PAM looks for files with a relative name.
#[derive(Debug)]
pub(super) struct PamDirectories {
    services: Vec<PathBuf>,
    /// Empty on a system that has its modules in an unknown place.
    modules: Vec<PathBuf>,
    distribution: Distribution,
}

impl PamDirectories {
    pub(super) fn of_system() -> Self {
        let mut libraries = Vec::from(LIBRARIES.map(PathBuf::from));
        // Debian has a directory for each architecture.
        let entries = Path::new("/usr/lib").read_dir().into_iter().flatten();
        libraries.extend(entries.flatten().map(|entry| entry.path()));
        let modules = libraries.iter().map(|library| library.join("security"));
        Self {
            services: SERVICES.map(PathBuf::from).into(),
            modules: modules.filter(|directory| directory.is_dir()).collect(),
            distribution: Distribution::of_this_host(),
        }
    }

    /// Returns the worst of what is missing to check a password and an account.
    pub(super) fn problem(&self) -> Option<Problem> {
        let Some(service) = find(&self.services, SERVICE) else {
            let text = "the PAM service is missing, so PAM refuses all passwords";
            let path = self.services.first()?.join(SERVICE);
            return Some(Problem::new(Code::PamServiceMissing, text).in_file(&path));
        };
        let unreached = unreached_factor(&self.services, SERVICE).map(|module| {
            let text = format!("a right password ends the login before {module}");
            Problem::new(Code::FactorUnreached, text).in_file(&service)
        });
        let mut problems = Vec::from_iter(unreached);
        let mut files = vec![(service.clone(), "account"), (service, "auth")];
        for _ in 0..MAX_FILES {
            let Some((path, kind)) = files.pop() else {
                break;
            };
            // The authservice is root, and may be able to read it.
            let text = load::read(&path).unwrap_or_default().text;
            for line in lines(&text) {
                match need(&line, kind) {
                    Some(Need::File(_))
                        if line.starts_with('@') && self.distribution.lacks_pam_at_include() =>
                    {
                        problems.push(unknown_include(&path));
                    }
                    Some(Need::File(name)) => match find(&self.services, name) {
                        Some(included) => files.push((included, kind)),
                        None => problems.push(missing(&path, "file", name)),
                    },
                    Some(Need::Module(name)) if self.lacks_module(name) => {
                        problems.push(missing(&path, "module", name));
                    }
                    Some(Need::Alternative(name)) if self.lacks_module(name) => {
                        problems.push(missing(&path, "module", name).as_warning());
                    }
                    _ => {}
                }
            }
        }
        problems
            .into_iter()
            .min_by_key(|problem| !problem.is_error())
    }

    fn lacks_module(&self, name: &str) -> bool {
        // Only PAM knows the value of $ISA.
        !self.modules.is_empty() && !name.contains("$ISA") && find(&self.modules, name).is_none()
    }
}

/// Returns a problem for the first factor whose secrets are not on this host.
pub fn missing_secrets(factors: &[PamFactor]) -> Option<Problem> {
    let factor = factors.iter().find(|factor| lacks_secrets(factor))?;
    let effect = if admits_unenrolled(factor) {
        "asks nobody for a code"
    } else {
        "refuses all codes"
    };
    let text = format!(
        "the secrets of {} are missing, so it {effect}",
        factor.module
    );
    Some(Problem::new(Code::FactorSecretsMissing, text).in_file(&factor.secrets))
}

fn missing(service: &Path, what: &str, name: &str) -> Problem {
    let text = format!("the PAM {what} {name} is missing, so PAM refuses the users who need it");
    Problem::new(Code::PamServiceIncomplete, text)
        .in_file(service)
        .with_remedy("install it, or remove its line")
}

fn unknown_include(service: &Path) -> Problem {
    let text = "only Debian's PAM knows @include, so PAM refuses all passwords";
    Problem::new(Code::PamServiceIncomplete, text)
        .in_file(service)
        .with_remedy(
            "replace these lines with the auth, account and password lines of /etc/pam.d/sshd",
        )
}

/// The service that x2gobroker-authservice uses by default.
pub const SERVICE: &str = "x2gobroker";
const LIBRARIES: [&str; 4] = ["/lib", "/lib64", "/usr/lib", "/usr/lib64"];

#[cfg(test)]
mod tests {
    use std::fs;

    use super::{Distribution, PamDirectories};

    #[test]
    fn at_include_is_reported_where_pam_does_not_know_it() {
        let folder = tempfile::tempdir().unwrap();
        let here = folder.path();
        fs::write(here.join("common-auth"), "").unwrap();
        for (distribution, service, is_reported) in [
            (Distribution::Debian, "@include common-auth", false),
            (Distribution::Suse, " @include common-auth", true),
            (Distribution::Suse, "auth include common-auth", false),
        ] {
            fs::write(here.join("x2gobroker"), service).unwrap();
            let directories = PamDirectories {
                services: vec![here.to_owned()],
                modules: Vec::new(),
                distribution,
            };
            let problem = directories.problem();
            assert_eq!(
                problem.is_some(),
                is_reported,
                "{distribution:?}: {service}"
            );
        }
    }

    #[test]
    fn missing_modules_are_reported_if_logins_need_them() {
        let folder = tempfile::tempdir().unwrap();
        let here = folder.path();
        let directories = PamDirectories {
            services: vec![here.to_owned()],
            modules: vec![here.to_owned()],
            distribution: Distribution::Debian,
        };
        assert_eq!(
            directories.problem().unwrap().code,
            proto::Code::PamServiceMissing
        );
        fs::write(here.join("here.so"), "").unwrap();
        fs::write(here.join("common"), "account required lost.so\n").unwrap();
        let error = "error: the PAM module lost.so";
        let warning = "warning: the PAM module lost.so";
        for (service, expected) in [
            ("auth required here.so lost.so", ""),
            ("auth [success=1 default=ignore]\there.so", ""),
            ("# auth required lost.so", ""),
            ("session required lost.so", ""),
            ("auth optional lost.so", ""),
            ("-auth sufficient lost.so", ""),
            ("auth required /lib/security/$ISA/lost.so", ""),
            ("auth include common", ""),
            ("@include x2gobroker\n@include x2gobroker", ""),
            ("auth required lost.so", error),
            ("-auth required lost.so", error),
            ("Account Requisite \\\n  lost.so # why", error),
            ("@include common", error),
            ("account include common", error),
            ("auth sufficient other.so\naccount substack common", error),
            ("auth [success=1 default=ignore] lost.so", warning),
            ("@include lost", "error: the PAM file lost"),
        ] {
            fs::write(here.join("x2gobroker"), service).unwrap();
            let found = directories.problem().map_or(String::new(), |problem| {
                format!("{}: {}", problem.severity, problem.text)
            });
            let cause = found.split(" is missing").next().unwrap();
            assert_eq!(cause, expected, "{service}");
        }
    }
}
