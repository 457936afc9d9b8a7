//! Sections of the man pages of configuration files about more than one key.
//!
//! Each has a heading and a text, in which a line break begins a new paragraph.

pub(crate) type Note = (&'static str, &'static str);

pub(crate) const BROKER: &[Note] = &[
    (
        "HOOK SCRIPTS",
        "The scripts of pre_auth_scripts, post_auth_scripts and select_session_scripts are programs in the \
         directory of [scripts], which only root may write. Each reads the request as a JSON object from standard \
         input, and may print an object with changes, or the whole request with them.\n\
         Before the authentication, the object has stage, task, user, login, profile and client, and a script may \
         change user, login and profile. After it, there is also authenticated, and a script may change profile. \
         After the selection of a server, there are also server and port, which a script may change.\n\
         A script rejects the request with refuse and a reason. So does one that fails, or runs longer than \
         deadline. Over SSH, so does one that changes the user. The scripts before and after the authentication \
         also run for the page for users (task userpage), for logins of operators (operatorpage), and in an xpra \
         gateway with login = broker (xpra), there as x2gobroker-gateway.\n\
         The restrictions in x2gobroker-daemon.service also apply to scripts: the file system is read-only, \
         homes are hidden, and setuid programs such as sudo gain no rights. systemctl edit can lift them.",
    ),
    (
        "WRONG PASSWORDS",
        "After free-login-failures of a user at one address, each further wrong password doubles a delay, during \
         which the user's logins from there are refused. The same after free-shared-login-failures at one address \
         for all its users, and of one user at all addresses. At an address where a user has logged in during the \
         last month, only the user's own failures there count. All brokers and gateways of the farm count together.",
    ),
    (
        "NEW PASSWORDS",
        "With allow-password-change, users can also replace an expired password; the page for users offers that at the login. Hook scripts get the task setpass. Users must send the old one, even \
         with an AUTHID. So this does not work over SSH, where X2Go Client does not send it, nor for root, nor with \
         one-time codes if the client has no AUTHID, since its password is then checked twice.",
    ),
    (
        "ONE-TIME CODES",
        "If PAM asks for a password and a code, set --code-separator of x2gobroker-authservice(8): users type both, \
         with this character between them. X2Go Client sends one text, so no prompt can depend on an earlier answer, \
         such as a challenge or a choice.\n\
         After a session, the client sends its AUTHID and the old code. If the AUTHID has expired, or the address of \
         the client has changed, the code counts as a wrong password, and the user types a new one. So PAM must not \
         lock accounts after a single wrong password. To avoid this, set verify-ip = no, and for sessions of up to \
         four days a longer auth-timeout, and --proof-lifetime of x2gobroker-authservice(8).",
    ),
    (
        "FAULTS",
        "On a healthy network, max-sessions-per-user and broker-max-sessions are exact, also for simultaneous logins \
         at different brokers. Two kinds of sessions are not refused in time, and count only once they have started: \
         those that users start without a broker, and those that they choose in X2Go Client instead of resuming one \
         on the same server. x2gobrokerctl doctor reports an exceeded limit.\n\
         During a fault, the last known sessions keep counting, and their users get no second desktop until \
         other-server-after has passed. The exceptions:\n\
         A server counts as dead for a broker that gets no answer from its host, and does not hear its agent through \
         other members. That is usually so if it is cut off from all brokers. \
         Its users get another server, and their sessions there don't count for \
         max-sessions-per-user.\n\
         A broker does not know a session if it reaches neither the agent nor a broker that knows it. So if the \
         network splits the farm, each part can give out all places that were free at that moment. Brokers need up \
         to 15 seconds after a fault to know what the others know. If all brokers restart while an agent is down, \
         none knows its sessions.\n\
         The only host of a profile is also selected while its agent is down. Its max_sessions does not apply then, \
         and other brokers may not know such a session until the agent is back.\n\
         A session counts for the profile of the user's last request to its agent, even if a fault has delayed that \
         request.\n\
         An agent that restarts with a full disk forgets its reservations, and the profiles of the sessions that \
         have started since the disk became full.",
    ),
    (
        "SERVERS WITHOUT X2GOBROKER-AGENTD",
        "Servers with x2gobroker-agentd(8) are always asked through the mesh. agent-query-mode says what happens to \
         the others.\n\
         MESH: they are not used, except in profiles whose hosts all lack an agent. Then one with an open SSH port is \
         selected.\n\
         SSH: the agent of x2gobroker 0.0.4.3 is called over SSH, with the key in ~x2gobroker/.ssh. The \
         configuration files of OpenSSH are not read. A profile asks at most 64 such servers. To take over a running \
         session takes 12 s, and fails if sessions are listed meanwhile. Sessions of a server that does not answer \
         within 4 s are not offered. A temporary key stays if the broker that installed it is killed. The agent is \
         not called for names with spaces, apostrophes, backslashes or letters other than ASCII.\n\
         LOCAL: the agent on the host of the broker is called, which must know the session database of the whole \
         farm. There are no temporary keys. The daemon needs the drop-in x2gobroker-daemon-local-agent.conf of the \
         examples.\n\
         NONE: clients get the list of all hosts of a profile, and no temporary keys.\n\
         A server that had x2gobroker-agentd and lost it is not asked in another way for a week, or until the daemon \
         restarts.\n\
         The policies for host keys are options of ssh(1): RejectPolicy is StrictHostKeyChecking=yes, AutoAddPolicy \
         is accept-new, and WarningPolicy the same without storing the key. A changed host key is always refused.",
    ),
];

pub(crate) const PROFILES: &[Note] = &[
    (
        "CHANGES",
        "Changes take effect without a restart, when no program has written to the file for a second or \
         still has it open for writing. If one has it open for five minutes, the log and x2gobrokerctl \
         status say so. A profile with an acl-* key that can't be read is hidden from all users, because \
         the key may deny anybody. After other errors, a profile stays as it was, but with the acl-* keys \
         of the file. If the file is missing, empty or has an error that affects all profiles, the last good ones \
         stay in use, except those whose acl-* keys have changed. They also do after a restart: a copy is in \
         the state directory. If the daemon restarts while a program writes the \
         file, it waits for that program for at most four minutes.",
    ),
    (
        "USERS AND GROUPS",
        "The name service of the host decides who is meant, so that every spelling is right that it \
         accepts, in capitals or small letters. Users without an account on the broker host are compared \
         by name, without case. An entry that no user or group has as a name is reported by x2gobroker \
         check-config and in the log. In an allow list, it matches nobody, and is only a note. In a \
         deny list, it matches the users and groups that it contains, as in anna and ben, and everybody \
         if it can't be a name, as in @staff. Names are looked up when the file is read, and again after \
         30 seconds to 10 minutes, the later the longer it takes. Long lists do not delay logins: 5,000 \
         names and groups with 70,000 members are tested. If the lookups take more than 10 seconds, the \
         rest matches nobody in an allow list and everybody in a deny list until they have ended. While a \
         part of the name service does not run, users and groups that are no longer found still match in \
         deny lists; in allow lists, only users match, by name.\n\
         The groups of a user are cached for 30 seconds, or for two minutes while lookups fail. What a name in a \
         list means is kept for 15 minutes without an answer. After these times, the lists deny in case of doubt.",
    ),
    (
        "RULES THAT NEVER DECIDE",
        "Clients are checked first, then users, then groups, and a user list that matches decides. So \
         acl-users-allow = ALL makes acl-groups-deny useless; write acl-groups-allow = ALL instead. x2gobroker \
         check-config reports each entry without which all users would get the same result: with a warning and the \
         line that works if a denial is overridden, and otherwise with a note. It does not analyse profiles that \
         are hidden from all, or have more than 2,000 client entries, and stops after a million entries in all.\n\
         It also warns if a denied group is, or in a directory may be, the primary group of users, and \
         ignore-primary-group-memberships leaves them out. A key that only looks like a rule, such as users-deny, \
         hides its profile.",
    ),
    (
        "WAYS IN WITHOUT A PROFILE",
        "The page for users and xpra gateways of a farm reach sessions only on the servers of profiles that the \
         user gets at this address, and on servers that are in no profile. While the files have errors, they leave \
         out the latter. Users who get no profile can't log in to the page.",
    ),
    (
        "VALUES",
        "Files of X2Go Client can be copied. A semicolon or # after a space starts a comment, except in name, \
         export, commands with arguments, acl-* keys, and keys that this page does not list. Values are \
         quoted for X2Go Client unless they already are, as in export=\"/media/stick:1;\". A section [General] is \
         no profile.",
    ),
    (
        "TEMPORARY KEYS",
        "With broker-session-autologin, clients get an SSH key for the selected server, which is removed after \
         autologin-key-life. If they get none, users type their password of the server. That happens if its agent \
         does not install keys, or if sshproxysamekey is set and the agent of the SSH proxy does not. \
         The sshd of the server must read the keys: x2gobroker-join or x2gobroker-agentd --set-up-sshd prepares it.",
    ),
    (
        "DESKTOP SHARING",
        "With command = SHADOW, the client shows the desktops of one server: the first host of the profile where \
         another user shares a desktop with the user, otherwise the first where the user has one, otherwise the first. \
         Servers have two seconds to answer, and are asked only if they have x2gobroker-agentd(8).",
    ),
];

pub(crate) const AGENT: &[Note] = &[
    (
        "STEPS OF A LOGIN",
        "The agent checks these steps every 5 to 15 seconds. If one fails for all users, the server is not ready: it still \
     resumes sessions, but gets new ones only if no other server of the profile is left. If one fails for a user or a \
     profile, that login goes to another server if there is one. A step that can't be carried out counts as passed. \
     skip_steps turns steps off. None of them connects to sshd.\n\
     name: the brokers can resolve the name that clients get. It is not checked if they can resolve no server's name, \
     if their resolver fails, or if the profile has an SSH proxy or another address in brackets.\n\
     port: something listens on the SSH port of the profile. Firewalls are not checked.\n\
     account: it exists and has a shell; a user without one is never sent here. It has not expired in /etc/shadow, which \
     is checked once a user has got no session. For the server: sssd, nslcd or winbind has not stopped, and the accounts \
     of recent users still resolve.\n\
     sshd: AllowUsers, AllowGroups, DenyUsers and DenyGroups admit the user, and TCP forwarding is allowed. It is not \
     checked if only root can read a file of sshd, if a Match block depends on the connection, or if files outside \
     sshd_config.d are included. PAM of sshd is not checked.\n\
     keys: sshd accepts temporary keys. This is only a warning, since users can type their passwords.\n\
     home: the folder that contains the homes answers within 3 seconds and has room. A user's own home is checked once the \
     user has got no session. Until two users have come, the step also passes if /home works. Quotas are not checked.\n\
     room: /tmp and the SQLite session database have 256 KB and 16 inodes left, and can be written.\n\
     cleaner: x2gocleansessions runs. This is only a warning.\n\
     desktop: the command of the profile is installed.\n\
     Other faults show as failed starts. The server is not ready after two users in a row whose sessions ended within 15 \
     seconds, three who asked again within a minute, or twelve who never connected.",
    ),
    (
        "NOTICES",
        "Users get a notice for x2gobrokerctl message, for a drain with a message, before suspended_session_limit or the \
     deadline of a drain affects their sessions, and after this agent has suspended or ended one. Dates are in the time \
     zone of this server, and on the page in the broker's.\n\
     A running X2Go session shows a message or warning as a notification, which needs notify-send and a notification \
     daemon. Otherwise, and under the compositor of XFCE, it shows a window of xterm for 50 seconds, or of xmessage, \
     which has only Latin letters. Windows need xwininfo. A suspended session shows it when it is resumed, \
     and X2Go Client mentions it beside the name of the profile until then. Sessions of xpra show nothing.\n\
     The page for users lists all notices: messages while their session exists and up to a day, suspensions for a day, \
     warnings while they apply, and ended sessions for 30 days.\n\
     notice_program gets the text on standard input, once for each user and server, except for what users did \
     themselves. Its environment has X2GO_USER, X2GO_SERVER, X2GO_SESSION, X2GO_PROFILE, X2GO_NOTICE (message, \
     will-suspend, will-end, suspended or ended) and X2GO_CAUSE (operator, drain, limit or full-server). Only root may be \
     able to change it. It has 30 seconds, and is not run again after a failure, which x2gobrokerctl doctor reports. It \
     runs in the sandbox of x2gobroker-agentd.service, where sendmail has no privileges, so send mail by SMTP, as \
     /usr/share/doc/x2gobroker-agent/examples/mail-notice does.",
    ),
];
