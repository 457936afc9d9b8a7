//! The broker's part of single sign-on, with an authservice that takes each code as the name of its user.

use std::io::{Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixListener;
use std::sync::{Arc, Mutex};
use std::thread;

use proto::v1::{ProofBasis, SignOnAnswer, SignOnResult};
use proto::{PamAnswer, PamQuestion, PamVerdict};
use runtime::locked;
use tests::config::BrokerConfig;
use tests::http::{HttpClient, HttpResponse, connect_from};
use tests::process::run;
use tests::site::LoopbackSite;
use tests::wait::{Progress, wait_until};

use crate::small_farm::{Plan, SmallFarm};

#[test]
fn callback_needs_the_cookie_and_the_state_of_one_attempt() {
    let (farm, codes) = up(PLAN);
    let [own, other] = [(); 2].map(|()| Attempt::begin(farm.http, "", "same-origin"));
    let forged = other.cookie.replace(&other.state, &own.state);
    for cookie in ["", &other.cookie, &forged] {
        let attempt = Attempt {
            cookie: cookie.to_owned(),
            ..own.clone()
        };
        assert_stops(&attempt.finish("code=alice"), "not begun in this browser");
    }
    let cancelled = own.finish("code=alice&error=access_denied&error_description=Call+0900");
    assert_stops(&cancelled, "was cancelled");
    assert!(!cancelled.text().contains("0900"));
    assert!(locked(&codes).is_empty());

    let granted = own.finish("code=alice");
    assert_eq!(granted.header("location"), Some("./"));
    let [login, removal] = cookies(&granted)[..] else {
        panic!("{granted:?}")
    };
    assert!(
        login.ends_with("; Secure") && removal.contains("Max-Age=0"),
        "{granted:?}"
    );
    let list = farm
        .client()
        .get_with("/sessions/", &[&format!("Cookie: {login}")])
        .unwrap()
        .text();
    for expected in [
        "<span>alice</span>",
        ">Physics / Labs</h3>",
        ">Optics</a>",
        "Lasers, &#60;lenses&#62;",
    ] {
        assert!(list.contains(expected), "{expected}: {list}");
    }
    assert_stops(&own.finish("code=alice"), "could not be confirmed");
}

#[test]
fn refusals_name_the_user_to_the_user_and_to_operators() {
    let (farm, _codes) = up(PLAN);
    let attempt = Attempt::begin(farm.http, "?profile=optics", "same-origin");
    let refused = attempt.finish("code=no-such-user");
    assert_stops(&refused, "“no-such-user”, but there is no user account");
    assert!(refused.text().contains("href=\"sign-on?profile=optics\""));
    let explained = run(farm
        .site
        .ctl(&[farm.seed])
        .args(["explain", "no-such-user"]))
    .unwrap();
    assert!(
        explained.contains("after single sign-on: not found"),
        "{explained}"
    );
    assert_stops(
        &attempt.finish("code=bob"),
        "“bob”, but this account has no access",
    );
}

#[test]
fn link_to_a_desktop_survives_but_other_sites_cannot_open_it() {
    let (farm, codes) = up(PLAN);
    let linked = farm
        .client()
        .get_with(
            "/sessions/desktop?profile=optics",
            &["Sec-Fetch-Site: cross-site"],
        )
        .unwrap();
    assert!(linked.text().contains("href=\"sign-on?profile=optics\""));
    let first = farm
        .client()
        .get("/sessions/sign-on?profile=optics")
        .unwrap();
    assert_eq!(
        first.header("location"),
        Some("https://desk.test/sessions/authorize?profile=optics")
    );
    for (site, opens) in [("same-origin", true), ("cross-site", false)] {
        locked(&codes).clear();
        let page = Attempt::begin(farm.http, "?profile=optics", site)
            .finish("code=alice")
            .text();
        assert!(page.contains("href=\"desktop?profile=optics\""), "{page}");
        assert_eq!(page.contains("refresh"), opens, "{page}");
    }
}

#[test]
fn refusal_asks_the_provider_for_a_new_login_until_one_succeeds() {
    let (farm, _codes) = up(PLAN);
    let is_kept = |answer: &HttpResponse| {
        let cookie = cookies(answer)
            .into_iter()
            .find(|cookie| cookie.starts_with(NEW_LOGIN));
        cookie.map(|cookie| !cookie.contains("Max-Age=0"))
    };
    let mut attempt = Attempt::begin(farm.http, "", "same-origin");
    assert_eq!(is_kept(&attempt.finish("code=no-such-user")), Some(true));
    for cookie in [NEW_LOGIN, "other=1"] {
        let answer = farm
            .client()
            .get_with("/sessions/authorize", &[&format!("Cookie: {cookie}")])
            .unwrap();
        assert_eq!(
            answer
                .header("location")
                .unwrap()
                .ends_with("&prompt=login"),
            cookie == NEW_LOGIN
        );
    }
    attempt.cookie += &format!("; {NEW_LOGIN}");
    assert_eq!(is_kept(&attempt.finish("error=access_denied")), None);
    assert_eq!(is_kept(&attempt.finish("code=alice")), Some(false));
}

#[test]
fn logins_of_one_browser_end_together_and_the_provider_asks_again() {
    let (farm, codes) = up(PLAN);
    let log_in = |earlier: &str| {
        locked(&codes).clear();
        let mut attempt = Attempt::begin(farm.http, "", "same-origin");
        attempt.cookie += &format!("; {earlier}");
        let granted = attempt.finish("code=alice");
        cookies(&granted)[0].split(';').next().unwrap().to_owned()
    };
    let get = |path: &str, cookie: &str| {
        let answer = farm
            .client()
            .get_with(path, &[&format!("Cookie: {cookie}")]);
        answer.unwrap()
    };
    let [first, of_other_browser] = ["a=1", "a=2"].map(log_in);
    let second = log_in(&first);
    let mut cancelled = Attempt::begin(farm.http, "", "same-origin");
    cancelled.cookie += &format!("; {second}");
    let form = cancelled.finish("error=access_denied").text();
    assert!(form.contains("still logged in as: <b>alice"), "{form}");

    let mut stream = TcpStream::connect(farm.http).unwrap();
    let head = format!("Host: broker\r\nSec-Fetch-Site: same-origin\r\nCookie: {first}");
    write!(stream, "POST /sessions/logout HTTP/1.1\r\n{head}\r\n\r\n").unwrap();
    stream.read_exact(&mut [0]).unwrap();
    for (cookie, has_ended) in [(first, true), (second, true), (of_other_browser, false)] {
        let page = get("/sessions/", &cookie).text();
        assert_eq!(!page.contains("Log out"), has_ended, "{page}");
        let answer = get("/sessions/authorize", &cookie);
        let location = answer.header("location").unwrap();
        assert_eq!(location.ends_with("&prompt=login"), has_ended);
    }
}

#[test]
fn abandoned_attempts_do_not_pile_up() {
    let (farm, _codes) = up(PLAN);
    let attempts = [(); 4].map(|()| Attempt::begin(farm.http, "", "none"));
    let sent = format!(
        "Cookie: {}",
        attempts.clone().map(|it| it.cookie).join("; ")
    );
    let answer = farm
        .client()
        .get_with("/sessions/authorize", &[&sent])
        .unwrap();
    let [removal, _new] = cookies(&answer)[..] else {
        panic!("{answer:?}")
    };
    assert!(
        removal.contains(&format!("{}=; Max-Age=0", attempts[0].state)),
        "{removal}"
    );
}

#[test]
fn sign_on_does_not_get_around_the_access_code() {
    let (farm, _codes) = up(Plan {
        broker: |config, site| {
            (PLAN.broker)(config, site)
                .set("global", "require-cookie", true)
                .set("global", "my-cookie", "code")
        },
        ..PLAN
    });
    assert_stops(
        &farm.client().get("/sessions/authorize").unwrap(),
        "does not work",
    );
}

#[test]
fn false_callbacks_from_one_address_do_not_hold_up_another() {
    let (farm, codes) = up(PLAN);
    let attempt = Attempt::begin(farm.http, "", "none");
    let Attempt { state, cookie, .. } = &attempt;
    let request = format!(
        "GET /sessions/callback?state={state}&code=false HTTP/1.1\r\nHost: desk.test\r\nCookie: {cookie}\r\n\r\n"
    );
    let send = |_| {
        let mut stream = connect_from([127, 0, 0, 2], farm.http).unwrap();
        let _or_refused = stream.write_all(request.as_bytes());
        stream
    };
    let _waiting = Vec::from_iter((0..200).map(send));
    wait_until(|| Progress::when(locked(&codes).len() >= 4, String::new));
    (0..800).map(send).for_each(drop);
    assert_eq!(attempt.finish("code=alice").header("location"), Some("./"));
    assert_eq!(
        *locked(&codes),
        ["false", "false", "false", "false", "alice"]
    );
}

#[test]
fn page_shows_the_site_as_text_and_image_and_takes_no_password() {
    let (farm, _codes) = up(PLAN);
    let mut client = farm.client();
    let page = client.get("/sessions/").unwrap().text();
    for expected in [
        "<h1>R&#38;D desktops</h1>",
        "src=\"logo\"",
        "&#60;b&#62;Staff only\n100 % of the time",
    ] {
        assert!(page.contains(expected), "{expected}: {page}");
    }
    assert!(!page.contains("<form"), "{page}");
    assert_eq!(client.get("/sessions/login-socket").unwrap().status, 404);
    let logo = client.get("/sessions/logo").unwrap();
    assert_eq!(logo.text(), "<svg/>");
    assert_eq!(logo.header("content-type"), Some("image/svg+xml"));
    assert!(
        logo.header("content-security-policy")
            .unwrap()
            .contains("sandbox")
    );
}

/// A browser that is at the provider.
#[derive(Clone)]
struct Attempt {
    broker: SocketAddr,
    state: String,
    cookie: String,
}

impl Attempt {
    fn begin(broker: SocketAddr, query: &str, site: &str) -> Self {
        let answer = HttpClient::new(broker)
            .get_with(
                &format!("/sessions/authorize{query}"),
                &[&format!("Sec-Fetch-Site: {site}")],
            )
            .unwrap();
        let mut fields = answer.header("location").unwrap().split('&');
        Self {
            broker,
            state: fields
                .find_map(|field| field.strip_prefix("state="))
                .unwrap()
                .to_owned(),
            cookie: cookies(&answer)[0].split(';').next().unwrap().to_owned(),
        }
    }

    fn finish(&self, query: &str) -> HttpResponse {
        let path = format!("/sessions/callback?state={}&{query}", self.state);
        HttpClient::new(self.broker)
            .get_with(&path, &[&format!("Cookie: {}", self.cookie)])
            .unwrap()
    }
}

fn cookies(answer: &HttpResponse) -> Vec<&str> {
    let headers = answer
        .headers
        .iter()
        .filter(|(name, _)| name == "set-cookie");
    headers.map(|(_, value)| value.as_str()).collect()
}

/// The answer explains, offers help, logs nobody in, and leads nowhere by itself.
#[track_caller]
fn assert_stops(answer: &HttpResponse, text: &str) {
    let page = answer.text();
    assert!(
        page.contains(text) && page.contains("mailto:help@desk.test"),
        "{page}"
    );
    assert!(answer.status >= 400 && !page.contains("refresh"), "{page}");
    assert!(
        cookies(answer)
            .iter()
            .all(|cookie| cookie.contains("Max-Age=0") || cookie.starts_with(NEW_LOGIN))
    );
}

/// Returns the farm, and the codes that have reached its authservice. The code `false` never gets an answer.
fn up(plan: Plan) -> (SmallFarm, Arc<Mutex<Vec<String>>>) {
    let site = LoopbackSite::create();
    let socket = site.path("authservice");
    let listener = UnixListener::bind(&socket).unwrap();
    site.write(
        "defaults.conf",
        &BrokerConfig::default().set("common", "X2GOBROKER_AUTHSERVICE_SOCKET", socket.display()),
    );
    let codes = Arc::<Mutex<Vec<String>>>::default();
    let seen = Arc::clone(&codes);
    thread::spawn(move || {
        let mut unanswered = Vec::new();
        for mut stream in listener.incoming().flatten() {
            let mut question = Vec::new();
            stream.read_to_end(&mut question).unwrap();
            match answer(PamQuestion::read(&question).unwrap(), &mut locked(&seen)) {
                Some(answer) => drop(stream.write_all(&answer.to_bytes())),
                None => unanswered.push(stream),
            }
        }
    });
    (SmallFarm::up_at(site, plan), codes)
}

fn answer(question: PamQuestion, codes: &mut Vec<String>) -> Option<PamAnswer> {
    if question
        .proof
        .is_none_or(|request| request.basis() != ProofBasis::SignOn)
    {
        return Some(PamVerdict::Granted.into());
    }
    let mut found = SignOnAnswer {
        result: SignOnResult::Accepted.into(),
        page_url: "https://desk.test/sessions/".to_owned(),
        authorization_url: "https://id.test/?client_id=x2go".to_owned(),
        ..SignOnAnswer::default()
    };
    let mut verdict = PamVerdict::Refused;
    if let Some(callback) = question.sign_on {
        let is_used = codes.contains(&callback.code);
        codes.push(callback.code.clone());
        match callback.code.as_str() {
            "false" => return None,
            "no-such-user" => found = SignOnAnswer::refusal(SignOnResult::NoAccount, "not found"),
            _ if is_used => found.set_result(SignOnResult::Invalid),
            _ => verdict = PamVerdict::Granted,
        }
        found.name = callback.code;
    }
    Some(PamAnswer {
        sign_on: Some(Box::new(found)),
        ..verdict.into()
    })
}

const NEW_LOGIN: &str = "__Host-x2go-new-login=1";
const PLAN: Plan = Plan {
    servers: &[],
    profiles: Some(
        "[optics]\nname=Physics/Labs/Optics\ndescription=Lasers, <lenses>\nhost=s1\ncommand=MATE\nacl-users-allow=alice\n",
    ),
    broker: |config, site| {
        config
            .set("global", "default-auth-mech", "pam")
            .set("http", "browser-desktops", "yes")
            .set("http", "sign-on", "only")
            .set("http", "page-title", "R&D desktops")
            .set(
                "http",
                "page-logo",
                site.write("Logo.SVG", "<svg/>").display(),
            )
            .set("http", "login-notice", "<b>Staff only\n  100 % of the time")
            .set("http", "help-url", "mailto:help@desk.test")
    },
    ..Plan::ONE_SERVER
};
