//! The names and paths that differ between Linux distributions.

use std::fs;
use std::path::Path;

/// A family of distributions.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Distribution {
    /// Also Ubuntu.
    Debian,
    /// Enterprise Linux and Fedora.
    RedHat,
    Suse,
    Other,
}

impl Distribution {
    pub fn of_this_host() -> Self {
        let read = |path| fs::read_to_string(path).ok();
        Self::parse(&OS_RELEASE.into_iter().find_map(read).unwrap_or_default())
    }

    /// Parses os-release(5).
    fn parse(text: &str) -> Self {
        let values = text.lines().filter_map(|line| {
            line.strip_prefix("ID=")
                .or_else(|| line.strip_prefix("ID_LIKE="))
        });
        values
            .flat_map(|value| value.split([' ', '"', '\'']))
            .find_map(|id| match id {
                "debian" | "ubuntu" => Some(Self::Debian),
                "rhel" | "centos" | "fedora" => Some(Self::RedHat),
                "suse" | "opensuse" | "sles" => Some(Self::Suse),
                _ => None,
            })
            .unwrap_or(Self::Other)
    }

    /// Returns the remedy for a missing Perl module, such as `Encode::Locale`.
    pub fn install_perl_module(self, module: &str) -> String {
        match self {
            Self::Debian => {
                let name = module.to_lowercase().replace("::", "-");
                format!("run: apt-get install lib{name}-perl")
            }
            Self::RedHat => format!("run: dnf install 'perl({module})'"),
            Self::Suse => format!("run: zypper install 'perl({module})'"),
            Self::Other => "install it".to_owned(),
        }
    }

    /// Returns the remedy for a missing JavaScript library, such as `jquery`.
    pub fn install_script_library(self, name: &str) -> String {
        match self {
            Self::Debian => format!("run: apt-get install libjs-{name}"),
            Self::RedHat | Self::Suse | Self::Other => format!("install the library {name}"),
        }
    }

    /// Returns the systemd unit that runs x2gocleansessions.
    pub fn x2goserver_unit(self) -> &'static str {
        match self {
            Self::RedHat => "x2gocleansessions",
            Self::Debian | Self::Suse | Self::Other => "x2goserver",
        }
    }

    /// Returns whether PAM is known to reject `@include`, which is an extension of Debian.
    pub fn lacks_pam_at_include(self) -> bool {
        matches!(self, Self::RedHat | Self::Suse)
    }
}

/// Returns the file with the root certificates that this host trusts.
pub fn system_roots() -> &'static Path {
    first_bundle(Path::exists)
}

/// Without any bundle, returns the most common one, for the error message.
fn first_bundle(exists: impl Fn(&Path) -> bool) -> &'static Path {
    let bundles = CA_BUNDLES.map(Path::new);
    let [usual, ..] = bundles;
    let found = bundles.into_iter().find(|bundle| exists(bundle));
    found.unwrap_or(usual)
}

/// Returns whether SELinux refuses what its policy does not allow.
pub fn selinux_enforces() -> bool {
    fs::read_to_string("/sys/fs/selinux/enforce").is_ok_and(|mode| mode.trim() == "1")
}

/// The folders in which distributions install the programs of x2goserver.
pub const X2GOSERVER_FOLDERS: [&str; 4] = [
    "/usr/bin",
    "/usr/lib/x2go",
    "/usr/lib64/x2go",
    "/usr/libexec/x2go",
];

const OS_RELEASE: [&str; 2] = ["/etc/os-release", "/usr/lib/os-release"];

/// Of Debian, Red Hat and SUSE.
const CA_BUNDLES: [&str; 3] = [
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
    "/etc/ssl/ca-bundle.pem",
];

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::{Distribution, first_bundle};

    #[test]
    fn advice_fits_the_family_of_a_distribution() {
        let apt = ("run: apt-get install libfile-which-perl", "x2goserver");
        let dnf = ("run: dnf install 'perl(File::Which)'", "x2gocleansessions");
        let zypper = ("run: zypper install 'perl(File::Which)'", "x2goserver");
        let neutral = ("install it", "x2goserver");
        for (os_release, expected) in [
            ("VERSION_ID=\"13\"\nID=debian\n", apt),
            ("ID=linuxmint\nID_LIKE='ubuntu debian'\n", apt),
            ("ID=\"rocky\"\nID_LIKE=\"rhel centos fedora\"\n", dnf),
            ("ID=fedora\n", dnf),
            ("ID=\"opensuse-leap\"\nID_LIKE=\"suse opensuse\"\n", zypper),
            ("ID=arch\nVARIANT_ID=debian\n#ID=debian\n", neutral),
            ("", neutral),
        ] {
            let found = Distribution::parse(os_release);
            let remedy = found.install_perl_module("File::Which");
            assert_eq!(
                (remedy.as_str(), found.x2goserver_unit()),
                expected,
                "{os_release}"
            );
        }
    }

    #[test]
    fn bundle_that_exists_is_used() {
        for (folder, expected) in [
            ("/etc", "/etc/ssl/certs/ca-certificates.crt"),
            (
                "/etc/pki",
                "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",
            ),
            ("/nowhere", "/etc/ssl/certs/ca-certificates.crt"),
        ] {
            let found = first_bundle(|bundle| bundle.starts_with(folder));
            assert_eq!(found, Path::new(expected));
        }
    }
}
