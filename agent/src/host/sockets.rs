//! The sockets of this host, from the kernel (sock_diag(7)).

use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::os::unix::ffi::OsStrExt as _;
use std::path::Path;

use netlink_packet_core::{
    NLM_F_DUMP, NLM_F_REQUEST, NLMSG_ALIGNTO, NetlinkHeader, NetlinkMessage, NetlinkPayload,
    Nla as _,
};
use netlink_packet_sock_diag::inet::{
    self, ExtensionFlags, InetRequest, InetResponseHeader, SocketId,
};
use netlink_packet_sock_diag::unix::nlas::UnixDiagName;
use netlink_packet_sock_diag::unix::{ShowFlags, StateFlags, UnixRequest, UnixResponse};
use netlink_packet_sock_diag::{AF_INET, AF_INET6, IPPROTO_TCP, SockDiagMessage};
use rustix::net::{AddressFamily, RecvFlags, SendFlags, SocketFlags, SocketType, netlink};

/// Passes the path of each listening Unix socket to `found`, with the ID of its user. Fails on Linux before
/// 5.3, which does not tell the user. Does not return a list, since users can open any number of sockets.
pub(crate) fn unix_listeners(found: impl FnMut(&Path, u32)) -> io::Result<()> {
    let uid = ShowFlags::from_bits_retain(UDIAG_SHOW_UID);
    unix_listeners_with(ShowFlags::NAME | uid, found)
}

fn unix_listeners_with(show_flags: ShowFlags, mut found: impl FnMut(&Path, u32)) -> io::Result<()> {
    let request = SockDiagMessage::UnixRequest(UnixRequest {
        state_flags: StateFlags::LISTEN,
        inode: 0,
        show_flags,
        cookie: [0xff; 8],
    });
    let mut lacks_users = false;
    query(request, |socket| {
        if let SockDiagMessage::UnixResponse(socket) = socket
            && let Some(UnixDiagName::Pathname(path)) = socket.name()
        {
            match uid_of(&socket) {
                Some(uid) => found(Path::new(path), uid),
                None => lacks_users = true,
            }
        }
    })?;
    if lacks_users {
        let text = "the kernel does not tell the users of sockets, which needs Linux 5.3";
        return Err(io::Error::new(io::ErrorKind::Unsupported, text));
    }
    Ok(())
}

/// Passes each connection to a named Unix socket to `found`: the path or abstract name, and the inode of the client's socket.
pub fn unix_clients(mut found: impl FnMut(&[u8], u32)) -> io::Result<()> {
    let request = SockDiagMessage::UnixRequest(UnixRequest {
        state_flags: StateFlags::ESTABLISHED,
        inode: 0,
        show_flags: ShowFlags::NAME | ShowFlags::PEER,
        cookie: [0xff; 8],
    });
    query(request, |socket| {
        let SockDiagMessage::UnixResponse(socket) = socket else {
            return;
        };
        match (socket.name(), socket.peer()) {
            (Some(UnixDiagName::Pathname(path)), Some(client)) => found(path.as_bytes(), client),
            (Some(UnixDiagName::Abstract(name)), Some(client)) => found(name, client),
            _ => {}
        }
    })
}

/// Returns the TCP ports on which anything listens.
pub fn tcp_ports() -> io::Result<BTreeSet<u16>> {
    let ports = local_tcp_ports(&inet::StateFlags::LISTEN)?;
    // The agent itself listens. A kernel without the module tcp_diag lists nothing, and reports no error.
    if ports.is_empty() {
        return Err(io::ErrorKind::Unsupported.into());
    }
    Ok(ports)
}

/// Returns the local ports of all established TCP connections.
pub(crate) fn connected_tcp_ports() -> io::Result<BTreeSet<u16>> {
    local_tcp_ports(&inet::StateFlags::ESTABLISHED)
}

/// Returns whether a connection to this port has data that its client has not taken yet.
pub fn has_unsent_data(port: u16) -> io::Result<bool> {
    let mut has_data = false;
    for_each_tcp_socket(&inet::StateFlags::ESTABLISHED, |socket| {
        has_data |= socket.socket_id.source_port == port && socket.send_queue > 0;
    })?;
    Ok(has_data)
}

/// Returns the user ID of the client that has connected from `address` to a local port. None if it has left.
pub fn tcp_client_user(address: SocketAddr, port: u16) -> io::Result<Option<u32>> {
    let mut user = None;
    for_each_tcp_socket(&inet::StateFlags::ESTABLISHED, |socket| {
        let id = &socket.socket_id;
        let source = SocketAddr::new(id.source_address.to_canonical(), id.source_port);
        if source == address && id.destination_port == port {
            user = Some(socket.uid);
        }
    })?;
    Ok(user)
}

fn local_tcp_ports(states: &inet::StateFlags) -> io::Result<BTreeSet<u16>> {
    let mut ports = BTreeSet::new();
    for_each_tcp_socket(states, |socket| {
        ports.insert(socket.socket_id.source_port);
    })?;
    Ok(ports)
}

fn for_each_tcp_socket(
    states: &inet::StateFlags,
    mut found: impl FnMut(&InetResponseHeader),
) -> io::Result<()> {
    for (family, socket_id) in [
        (AF_INET, SocketId::new_v4()),
        (AF_INET6, SocketId::new_v6()),
    ] {
        let request = SockDiagMessage::InetRequest(InetRequest {
            family,
            protocol: IPPROTO_TCP,
            extensions: ExtensionFlags::empty(),
            states: states.clone(),
            socket_id,
        });
        query(request, |socket| {
            if let SockDiagMessage::InetResponse(socket) = socket {
                found(&socket.header);
            }
        })?;
    }
    Ok(())
}

fn uid_of(socket: &UnixResponse) -> Option<u32> {
    let attribute = socket
        .nlas
        .iter()
        .find(|attribute| attribute.kind() == UNIX_DIAG_UID && attribute.value_len() == 4)?;
    let mut bytes = [0; 4];
    attribute.emit_value(&mut bytes);
    Some(u32::from_ne_bytes(bytes))
}

/// Passes each socket that matches the request to `found`.
fn query(request: SockDiagMessage, mut found: impl FnMut(SockDiagMessage)) -> io::Result<()> {
    let mut header = NetlinkHeader::default();
    header.flags = NLM_F_REQUEST | NLM_F_DUMP;
    let mut message = NetlinkMessage::new(header, request.into());
    message.finalize();
    let mut bytes = vec![0; message.buffer_len()];
    message.serialize(&mut bytes);

    let socket = rustix::net::socket_with(
        AddressFamily::NETLINK,
        SocketType::RAW,
        SocketFlags::CLOEXEC,
        Some(netlink::SOCK_DIAG),
    )?;
    rustix::net::send(&socket, &bytes, SendFlags::empty())?;
    let mut buffer = vec![0; MAX_ANSWER_BYTES];
    loop {
        // The kernel writes the next part of the answer during this call, so it never waits.
        let (n_bytes, _) = rustix::net::recv(&socket, buffer.as_mut_slice(), RecvFlags::DONTWAIT)?;
        let mut rest = buffer.get(..n_bytes).unwrap_or_default();
        while !rest.is_empty() {
            let (header, payload) = NetlinkMessage::<SockDiagMessage>::deserialize(rest)
                .map_err(io::Error::other)?
                .into_parts();
            match payload {
                NetlinkPayload::InnerMessage(socket) => found(socket),
                NetlinkPayload::Done(_) => return Ok(()),
                NetlinkPayload::Error(error) => return Err(error.to_io()),
                _ => return Err(io::ErrorKind::InvalidData.into()),
            }
            let length = usize::try_from(header.length)
                .unwrap_or(usize::MAX)
                .next_multiple_of(usize::from(NLMSG_ALIGNTO));
            rest = rest.get(length..).unwrap_or_default();
        }
    }
}

/// From linux/unix_diag.h: requests the user ID of Unix sockets, and marks it in the answer.
const UDIAG_SHOW_UID: u32 = 0x40;
const UNIX_DIAG_UID: u16 = 7;
/// The kernel sends at most 32 KB at a time.
const MAX_ANSWER_BYTES: usize = 64 * 1024;

#[cfg(test)]
mod tests {
    use std::os::unix::net::UnixListener;

    use nix::unistd::geteuid;

    use super::{ShowFlags, unix_listeners, unix_listeners_with};

    #[test]
    fn answer_without_users_is_an_error() {
        let folder = tempfile::tempdir().unwrap();
        let _listener = UnixListener::bind(folder.path().join("socket")).unwrap();
        // Old kernels ignore the request for users.
        let error = unix_listeners_with(ShowFlags::NAME, |_, _| {}).unwrap_err();
        assert!(error.to_string().contains("Linux 5.3"), "{error}");
    }

    #[test]
    fn clients_of_a_unix_socket_are_found_by_its_path_and_by_its_abstract_name() {
        use std::os::linux::net::SocketAddrExt as _;
        use std::os::unix::net::{SocketAddr, UnixStream};

        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let name = path.to_str().unwrap().as_bytes();
        for address in [
            SocketAddr::from_pathname(&path).unwrap(),
            SocketAddr::from_abstract_name(name).unwrap(),
        ] {
            let listener = UnixListener::bind_addr(&address).unwrap();
            let client = UnixStream::connect_addr(&address).unwrap();
            let _accepted = listener.accept().unwrap();
            let mut inodes = Vec::new();
            super::unix_clients(|found, inode| {
                inodes.extend((found == name).then_some(u64::from(inode)));
            })
            .unwrap();
            assert_eq!(inodes, [rustix::fs::fstat(&client).unwrap().st_ino]);
        }
    }

    #[test]
    fn listening_port_is_found() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let port = listener.local_addr().unwrap().port();
        assert!(super::tcp_ports().unwrap().contains(&port));
    }

    #[test]
    fn client_is_found_with_its_user() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
        let server = listener.local_addr().unwrap();
        let client = std::net::TcpStream::connect(server).unwrap();
        let mut address = client.local_addr().unwrap();
        let user = super::tcp_client_user(address, server.port()).unwrap();
        assert_eq!(user, Some(geteuid().as_raw()));
        address.set_ip([127, 0, 0, 2].into());
        assert_eq!(
            super::tcp_client_user(address, server.port()).unwrap(),
            None
        );
    }

    #[test]
    fn unix_sockets_are_found_with_their_user() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("socket");
        let _listener = UnixListener::bind(&path).unwrap();
        let mut users = Vec::new();
        unix_listeners(|found, user| {
            if found == path {
                users.push(user);
            }
        })
        .unwrap();
        assert_eq!(users, [geteuid().as_raw()]);
    }
}
