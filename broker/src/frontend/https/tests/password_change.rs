//! Tests of `setpass` with a hook script.

use std::os::unix::fs::PermissionsExt;

use tokio::net::UnixListener;

use super::FrontendSite;
use crate::auth::testing::{Farm, serve_passwords};

#[tokio::test]
#[ignore = "needs root"]
async fn script_can_reject_a_password_change() {
    let scripts = tempfile::tempdir().unwrap();
    let text = "#!/bin/sh\nread -r request\ncase $request in\n\
                *'\"user\":\"kiosk\"'*) echo '{\"refuse\": \"not the kiosk\"}';;\n\
                *'\"authenticated\":true'*) :> $0.asked;;\nesac\n";
    let script = scripts.path().join("check");
    std::fs::write(&script, text).unwrap();
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).unwrap();
    let farm = Farm::new("lab");
    let listener = UnixListener::bind(farm.socket()).unwrap();
    let (password, _service) = serve_passwords(listener, "first");
    let config = format!(
        "[global]\nallow-password-change = true\npost_auth_scripts = check\n\
         [http]\nrefusal = 401\n[scripts]\ndirectory = {}\n",
        scripts.path().display()
    );
    let site = FrontendSite::in_farm(&farm, &config, "[a]\nhost=s1\n");
    let change = async |user: &str, old: &str| {
        let form = format!("task=setpass&user={user}&password={old}&newpass=second");
        let got = site.post("/plain/", &form).await;
        let kept = String::from_utf8(password.lock().unwrap().clone()).unwrap();
        (got.head[..3].to_owned(), got.body, kept)
    };

    let (status, _, kept) = change("kiosk", "first").await;
    assert_eq!((status.as_str(), kept.as_str()), ("401", "first"));
    let (status, _, kept) = change("alice", "wrong").await;
    assert_eq!((status.as_str(), kept.as_str()), ("401", "first"));
    assert!(!scripts.path().join("check.asked").exists());
    let (status, body, kept) = change("alice", "first").await;
    assert_eq!((status.as_str(), kept.as_str()), ("200", "second"));
    assert!(body.contains("Access granted"), "{body}");
    assert!(scripts.path().join("check.asked").exists());
}
