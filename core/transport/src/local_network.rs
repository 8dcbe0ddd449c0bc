//! Members that announce themselves on the local network (multicast DNS and DNS-SD, RFC 6762 and 6763), and who looks
//! for them. What is heard there may come from anybody: it says whom to ask for admission, and nothing else.

/// What `join` names to find them.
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

    /// There is none.
    pub enum Announcement {}

    /// # Errors
    /// Always.
    pub async fn announce(_address: &str) -> io::Result<Announcement> {
        Err(io::Error::new(
            io::ErrorKind::Unsupported,
            "this program was built without quorumlite's feature mdns",
        ))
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

    /// The property that says where a member is reached. Its host need not be in DNS under that name.
    const ADDRESS: &str = "address";
    /// How long is listened at most, and for how long once a member has answered: all of them are asked at once.
    const LISTEN: Duration = Duration::from_millis(900);
    const MORE: Duration = Duration::from_millis(200);
    /// As many are asked: more than a cluster has.
    const MOST_NODES: usize = 64;

    /// What answers, and asks, on the local network. It ends with this, and says so there. Children of the process get
    /// copies of its sockets, which are in nobody's way: everybody shares that port.
    pub struct Announcement(ServiceDaemon);

    impl Drop for Announcement {
        fn drop(&mut self) {
            if let Err(error) = self.0.shutdown() {
                tracing::debug!(%error, "the local network is not told that this node leaves");
            }
        }
    }

    async fn start() -> io::Result<Announcement> {
        let started = blocking::run(|| threads::starting(ServiceDaemon::new)).await;
        Ok(Announcement(started.map_err(io::Error::other)?.map_err(io::Error::other)?))
    }

    /// Says on the local network that a member of a cluster is at `address`, as long as what is returned lives. Not
    /// which one, nor of which cluster.
    ///
    /// # Errors
    /// Where the system gives no sockets for that.
    pub async fn announce(address: &str) -> io::Result<Announcement> {
        let port = split_address(address).map_or(0, |(_, port)| port);
        let name =
            format!("{:016x}", env::random::u64().map_err(|e| io::Error::other(e.to_string()))?);
        let host = format!("{name}.local.");
        let service = format!("{SERVICE}.");
        let info = ServiceInfo::new(&service, &name, &host, "", port, &[(ADDRESS, address)][..]);
        let mut info = info.map_err(io::Error::other)?.enable_addr_auto();
        // Nobody else has that name.
        info.set_requires_probe(false);
        let announcement = start().await?;
        announcement.0.register(info).map_err(io::Error::other)?;
        Ok(announcement)
    }

    /// The members that answer on the local network, each as "host:port".
    ///
    /// # Errors
    /// Where the system gives no sockets for that.
    pub async fn nodes() -> io::Result<Vec<String>> {
        let asking = start().await?;
        let answers = asking.0.browse(&format!("{SERVICE}.")).map_err(io::Error::other)?;
        let mut until = env::now() + LISTEN;
        let mut nodes = Vec::new();
        while let Ok(Ok(answer)) = env::timeout_at(until, answers.recv_async()).await {
            let ServiceEvent::ServiceResolved(found) = answer else { continue };
            let address = found.get_property_val_str(ADDRESS).unwrap_or_default();
            // It is to lead to one node, which nobody else chooses.
            let is_node = split_address(address).is_some() && !address.contains('@');
            if is_node && !nodes.iter().any(|known| known == address) {
                nodes.push(address.to_owned());
                until = until.min(env::now() + MORE);
            }
            if nodes.len() >= MOST_NODES {
                break;
            }
        }
        Ok(nodes)
    }
}
