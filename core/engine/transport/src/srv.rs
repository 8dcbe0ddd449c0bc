//! Discovery through DNS SRV records (RFC 2782), which list all nodes and their ports under one
//! name.

use std::io;

#[cfg(feature = "dns-srv")]
use {
    domain::resolv::StubResolver,
    domain::resolv::stub::conf::{ResolvConf, ResolvOptions},
    futures_util::StreamExt,
    futures_util::stream::{FuturesOrdered, FuturesUnordered},
};

use crate::local_network::is_local_network;

/// Whether `address` is a service name such as "_quorumlite._tcp.example.com" rather than
/// host:port.
pub fn is_service(address: &str) -> bool {
    address.starts_with('_') && address.split('.').nth(1) == Some("_tcp") && !address.contains(':')
}

/// Limits the results. Larger than any cluster.
#[cfg(feature = "dns-srv")]
const MAX_NODES: usize = 64;

/// A small part of the time for a lookup, so that silent servers leave the others enough.
#[cfg(feature = "dns-srv")]
const HEAD_START: std::time::Duration = std::time::Duration::from_millis(100);

/// Phones have no /etc/resolv.conf, without which the resolver would query 127.0.0.1.
const IS_MOBILE: bool = cfg!(any(target_os = "android", target_os = "ios"));

/// The error for a service name that resolves to no nodes.
pub(super) fn no_nodes_error(service: &str) -> io::Error {
    let reason = if is_local_network(service) {
        "no member announces itself on the local network"
    } else if IS_MOBILE {
        "SRV records are not supported on Android and iOS; use host:port"
    } else if cfg!(feature = "dns-srv") {
        "DNS has no SRV records of that name"
    } else {
        "this build lacks the Cargo feature dns-srv"
    };
    io::Error::new(io::ErrorKind::NotFound, format!("{service} resolves to no nodes: {reason}"))
}

/// Looks up a service's nodes ("host:port") on the system's name servers.
///
/// # Errors
/// The name is invalid or the lookup fails.
#[cfg(feature = "dns-srv")]
pub(super) async fn nodes(service: &str) -> io::Result<Vec<String>> {
    if IS_MOBILE {
        return Ok(Vec::new());
    }
    // This reads a file, so it may block.
    let conf =
        quorumlite_base::env::blocking::run(ResolvConf::default).await.map_err(io::Error::other)?;
    #[cfg(feature = "testing")]
    let conf = test_server::resolver_config().unwrap_or(conf);
    search(service, conf).await
}

/// Gives each name server a head start over the next, and takes the first nodes that one finds. The
/// library alone would end a query with the first refusal or error.
#[cfg(feature = "dns-srv")]
async fn search(service: &str, conf: ResolvConf) -> io::Result<Vec<String>> {
    let searches = conf.servers.iter().zip(0_u32..).map(|(server, rank)| {
        let conf = ResolvConf { servers: vec![server.clone()], options: conf.options.clone() };
        async move {
            quorumlite_base::env::sleep(HEAD_START * rank).await;
            (rank, search_on_server(service, conf).await)
        }
    });
    let mut searches = FuturesUnordered::from_iter(searches);
    let mut outcome = Err(io::Error::other("no name server is configured"));
    while let Some((rank, found)) = searches.next().await {
        match found {
            // A fallback such as a public server may not know a private name.
            Ok(nodes) if rank == 0 || !nodes.is_empty() => return Ok(nodes),
            found => outcome = outcome.or(found),
        }
    }
    outcome
}

/// The nodes of the first of the [`full_names`] that has any.
#[cfg(feature = "dns-srv")]
async fn search_on_server(service: &str, conf: ResolvConf) -> io::Result<Vec<String>> {
    let names = full_names(service, &conf.options);
    let resolver = StubResolver::from_conf(conf);
    // Ask for all at once, so that a long search list takes no longer than one name.
    let mut answers = FuturesOrdered::from_iter(names.iter().map(|name| query(&resolver, name)));
    let mut failure = None;
    while let Some(answer) = answers.next().await {
        match answer {
            Ok(nodes) if nodes.is_empty() => {}
            Ok(nodes) => return Ok(nodes),
            Err(error) => failure = failure.or(Some(error)),
        }
    }
    failure.map_or(Ok(Vec::new()), Err)
}

/// What `service` may stand for, in the order of resolv.conf(5).
#[cfg(feature = "dns-srv")]
fn full_names(service: &str, options: &ResolvOptions) -> Vec<String> {
    if service.ends_with('.') {
        return vec![service.to_owned()];
    }
    let suffixes = options.search.as_slice().iter().filter(|suffix| !suffix.is_root());
    let mut names: Vec<_> = suffixes.map(|suffix| format!("{service}.{suffix}")).collect();
    let is_first = service.matches('.').count() >= options.ndots;
    names.insert(if is_first { 0 } else { names.len() }, service.to_owned());
    names
}

#[cfg(feature = "dns-srv")]
async fn query(resolver: &StubResolver, name: &str) -> io::Result<Vec<String>> {
    use domain::base::Name;
    use domain::base::iana::{Rcode, Rtype};
    use domain::rdata::Srv;

    let invalid =
        |e: &dyn std::fmt::Display| io::Error::new(io::ErrorKind::InvalidData, e.to_string());
    let name: Name<Vec<u8>> = name.parse().map_err(|e| invalid(&e))?;
    let answer = resolver.query((name, Rtype::SRV)).await?;
    let rcode = answer.header().rcode();
    if !matches!(rcode, Rcode::NOERROR | Rcode::NXDOMAIN) {
        return Err(io::Error::other(format!("the name server returned {rcode}")));
    }
    let records = answer.answer().map_err(|e| invalid(&e))?.limit_to::<Srv<_>>();
    let mut nodes = Vec::new();
    for record in records {
        let record = record.map_err(|e| invalid(&e))?;
        let target = record.data().target().to_string();
        let node = format!("{}:{}", target.trim_end_matches('.'), record.data().port());
        // A target of "." means that there is no such service. Records are untrusted: limit their
        // number, and do not let them pin a name to a machine.
        let is_name = !target.trim_matches('.').is_empty() && !target.contains('@');
        if is_name && nodes.len() < MAX_NODES && !nodes.contains(&node) {
            nodes.push(node);
        }
    }
    Ok(nodes)
}

#[cfg(not(feature = "dns-srv"))]
pub(super) async fn nodes(_service: &str) -> io::Result<Vec<String>> {
    Ok(Vec::new())
}

/// A name server for tests.
#[cfg(all(any(test, feature = "testing"), feature = "dns-srv"))]
#[allow(clippy::disallowed_methods, clippy::disallowed_types)]
pub mod test_server {
    use std::net::SocketAddr;

    use domain::resolv::stub::conf::{ServerConf, Transport};
    use quorumlite_base::sync::Mutex;
    use tokio::net::UdpSocket;

    /// Queries for names that contain this get no response.
    const SILENT: &[u8] = b"_silent";

    static SERVER: Mutex<Option<SocketAddr>> = Mutex::new(None);

    pub(super) fn resolver_config() -> Option<domain::resolv::stub::conf::ResolvConf> {
        let server = (*SERVER.lock())?;
        let mut conf = domain::resolv::stub::conf::ResolvConf::new();
        conf.servers.push(ServerConf::new(server, Transport::UdpTcp));
        conf.finalize();
        Some(conf)
    }

    fn name(dotted: &str) -> Vec<u8> {
        let labels =
            dotted.split('.').flat_map(|label| [&[label.len() as u8], label.as_bytes()].concat());
        labels.chain([0]).collect()
    }

    /// Answers this process's SRV queries for `service` with `nodes`, and others with NXDOMAIN,
    /// until the test ends.
    pub async fn serve(service: &str, nodes: &[(&str, u16)]) {
        let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
        *SERVER.lock() = Some(socket.local_addr().unwrap());
        let asked = [name(service), vec![0, 33, 0, 1]].concat();
        let records: Vec<Vec<u8>> = nodes
            .iter()
            .map(|(host, port)| {
                let target = name(host);
                let data = [&[0, 1, 0, 1], &port.to_be_bytes()[..], &target].concat();
                // The name of the question, SRV, IN, a minute.
                let head = [0xc0, 12, 0, 33, 0, 1, 0, 0, 0, 60];
                [&head[..], &(data.len() as u16).to_be_bytes(), &data].concat()
            })
            .collect();
        tokio::spawn(async move {
            let mut question = [0; 1500];
            while let Ok((length, from)) = socket.recv_from(&mut question).await {
                let end = question[12..length]
                    .iter()
                    .position(|b| *b == 0)
                    .map_or(length, |at| 12 + at + 5);
                if question[12..end].windows(SILENT.len()).any(|part| part == SILENT) {
                    continue;
                }
                let known = question[12..end].eq_ignore_ascii_case(&asked);
                let records = if known { &records[..] } else { &[] };
                let flags = if known { [0x81, 0x80] } else { [0x81, 0x83] };
                let counts = [0, 1, 0, records.len() as u8, 0, 0, 0, 0];
                let reply =
                    [&question[..2], &flags, &counts, &question[12..end], &records.concat()]
                        .concat();
                socket.send_to(&reply, from).await.unwrap();
            }
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn service_names_are_distinguished_from_hosts() {
        for (address, service) in [
            ("_quorumlite._tcp.example.com", true),
            ("_quorumlite._tcp.example.com:7001", false),
            ("_quorumlite._udp.example.com", false),
            ("example.com:7001", false),
            ("_", false),
            ("", false),
        ] {
            assert_eq!(is_service(address), service, "{address}");
        }
    }

    #[cfg(feature = "dns-srv")]
    #[test]
    fn ndots_orders_the_search_list() {
        let names = |service: &str, ndots: usize| {
            let mut conf = ResolvConf::new();
            let text = format!("search a.test b.test.\noptions ndots:{ndots}\n");
            conf.parse(&mut text.as_bytes()).unwrap();
            full_names(service, &conf.options).join(" ")
        };
        assert_eq!(names("_q._tcp.db", 2), "_q._tcp.db _q._tcp.db.a.test _q._tcp.db.b.test");
        assert_eq!(names("_q._tcp.db", 5), "_q._tcp.db.a.test _q._tcp.db.b.test _q._tcp.db");
        assert_eq!(names("_q._tcp.db.", 5), "_q._tcp.db.");
    }

    #[cfg(feature = "dns-srv")]
    #[tokio::test]
    async fn a_later_name_server_replaces_those_that_are_silent_or_fail() {
        use domain::resolv::stub::conf::{ServerConf, Transport};
        use tokio::net::UdpSocket;

        test_server::serve("_q._tcp.db.b.test", &[("n1.b.test", 7001)]).await;
        let working = test_server::resolver_config().unwrap();
        // No answer, SERVFAIL and REFUSED.
        for rcode in [None, Some(2), Some(5)] {
            let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
            let broken = ServerConf::new(socket.local_addr().unwrap(), Transport::UdpTcp);
            tokio::spawn(async move {
                let mut message = [0; 1500];
                while let Ok((length, from)) = socket.recv_from(&mut message).await {
                    let Some(rcode) = rcode else { continue };
                    message[2..4].copy_from_slice(&[0x81, 0x80 | rcode]);
                    socket.send_to(&message[..length], from).await.unwrap();
                }
            });
            let mut conf = working.clone();
            conf.parse(&mut "search a.test b.test\n".as_bytes()).unwrap();
            conf.servers.insert(0, broken);
            assert_eq!(search("_q._tcp.db", conf).await.unwrap(), ["n1.b.test:7001"], "{rcode:?}");
        }
    }

    #[cfg(feature = "dns-srv")]
    #[tokio::test]
    async fn a_service_is_found_through_the_search_list() {
        test_server::serve("_q._tcp.db.b.test", &[("n1.b.test", 7001)]).await;
        let mut conf = test_server::resolver_config().unwrap();
        conf.parse(&mut "search a.test b.test\n".as_bytes()).unwrap();
        for service in ["_q._tcp.db", "_q._tcp.db.b.test", "_q._tcp.db.b.test."] {
            assert_eq!(search(service, conf.clone()).await.unwrap(), ["n1.b.test:7001"]);
        }
        assert_eq!(search("_q._tcp.db.", conf).await.unwrap(), Vec::<String>::new());
    }
}
