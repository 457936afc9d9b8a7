//! SSH keys with which a host that is no longer in the farm can still log in as root.

use std::path::Path;

use proto::{Code, Problem};
use runtime::files;

use crate::name::NodeName;
use crate::roster::removed_hosts;
use crate::store::below;

/// Returns a problem for each of root's authorized keys whose comment names a removed host, as `ssh-keygen` writes it. Finds
/// none unless this process is root. `identity` is the directory of a certificate, and `root` is `/`, except in tests.
pub fn root_key_problems(identity: &Path, root: &Path) -> Vec<Problem> {
    let mut problems = Vec::new();
    for file in FILES {
        let text = files::read_optional(&below(root, file)).unwrap_or_default();
        if !text.contains('@') {
            continue;
        }
        let removed = removed_hosts(identity).unwrap_or_default();
        for (number, line) in (1..).zip(text.lines()) {
            if let Some(node) = removed.iter().find(|node| is_key_of(line, node)) {
                let text = format!(
                    "{node} was revoked or retired, but can still log in as root with this key"
                );
                problems.push(Problem {
                    line: Some(number),
                    ..Problem::new(Code::RootKeyLeft, text).in_file(file)
                });
            }
        }
    }
    problems.truncate(MAX_PROBLEMS);
    problems
}

fn is_key_of(line: &str, node: &NodeName) -> bool {
    let comment = line.split_whitespace().next_back();
    let Some((_user, host)) = comment.and_then(|comment| comment.rsplit_once('@')) else {
        return false;
    };
    // Either name may lack the domain.
    let is_short_for = |short: &str, full: &str| {
        let mut forms = full.split('.').take(1).chain([full]);
        forms.any(|form| form.eq_ignore_ascii_case(short))
    };
    !line.trim_start().starts_with('#')
        && (is_short_for(host, node.as_str()) || is_short_for(node.as_str(), host))
}

const FILES: [&str; 2] = ["/root/.ssh/authorized_keys", "/root/.ssh/authorized_keys2"];
/// They must fit into an answer of the authservice.
const MAX_PROBLEMS: usize = 4;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::root_key_problems;

    #[test]
    fn key_of_a_removed_host_is_reported_until_the_host_joins_again() {
        let here = tempfile::tempdir().unwrap();
        let write = |name, text: &str| fs::write(here.path().join(name), text).unwrap();
        fs::create_dir_all(here.path().join("root/.ssh")).unwrap();
        write(
            "revoked",
            "excluded * b1 0@5\nleft broker b2.example.org 0@5\nleft operator b2.example.org 0@6\n\
             excluded broker b3 0@5\nleft agent s1 0@5\nexcluded * s2 0@5\nexcluded agent s2 0@6\n\
             left broker b4 0@5\n",
        );
        write("brokers", "b4 192.0.2.4 b4\n");
        for (line, is_reported) in [
            ("ssh-ed25519 AAAA root@b1", true),
            ("from=\"b1\" ssh-ed25519 AAAA root@B1.example.org\r", true),
            ("ssh-ed25519 AAAA root@b2", true),
            ("ssh-ed25519 AAAA root@b2.example.com", false),
            ("# ssh-ed25519 AAAA root@b1", false),
            ("ssh-ed25519 AAAA root@b10", false),
            ("ssh-ed25519 AAAA root@b3", false),
            ("ssh-ed25519 AAAA root@b4", false),
            ("ssh-ed25519 AAAA root@s1", false),
            ("ssh-ed25519 AAAA root@s2", false),
        ] {
            write("root/.ssh/authorized_keys", &format!("\n{line}\n"));
            let found = root_key_problems(here.path(), here.path());
            let lines = Vec::from_iter(found.iter().filter_map(|problem| problem.line));
            assert_eq!(lines, Vec::from_iter(is_reported.then_some(2)), "{line}");
        }
    }
}
