//! Discovery on the local network (multicast DNS and DNS-SD, RFC 6762 and 6763). Announcements are
//! untrusted and only supply addresses to try joining.

/// The `join` address that selects this discovery method.
pub(crate) const SERVICE: &str = "_quorumlite._tcp.local";

/// Whether `address` is [`SERVICE`].
pub fn is_local_network(address: &str) -> bool {
    address.trim_end_matches('.').eq_ignore_ascii_case(SERVICE)
}

#[cfg(feature = "mdns")]
pub use with::{Announcement, announce, nodes};
#[cfg(not(feature = "mdns"))]
pub use without::{Announcement, announce, nodes};

#[cfg(not(feature = "mdns"))]
mod without {
    use std::io;

    /// Uninhabited without the `mdns` feature.
    pub enum Announcement {}

    /// # Errors
    /// Always.
    pub async fn announce(_address: &str) -> io::Result<Announcement> {
        Err(io::Error::new(io::ErrorKind::Unsupported, "this build lacks the Cargo feature mdns"))
    }

    /// # Errors
    /// Always.
    pub async fn nodes() -> io::Result<Vec<String>> {
        announce("").await.map(|never| match never {})
    }
}

#[cfg(feature = "mdns")]
mod with {
    use std::io;
    use std::time::Duration;

    use mdns_sd::{ServiceDaemon, ServiceEvent, ServiceInfo};
    use quorumlite_base::address::split_address;
    use quorumlite_base::env;
    use quorumlite_base::env::{blocking, threads};

    use super::SERVICE;

    /// The TXT property with a member's address. The announced host name need not be in DNS.
    const ADDRESS: &str = "address";
    /// How long to listen in total, and after the first response (all members are queried at once).
    const LISTEN: Duration = Duration::from_millis(900);
    const MORE: Duration = Duration::from_millis(200);
    /// Limits the results. Larger than any cluster.
    const MAX_NODES: usize = 64;

    /// The mDNS daemon. Dropping it withdraws the announcement. Forked children inherit its
    /// sockets, which is harmless because the port is shared.
    pub struct Announcement(ServiceDaemon);

    impl Drop for Announcement {
        fn drop(&mut self) {
            if let Err(error) = self.0.shutdown() {
                tracing::debug!(%error, "cannot withdraw the mDNS announcement");
            }
        }
    }

    async fn start() -> io::Result<Announcement> {
        let started = blocking::run(|| threads::with_signals_blocked(ServiceDaemon::new)).await;
        Ok(Announcement(started.map_err(io::Error::other)?.map_err(io::Error::other)?))
    }

    /// Announces `address` until the result is dropped. Reveals neither the node ID nor the cluster
    /// ID.
    ///
    /// # Errors
    /// The sockets cannot be opened.
    pub async fn announce(address: &str) -> io::Result<Announcement> {
        let port = split_address(address).map_or(0, |(_, port)| port);
        let name =
            format!("{:016x}", env::random::u64().map_err(|e| io::Error::other(e.to_string()))?);
        let host = format!("{name}.local.");
        let service = format!("{SERVICE}.");
        let info = ServiceInfo::new(&service, &name, &host, "", port, &[(ADDRESS, address)][..]);
        let mut info = info.map_err(io::Error::other)?.enable_addr_auto();
        // The name is random, so it cannot conflict.
        info.set_requires_probe(false);
        let announcement = start().await?;
        announcement.0.register(info).map_err(io::Error::other)?;
        Ok(announcement)
    }

    /// The members that answer on the local network, each as "host:port".
    ///
    /// # Errors
    /// The sockets cannot be opened.
    pub async fn nodes() -> io::Result<Vec<String>> {
        let asking = start().await?;
        let answers = asking.0.browse(&format!("{SERVICE}.")).map_err(io::Error::other)?;
        let mut until = env::now() + LISTEN;
        let mut nodes = Vec::new();
        while let Ok(Ok(answer)) = env::timeout_at(until, answers.recv_async()).await {
            let ServiceEvent::ServiceResolved(found) = answer else { continue };
            let address = found.get_property_val_str(ADDRESS).unwrap_or_default();
            // Accept only host:port, so that an announcement cannot pin a name to a machine.
            let is_node = split_address(address).is_some() && !address.contains('@');
            if is_node && !nodes.iter().any(|known| known == address) {
                nodes.push(address.to_owned());
                until = until.min(env::now() + MORE);
            }
            if nodes.len() >= MAX_NODES {
                break;
            }
        }
        Ok(nodes)
    }
}
