//! Temporary keys with the real agent and the real setuid program.

use std::fs;
use std::path::PathBuf;
use std::time::Instant;

use pki::Role;
use proto::v1;
use proto::v1::agent_client::AgentClient;
use tests::binaries;
use tests::config::AgentConfig;
use tests::process::{Process, command, field, run};
use tests::session_db::SessionDatabase;
use tests::site::LoopbackSite;
use tests::wait::{Progress, wait_until};
use tokio::task::JoinSet;
use tonic::transport::Channel;

use crate::sandbox::{BROKER, PROGRAM, Sandbox};

/// Changes the configuration of an agent.
pub(crate) type Configure = fn(AgentConfig, &LoopbackSite) -> AgentConfig;

/// Lets an agent keep its keys for sshd's `AuthorizedKeysCommand`.
pub(crate) fn keys_by_command(config: AgentConfig, site: &LoopbackSite) -> AgentConfig {
    config
        .set("keys", "command")
        .set("keys_socket", site.path("run/keys.sock"))
}

/// A sandbox with an agent that runs as the broker's account.
pub(crate) struct Server {
    pub(crate) sandbox: Sandbox,
    pub(crate) agent: Option<Process>,
    pub(crate) folder: PathBuf,
    pub(crate) site: LoopbackSite,
}

impl Server {
    /// Starts an agent with the default settings.
    pub(crate) fn up() -> Self {
        Self::up_with(|config, _| config)
    }

    pub(crate) fn up_with(configure: Configure) -> Self {
        let sandbox = Sandbox::up();
        let site = LoopbackSite::create();
        let folder = site.path("");
        let config = configure(site.agent("s1", &[]).set("agent_program", PROGRAM), &site);
        site.write("agentd.toml", &config);
        fs::create_dir(site.path("run")).unwrap();
        SessionDatabase::create(&site.session_database("s1"), "s1").unwrap();
        run(command("chmod").arg("755").arg(&folder)).unwrap();
        for own in ["agent-s1", "s1-state", "run", "s1-x2go_sessions"] {
            run(command("chown").args(["-R", "990:990"]).arg(site.path(own))).unwrap();
        }
        let mut server = Self {
            sandbox,
            agent: None,
            folder,
            site,
        };
        server.start();
        server
    }

    fn start(&mut self) {
        let mut agentd = self.sandbox.enter(BROKER);
        agentd.arg(binaries::binary("x2gobroker-agentd").unwrap());
        agentd.arg("--config").arg(self.site.path("agentd.toml"));
        let mut agent = self.site.start("agentd", &mut agentd);
        agent.wait_for_log(&["agent started"]).unwrap();
        self.agent = Some(agent);
    }

    pub(crate) fn client(&self) -> AgentClient<Channel> {
        let line = self.log_lines(&["agent started"]).pop().unwrap();
        let address = field(&line, "address").parse().unwrap();
        self.site.client(Role::Broker, address)
    }

    /// Returns the journal of the temporary keys.
    fn journal(&self) -> String {
        fs::read_to_string(self.site.path("s1-state/keys")).unwrap()
    }

    /// Waits until the journal contains no key.
    fn wait_until_journal_is_empty(&self) {
        wait_until(|| Progress::when(self.journal().lines().count() == 2, || self.journal()));
    }

    pub(crate) fn log_lines(&self, words: &[&str]) -> Vec<String> {
        self.agent.as_ref().unwrap().log_lines(words)
    }

    fn keys_of(&self, user: &str) -> String {
        let file = format!("/home/{user}/.x2go/authorized_keys");
        self.sandbox
            .root_script(&format!("cat {file} 2>/dev/null || true"))
    }

    fn wait_until_no_keys(&self, user: &str) {
        wait_until(|| {
            let keys = self.keys_of(user);
            Progress::when(keys.is_empty(), || keys)
        });
    }
}

pub(crate) fn key(number: u8, seconds: u32) -> v1::KeyGrant {
    let letter = char::from(b'A' + number % 26);
    let data = letter.to_string().repeat(41);
    v1::KeyGrant {
        public_key: format!("ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAII{data}I me@here"),
        client: "10.77.0.20".to_owned(),
        file: "%h/.x2go/authorized_keys".to_owned(),
        seconds,
    }
}

pub(crate) async fn outcome(
    client: &mut AgentClient<Channel>,
    user: &str,
    key: v1::KeyGrant,
) -> v1::KeyOutcome {
    let request = v1::AddKeyRequest {
        is_for_password_alone: false,
        has_other_type: false,
        node: "s1".to_owned(),
        user: user.to_owned(),
        key: Some(key),
        proof: None,
    };
    client.add_key(request).await.unwrap().into_inner().key()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn key_is_removed_when_it_expires_even_if_agent_was_killed() {
    let mut server =
        Server::up_with(|config, _| config.set("keys_from", true).set("keys_expiry", "on"));
    let own = "ssh-rsa AAAA of alice\n";
    server.sandbox.root_script(&format!(
        "install -d -o 2001 -g 2001 /home/alice/.x2go
         printf '{own}' >/home/alice/.x2go/authorized_keys
         chown 2001:2001 /home/alice/.x2go/authorized_keys"
    ));
    let mut client = server.client();
    let start_time = now();
    let installed = outcome(&mut client, "alice", key(1, 3)).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    let keys = server.keys_of("alice");
    let ours = keys.strip_prefix(own).unwrap();
    println!("{ours}");
    let start = "no-X11-forwarding,no-user-rc,from=\"10.77.0.20\",expiry-time=\"20";
    assert!(ours.starts_with(start), "{ours}");
    assert!(ours.contains(" x2gobroker-temporary:s1:"), "{ours}");
    assert_eq!(ours.lines().count(), 1);
    // The agent is killed and restarted before bob's key is due.
    let installed = outcome(&mut client, "bob", key(2, 10)).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    wait_until(|| {
        let keys = server.keys_of("alice");
        Progress::when(keys == own, || keys)
    });
    println!("alice's key was removed after {:.1?}", start_time.elapsed());

    server.agent.take().unwrap().kill().unwrap();
    assert_eq!(server.keys_of("bob").lines().count(), 1);
    server.start();
    server.wait_until_no_keys("bob");
    println!("bob's key was removed after {:.1?}", start_time.elapsed());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn refused_users_get_no_key() {
    let server = Server::up();
    let mut client = server.client();
    for user in ["root", "small", "rooted", "nobody_of_that_name"] {
        let refused = outcome(&mut client, user, key(1, 20)).await;
        assert_eq!(refused, v1::KeyOutcome::Refused, "{user}");
    }
    let invalid = v1::KeyGrant {
        public_key: "ssh-rsa AAAA".to_owned(),
        ..key(1, 20)
    };
    let refused = outcome(&mut client, "alice", invalid).await;
    assert_eq!(refused, v1::KeyOutcome::Refused);
    server.wait_until_journal_is_empty();
    assert_eq!(
        server
            .sandbox
            .root_script("find /home /root/.x2go -name authorized_keys 2>/dev/null || true"),
        ""
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn inaccessible_key_file_leaves_no_journal_entry() {
    let server = Server::up();
    // alice's key folder is a symbolic link that she made; bob's disk is full.
    server.sandbox.root_script(
        "install -d -o 2001 /home/alice/real
         ln -s real /home/alice/.x2go; chown -h 2001:2001 /home/alice/.x2go
         mount -t tmpfs -o size=64k,mode=700,uid=2002,gid=2002 small /home/bob
         install -d -o 2002 /home/bob/.x2go; install -o 2002 /dev/null /home/bob/.x2go/authorized_keys
         head -c 1M /dev/zero >/home/bob/fill 2>/dev/null || true",
    );
    let mut client = server.client();
    for user in ["alice", "bob"] {
        let failed = outcome(&mut client, user, key(1, 20)).await;
        assert_eq!(failed, v1::KeyOutcome::Failed, "{user}");
        server.wait_until_journal_is_empty();
    }
    assert_eq!(server.log_lines(&["not removed"]), Vec::<String>::new());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn key_in_unavailable_home_is_removed_when_home_is_back() {
    let mut server = Server::up();
    let mut client = server.client();
    let installed = outcome(&mut client, "alice", key(1, 3)).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    server.sandbox.root_script("mv /home/alice /home/away");
    let agent = server.agent.as_mut().unwrap();
    let reason = ["not removed", "opening the home"];
    agent.wait_for_log(&reason).unwrap();
    let journal = server.journal();
    assert!(journal.contains("\talice\t"), "{journal}");
    server.sandbox.root_script("mv /home/away /home/alice");
    assert_eq!(server.keys_of("alice").lines().count(), 1);
    server.wait_until_no_keys("alice");
    server.wait_until_journal_is_empty();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn agent_installs_keys_for_its_own_node_and_counts_them() {
    let server = Server::up();
    let mut client = server.client();
    let installed = outcome(&mut client, "alice", key(1, 0)).await;
    assert_eq!(installed, v1::KeyOutcome::Installed);
    let elsewhere = v1::AddKeyRequest {
        is_for_password_alone: false,
        has_other_type: false,
        node: "s2".to_owned(),
        user: "alice".to_owned(),
        key: Some(key(2, 0)),
        proof: None,
    };
    assert!(client.add_key(elsewhere).await.is_err());
    let status = client.status(v1::StatusRequest {}).await;
    let status = status.unwrap().into_inner();
    assert!(status.installs_keys, "{status:?}");
    assert_eq!(status.temporary_keys, 1);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "needs root"]
async fn two_hundred_concurrent_keys_are_installed_and_removed() {
    let server = Server::up();
    server.sandbox.root_script(HUNDRED_USERS);
    let client = server.client();
    let start = now();
    let mut requests = JoinSet::new();
    for number in 0..200u8 {
        let mut client = client.clone();
        requests.spawn(async move {
            let user = format!("user{}", 1 + number / 2);
            let mut tries = 0;
            // Retry: a busy machine may exceed ADD_KEY_TIMEOUT with so many keys.
            while outcome(&mut client, &user, key(number % 2, 10)).await
                != v1::KeyOutcome::Installed
            {
                tries += 1;
                assert!(tries < 10, "{user}");
            }
            tries
        });
    }
    let tries: u32 = requests.join_all().await.into_iter().sum();
    println!(
        "200 keys installed after {:.1?} with {tries} retries",
        start.elapsed()
    );
    let n_lines = |server: &Server| {
        let lines = "cat /home/user*/.x2go/authorized_keys | wc -l";
        server.sandbox.root_script(lines).trim().to_owned()
    };
    assert_eq!(n_lines(&server), "200");
    wait_until(|| {
        let left = n_lines(&server);
        Progress::when(left == "0", || left)
    });
    println!("removed after {:.1?}", start.elapsed());
    let mut errors = server.log_lines(&[" ERROR "]);
    // This agent has no seeds.
    errors.retain(|line| !line.contains("no broker is known"));
    assert!(errors.is_empty(), "{errors:?}");
}

#[expect(clippy::disallowed_methods, reason = "the tests print measurements")]
fn now() -> Instant {
    Instant::now()
}

/// Creates the accounts user1 to user100 with their homes.
const HUNDRED_USERS: &str = "
    for n in $(seq 100); do
        echo \"user$n:x:$((3000 + n)):100::/home/user$n:/bin/bash\"
        install -d -o $((3000 + n)) -g 100 /home/user$n
    done >/home/more
    cat /home/more >>/etc/passwd";
