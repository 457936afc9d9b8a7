//! A replica that belongs to no farm yet, for example after an update from x2gobroker 0.0.4.3.
//!
//! All parts of a replica need an identity. A standalone one issues itself a certificate that no
//! other member trusts, and serves clients without agents.

use std::fs::Permissions;
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{fs, io};

use anyhow::{Context as _, Result};
use pki::{FarmName, IssueRequest, Role};
use runtime::Clock;

use crate::config::{GossipTiming, MeshConfig};

/// Issues a certificate to this replica, and returns the settings with which it contacts no other
/// member.
pub(super) fn standalone_mesh(config: &MeshConfig, clock: &Clock) -> Result<MeshConfig> {
    let identity = match issue(&config.state_directory.join("standalone"), config, clock) {
        Err(error) if runtime::is_disk_full(&*error) => {
            // Only its owner can enter it. systemd removes it when the service stops.
            let mut folder = tempfile::Builder::new();
            folder
                .prefix("x2gobroker")
                .permissions(Permissions::from_mode(0o700));
            let in_memory = folder.tempdir_in("/dev/shm").context(error)?;
            issue(&in_memory.keep().join("standalone"), config, clock)?
        }
        issued => issued?,
    };
    Ok(MeshConfig {
        identity,
        listen: SocketAddr::new(Ipv4Addr::LOCALHOST.into(), config.listen.port()),
        advertise: None,
        // There are no other members to wait for.
        gossip: GossipTiming::Local,
        ..config.clone()
    })
}

/// Returns the folder with the new certificate. It is new at each start, so it never has to be renewed.
fn issue(dir: &Path, config: &MeshConfig, clock: &Clock) -> Result<PathBuf> {
    remove(dir)?;
    let ca = dir.join("ca");
    let identity = dir.join("identity");
    pki::init_ca(&ca, &FarmName::parse("standalone")?, clock)?;
    let request = IssueRequest {
        validity: VALIDITY,
        ..IssueRequest::new(Role::Broker, config.node.clone())
    };
    pki::issue(&ca, &request, &identity, clock)?;
    remove(&ca)?;
    Ok(identity)
}

fn remove(path: &Path) -> Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(error).with_context(|| format!("{} can't be removed", path.display()))
        }
        _ => Ok(()),
    }
}

/// Longer than any process runs. The certificate ends with that of its CA at the latest.
const VALIDITY: Duration = Duration::from_secs(10 * 365 * 24 * 3600);
