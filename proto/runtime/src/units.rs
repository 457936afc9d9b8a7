//! Units of systemd that hide those of our packages.

use std::path::Path;

use proto::{Code, Problem};

/// Returns a warning for each copy of a packaged unit in the folder of the administrator. Such a copy also
/// replaces the units of later versions.
pub fn hidden_units() -> Vec<Problem> {
    hidden_in(Path::new(ADMINISTRATOR), &PACKAGES.map(Path::new))
}

fn hidden_in(administrator: &Path, packages: &[&Path]) -> Vec<Problem> {
    let Ok(entries) = administrator.read_dir() else {
        return Vec::new();
    };
    let mut problems = Vec::new();
    for entry in entries.flatten() {
        let name = entry.file_name();
        let is_ours = name.to_string_lossy().starts_with("x2gobroker-");
        // A link enables, masks or renames a unit, and a folder has drop-ins.
        let is_copy = entry.file_type().is_ok_and(|kind| kind.is_file());
        let is_packaged = packages.iter().any(|folder| folder.join(&name).exists());
        if is_ours && is_copy && is_packaged {
            let text = "this copy hides the unit of the package, also that of later versions";
            let path = entry.path();
            let problem = Problem::new(Code::UnitHidden, text).in_file(&path);
            let remedy = proto::remedies::hidden_unit(path.display());
            problems.push(problem.with_remedy(remedy));
        }
    }
    problems
}

const ADMINISTRATOR: &str = "/etc/systemd/system";
/// The second one is used by systems where /lib is no link to /usr/lib.
const PACKAGES: [&str; 2] = ["/usr/lib/systemd/system", "/lib/systemd/system"];

#[cfg(test)]
mod tests {
    use std::fs;
    use std::os::unix::fs::symlink;

    use super::hidden_in;

    #[test]
    fn only_copies_of_packaged_units_are_reported() {
        let folder = tempfile::tempdir().unwrap();
        let [own, packages] = ["own", "packages"].map(|name| folder.path().join(name));
        fs::create_dir_all(own.join("x2gobroker-agentd.service.d")).unwrap();
        fs::create_dir(&packages).unwrap();
        for unit in ["daemon", "agentd", "gateway"] {
            fs::write(packages.join(format!("x2gobroker-{unit}.service")), "").unwrap();
        }
        fs::write(packages.join("ssh.service"), "").unwrap();
        for copy in [
            "x2gobroker-daemon.service",
            "x2gobroker-own.timer",
            "ssh.service",
        ] {
            fs::write(own.join(copy), "").unwrap();
        }
        symlink("/dev/null", own.join("x2gobroker-gateway.service")).unwrap();
        let found = hidden_in(&own, &[&packages]);
        let files: Vec<&str> = found.iter().map(|problem| problem.file.as_str()).collect();
        let expected = own.join("x2gobroker-daemon.service");
        assert_eq!(files, [expected.to_str().unwrap()]);
    }
}
