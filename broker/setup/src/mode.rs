//! The decision of what a run without `--from` does to this host.

use anyhow::{Result, bail, ensure};
use pki::CaLocation;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mode {
    /// Creates a CA, and continues as [`Self::JoinOwnCa`].
    CreateFarm,
    /// Gives this host its missing roles, and prints a token for the next server.
    JoinOwnCa,
    /// Changes only what the options name.
    Change,
}

/// What the options ask for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Request {
    Farm,
    BrowserDesktops,
    Certificate,
    /// A certificate, with an option that only makes sense in a farm.
    CertificateAndFarm,
    CertificateOnly,
}

/// How far this host is set up.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The broker is in no farm, and serves no HTTPS.
    New,
    /// The broker serves HTTPS outside of any farm.
    Standalone,
    /// The broker is in a farm, but the host lacks another role.
    Joined,
    Complete,
}

pub(crate) fn decide(
    request: Request,
    progress: Progress,
    ca: &CaLocation,
    has_ca_package: bool,
) -> Result<Mode> {
    let is_change = match (request, progress) {
        (Request::Farm, _) => false,
        (Request::CertificateOnly, _) | (_, Progress::Complete) => true,
        (Request::BrowserDesktops, Progress::Joined) => *ca != CaLocation::Here,
        (Request::BrowserDesktops, _) => false,
        (_, Progress::Joined) => true,
        // With a CA here, an earlier run was interrupted.
        (Request::Certificate, Progress::Standalone) if *ca != CaLocation::Here => true,
        (Request::Certificate, _) => !has_ca_package,
        (Request::CertificateAndFarm, _) => !has_ca_package && *ca != CaLocation::Nowhere,
    };
    let mode = match ca {
        _ if is_change => return Ok(Mode::Change),
        CaLocation::Nowhere => Mode::CreateFarm,
        CaLocation::Here => Mode::JoinOwnCa,
        CaLocation::Elsewhere(member) => bail!(
            "this host is a member of a farm whose CA is elsewhere; to copy another broker, add --from BROKER; \
             to leave that farm, run x2gobrokerctl retire, or, if its CA is gone, remove {}",
            member.display()
        ),
    };
    ensure!(
        has_ca_package,
        "/usr/sbin/x2gobroker-ca is missing; install the package x2gobroker-ca"
    );
    Ok(mode)
}

#[cfg(test)]
mod tests {
    use pki::CaLocation;

    use super::Progress::{Complete, Joined, New, Standalone};
    use super::Request::{BrowserDesktops, Certificate, CertificateAndFarm, CertificateOnly, Farm};
    use super::{Mode, decide};

    #[test]
    fn farm_is_created_or_extended_only_on_request() {
        let elsewhere = || CaLocation::Elsewhere("member".into());
        // The columns of the table, each with or without the package of the CA.
        let hosts = [
            (CaLocation::Nowhere, true),
            (CaLocation::Nowhere, false),
            (CaLocation::Here, true),
            (elsewhere(), true),
            (elsewhere(), false),
        ];
        let any = &[New, Standalone, Joined, Complete][..];
        for (request, states, expected) in [
            (Farm, any, "create refuse join refuse refuse"),
            (
                BrowserDesktops,
                &[New, Standalone],
                "create refuse join refuse refuse",
            ),
            (
                BrowserDesktops,
                &[Joined],
                "change change join change change",
            ),
            (
                BrowserDesktops,
                &[Complete],
                "change change change change change",
            ),
            (Certificate, &[New], "create change join refuse change"),
            (
                Certificate,
                &[Standalone],
                "change change join change change",
            ),
            (
                Certificate,
                &[Joined, Complete],
                "change change change change change",
            ),
            (
                CertificateAndFarm,
                &[New, Standalone],
                "create refuse join refuse change",
            ),
            (
                CertificateAndFarm,
                &[Joined, Complete],
                "change change change change change",
            ),
            (CertificateOnly, any, "change change change change change"),
        ] {
            for &progress in states {
                let found = hosts.each_ref().map(|(ca, has_package)| {
                    match decide(request, progress, ca, *has_package) {
                        Ok(Mode::CreateFarm) => "create",
                        Ok(Mode::JoinOwnCa) => "join",
                        Ok(Mode::Change) => "change",
                        Err(_) => "refuse",
                    }
                });
                assert_eq!(found.join(" "), expected, "{request:?} {progress:?}");
            }
        }
    }
}
