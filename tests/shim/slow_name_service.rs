//! Test of logins with a slow name service, simulated by an NSS module in the sandbox.

use proto::v1;
use tokio::task::JoinSet;

use crate::temporary_keys::{Server, key, keys_by_command, outcome};

/// Installs an NSS module before `files`. It finds no user, after a delay of 0.1 s.
const SLOW: &str = r#"
cat >/home/slow.c <<'END'
#include <nss.h>
#include <pwd.h>
#include <unistd.h>
enum nss_status _nss_slow_getpwnam_r(const char *n, struct passwd *p, char *b, size_t l, int *e)
{ usleep(100000); return NSS_STATUS_NOTFOUND; }
END
cc -shared -fPIC -o /usr/lib/libnss_slow.so.2 /home/slow.c
echo 'passwd: slow files' >/home/nsswitch.conf
mount --bind /home/nsswitch.conf /etc/nsswitch.conf
getent passwd alice >/dev/null"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn concurrent_requests_get_keys_with_slow_lookups() {
    let server = Server::up_with(keys_by_command);
    server.sandbox.root_script(SLOW);
    let mut requests = JoinSet::new();
    for number in 0..20u8 {
        let mut client = server.client();
        requests.spawn(async move {
            let user = ["alice", "bob"][usize::from(number % 2)];
            outcome(&mut client, user, key(number, 20)).await
        });
    }
    let outcomes = requests.join_all().await;
    let n_installed = outcomes
        .iter()
        .filter(|outcome| **outcome == v1::KeyOutcome::Installed)
        .count();
    assert_eq!(n_installed, 20, "{outcomes:?}");
}
