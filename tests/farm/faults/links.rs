//! Slow links and changing addresses in a lab.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use tests::lab::{HostName, Lab};
use tests::process::Process;

use crate::firewall::addresses;

/// What has been changed in the network of a lab.
#[derive(Default)]
pub(crate) struct Links {
    /// The programs that delay the packets of hosts, with their delays.
    delays: BTreeMap<HostName, (Duration, Process)>,
    /// The servers that have their second address.
    moved: BTreeSet<HostName>,
}

impl Links {
    /// Makes all round trips of a host this much longer.
    pub(crate) fn set_delay(&mut self, lab: &Lab, host: HostName, delay: Duration) {
        if self
            .delays
            .get(&host)
            .map_or(Duration::ZERO, |(delay, _)| *delay)
            == delay
        {
            return;
        }
        if let Some((_, mut before)) = self.delays.remove(&host) {
            before.kill().unwrap();
        }
        if !delay.is_zero() {
            let seconds = delay.as_secs_f64().to_string();
            let mut program = lab
                .start(host, "root", "delay", &["perl", "-e", DELAY, &seconds])
                .unwrap();
            program.wait_for_log(&["delaying"]).unwrap();
            self.delays.insert(host, (delay, program));
        }
    }

    /// Gives a server its other address, as DHCP does that also updates DNS.
    pub(super) fn move_server(&mut self, lab: &Lab, server: HostName) {
        let [mut old, mut new] = addresses(server);
        if !self.moved.insert(server) {
            self.moved.remove(&server);
            (old, new) = (new, old);
        }
        let rename = format!("sed -i 's/^{old} /{new} /' /etc/hosts");
        for broker in lab.brokers() {
            lab.exec(broker, "root", &["sh", "-ec", &rename]).unwrap();
        }
        let change =
            format!("{rename}; ip address del {old}/24 dev eth0; ip address add {new}/24 dev eth0");
        lab.exec(server, "root", &["sh", "-ec", &change]).unwrap();
    }
}

/// Routes all outgoing packets through a TUN device, and sends them after the delay in its argument. Not every kernel has
/// netem. The device and its routes end with the program.
const DELAY: &str = r#"
    use strict; use Socket; use Time::HiRes 'time';
    my ($TUNSETIFF, $IFF_TUN_NO_PI, $IPPROTO_RAW, $SO_BINDTODEVICE) = (0x400454ca, 0x1001, 255, 25);
    -e '/dev/tun' or system('mknod /dev/tun c 10 200') == 0 or die 'mknod';
    open(my $tun, '+<', '/dev/tun') or die "open: $!";
    # The device of a program that was just killed may still exist, so each has its own name and metric.
    my $request = pack('Z16 s x22', "delay$$", $IFF_TUN_NO_PI);
    ioctl($tun, $TUNSETIFF, $request) or die "ioctl: $!";
    socket(my $raw, AF_INET, SOCK_RAW, $IPPROTO_RAW) or die "socket: $!";
    setsockopt($raw, SOL_SOCKET, $SO_BINDTODEVICE, "eth0") or die "bind: $!";
    system("set -e; for all in all eth0; do echo 0 >/proc/sys/net/ipv4/conf/\$all/rp_filter; done
        ip link set delay$$ up
        for half in 0 128; do ip route add 10.77.0.\$half/25 dev delay$$ metric $$; done") == 0 or die 'ip';
    print STDERR "delaying\n";
    my @queue;
    while (1) {
        vec(my $readable = '', fileno($tun), 1) = 1;
        my $pause = @queue ? $queue[0][0] - time : 1;
        if (select($readable, undef, undef, $pause > 0 ? $pause : 0) > 0) {
            sysread($tun, my $packet, 65536) or die "read: $!";
            push @queue, [time + $ARGV[0], $packet] if ord($packet) >> 4 == 4;
        }
        while (@queue and $queue[0][0] <= time) {
            my $packet = (shift @queue)->[1];
            my $to = unpack('x16 a4', $packet);
            send($raw, $packet, 0, pack_sockaddr_in(0, $to));
        }
    }
"#;
