//! Hosts and homes, after public bug reports, hardening guides and the manuals of computing centres.

/// A change to a host or a home.
#[derive(Clone, Copy)]
pub(super) struct Row {
    pub(super) when: When,
    /// Root runs it. For the user `$U`, it runs in the home.
    pub(super) script: &'static str,
    /// What proves that it has taken effect, in the output of `probe.sh`.
    pub(super) shows: &'static str,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum When {
    Before,
    /// While a browser shows the user's desktop, which it must keep doing.
    InBrowser,
    /// While X2Go Client shows it, before it moves to a browser.
    InClient,
}

pub(super) struct Home {
    /// `#` stands for a number.
    pub(super) user: &'static str,
    pub(super) rows: &'static [Row],
}

const fn row(script: &'static str, shows: &'static str) -> Row {
    Row {
        when: When::Before,
        script,
        shows,
    }
}

const fn later(when: When, script: &'static str) -> Row {
    Row {
        when,
        script,
        shows: WORKS,
    }
}

/// For changes that a desktop does not see.
const WORKS: &str = "programs can open the display";

pub(super) const HARDENED: &[Row] = &[
    row("echo umask 077 >/etc/profile.d/umask.sh", "umask 0077"),
    row(
        "echo 'readonly TMOUT=900; export TMOUT' >/etc/profile.d/timeout.sh",
        "TMOUT=900",
    ),
    row(
        "echo '* hard core 0' >/etc/security/limits.d/core.conf",
        "core file size 0 0",
    ),
    row(
        "echo session optional pam_tmpdir.so >>/etc/pam.d/common-session",
        "TMPDIR=/tmp/user/UID",
    ),
    row(
        "for it in /tmp /home /dev/shm; do mount --bind -o noexec,nosuid,nodev $it $it; done",
        "noexec",
    ),
    row(
        "groupadd -g 777 -U x2gobroker proc; mount -o remount,hidepid=2,gid=777 /proc",
        "processes are hidden",
    ),
    row(
        r#"echo 'X2GO_NXAGENT_DEFAULT_OPTIONS+=" -clipboard none"' >>/etc/x2go/x2goagent.options"#,
        "clipboard []",
    ),
    row(
        "echo 'AuthorizedKeysFile /etc/ssh/keys/%u' >/etc/ssh/sshd_config.d/50-keys.conf",
        WORKS,
    ),
    row(
        r"printf '%s\n' 'Banner /etc/issue.net' 'X11Forwarding no' 'AllowAgentForwarding no' 'AllowStreamLocalForwarding no' \
            'PermitUserRC no' 'MaxAuthTries 4' 'RekeyLimit 4M 5' 'ClientAliveInterval 15' >/etc/ssh/sshd_config.d/50-strict.conf",
        WORKS,
    ),
    // A user has created the folder after systemd's cleaner had removed it.
    row("chown bob /tmp/.X11-unix", WORKS),
    row(
        "seq -f /tmp/.X%g-lock 20000 49999 | runuser -u bob xargs touch",
        WORKS,
    ),
    // The record becomes R when the cleaner has already decided to suspend the session, as during a resume.
    later(
        When::InBrowser,
        r#"hook=/usr/lib/x2go/extensions/pre-suspend.d/000_late
        printf '#!/bin/sh\n/usr/lib/x2go/x2gochangestatus R "$1"; touch /tmp/late\n' | install /dev/stdin $hook
        pkill -x x2gocleansessio
        runuser -u $U /usr/lib/x2go/x2gochangestatus S $(ls /tmp/.x2go-$U | cut -c 3-)
        systemctl restart x2goserver
        timeout 120 sh -c 'until [ -e /tmp/late ] && ! pgrep -f x2gosuspend-sessio[n]; do sleep 0.2; done'
        rm $hook
        grep -x RUNNING /tmp/.x2go-$U/*/state"#,
    ),
];

pub(super) const SHARED_HOME: Home = Home {
    user: "worker#",
    rows: &[
        GROUP_HOME,
        LINKED_X2GO,
        row(
            "echo 'export XAUTHORITY=$XDG_RUNTIME_DIR/Xauthority' >>.profile",
            "XAUTHORITY=/run/user/UID/Xauthority",
        ),
    ],
};
pub(super) const GROUP_HOME: Row = row("chgrp users .; chmod 2770 .", WORKS);
pub(super) const LINKED_X2GO: Row = row(
    "install -d -o $U /srv/$U; runuser -u $U -- ln -s /srv/$U .x2go",
    WORKS,
);

pub(super) const CLUSTER: &[Row] = &[
    row(
        "localedef -i de_DE -f UTF-8 de_DE.UTF-8; echo LANG=de_DE.UTF-8 >/etc/default/locale",
        "locale UTF-8 März",
    ),
    row(
        "echo 'SCRATCH DEFAULT=/scratch/@{PAM_USER}' >>/etc/security/pam_env.conf",
        "SCRATCH=/scratch/USER",
    ),
    row(
        r"printf '* - nproc 500\n* - priority 1\n' >/etc/security/limits.d/fair.conf",
        "processes 500 500",
    ),
    row(
        "sed -i '1i auth optional pam_group.so' /etc/pam.d/sshd; echo 'sshd;*;*;Al0000-2400;video' >>/etc/security/group.conf",
        "video",
    ),
    row(
        "echo 'ulimit -t 3600; ulimit -v 4000000' >/etc/profile.d/limits.sh",
        "cpu time 3600",
    ),
    row(
        "echo 'unset XDG_RUNTIME_DIR' >/etc/profile.d/slurm.sh",
        WORKS,
    ),
    row(
        r#"echo 'printf "Quota: 80%%"' >/etc/profile.d/news.sh"#,
        WORKS,
    ),
    // Software with its own Perl, X tools, and a library that only TigerVNC needs.
    row(
        "mkdir -p /opt/conda/bin /opt/conda/lib; cd /opt/conda; : >lib/libgnutls.so.30
        for it in perl setxkbmap nxproxy; do ln -s /bin/false bin/$it; done",
        WORKS,
    ),
    later(
        When::InBrowser,
        "systemctl restart ssh systemd-logind x2gobroker-authservice",
    ),
];

pub(super) const CLUSTER_HOME: Home = Home {
    user: "physicist#",
    rows: &[
        row(
            "echo 'export LICENSE=27000@lic' >>.bash_profile",
            "LICENSE=27000@lic",
        ),
        row(
            "echo 'umask 007; ulimit -Sn 999' >>.bash_profile",
            "open files 999",
        ),
        row("echo 'cd /srv' >>.bash_profile", "folder /srv"),
        row(
            "echo 'set -o noclobber; set -- other words' >>.bash_profile",
            WORKS,
        ),
        row(
            "echo 'nohup sleep 900 >/dev/null 2>&1 &' >>.bash_profile",
            WORKS,
        ),
        row(
            "sed -i '1i export PATH=/opt/conda/bin:$PATH LD_LIBRARY_PATH=/opt/conda/lib' .bashrc; echo '. ~/.bashrc' >>.bash_profile",
            "LD_LIBRARY_PATH=/opt/conda/lib",
        ),
        // Another server shares the home, and has sessions on the same displays.
        row(
            r#"for it in $(seq 50 999); do echo add s2/unix:$it . 0123; done | runuser -u $U xauth source -
            runuser -u $U -- sh -c "mkdir .x2go; ln -s /tmp/gone .x2go/C-$U-50-1700000000_stDprobe_dp24""#,
            WORKS,
        ),
        later(When::InClient, "rm .Xauthority"),
    ],
};

pub(super) const HOMES: &[Home] = &[
    Home {
        user: "first.last#@corp.example.org",
        rows: &[
            row(
                "sed -i '$s/bash$/fish/' /etc/passwd; echo LANG=C.UTF-8 >/etc/default/locale",
                "/bin/fish",
            ),
            row(
                "mkdir -p /export; mv $PWD /export; ln -s /export/${PWD##*/} /home",
                "folder /export/UID",
            ),
        ],
    },
    Home {
        user: r"CORP\anna#",
        rows: &[
            row(
                "sed -i '$s/bash$/tcsh/' /etc/passwd; echo 'setenv SOLVER fast' >.cshrc",
                "SOLVER=fast",
            ),
            row(
                r#"install -d -o "$U" /srv/work/${PWD##*/}; echo "export HOME=/srv/work/${PWD##*/}" >.bash_profile"#,
                "HOME=/srv/work/UID",
            ),
        ],
    },
];

pub(super) const PRIVATE_TMP: &[Row] = &[
    row(
        "mkdir -m 0 /tmp-inst; echo '/tmp /tmp-inst/ user root' >>/etc/security/namespace.conf
        echo session required pam_namespace.so >>/etc/pam.d/sshd",
        "/tmp-inst/USER",
    ),
    row(
        "echo session required pam_mkhomedir.so >>/etc/pam.d/common-session",
        WORKS,
    ),
    row(
        "echo session optional pam_umask.so umask=027 >>/etc/pam.d/common-session",
        "umask 0027",
    ),
];

pub(super) const NEW_HOME: Home = Home {
    user: "2023123#",
    rows: &[row("rm -r $PWD", "folder /home/UID")],
};

/// Users who get no desktop with either client. `check-login` shows the cause.
pub(super) const REFUSED: &[(&str, Row)] = &[
    (
        "sudoer",
        row(
            "install -m 600 /dev/null .Xauthority",
            "~/.Xauthority belongs to another user",
        ),
    ),
    ("Ann Lee", row(":", "x2goserver accepts only names with")),
    (
        "moved",
        row(
            "usermod -m -d /home/büro $U",
            "only ASCII characters in the path of the home",
        ),
    ),
    (
        "renumbered",
        row(
            "mkdir /tmp/.x2go-$U",
            "/tmp/.x2go-renumbered belongs to another user",
        ),
    ),
];
