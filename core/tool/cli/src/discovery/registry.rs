//! [`Registry`]: one key in Consul (<https://developer.hashicorp.com/consul/api-docs/kv>) or in [`etcd`].
//!
//! Credentials come from the environment variables of each system's own command line tool.

mod etcd;

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, fmt};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorumlite::{Error, ErrorCode, Result};
use quorumlite_transport::http_client::{self, PemFile, TlsFiles};
use reqwest::{Client, RequestBuilder, StatusCode, Url, redirect};
use serde_json::Value;

const REQUEST_TIMEOUT: Duration = Duration::from_secs(3);
/// The most characters of a response that an error quotes.
const MAX_QUOTED: usize = 200;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum System {
    Consul,
    Etcd,
}

pub struct Registry {
    url: String,
    location: Location,
    /// The index of the server that has answered last.
    current: AtomicUsize,
    /// One for each server.
    clients: Vec<Client>,
}

#[derive(PartialEq, Eq, Debug)]
struct Location {
    system: System,
    /// URLs such as `http://host:2379`.
    servers: Vec<String>,
    key: String,
}

impl Registry {
    /// Sends no request.
    ///
    /// # Errors
    /// `CONFIG_INVALID` for a malformed `url`, or unusable certificates.
    pub fn open(url: &str) -> Result<Registry> {
        // The error does not quote the URL, which may have a password by mistake.
        let location = Location::parse(url).ok_or_else(|| {
            Error::invalid(
                "discovery must look like consul://HOST:PORT/KEY or etcd://HOST:PORT/KEY, with \
                 +https after the scheme for TLS. A key has letters, digits and . _ - /, and \
                 credentials go into CONSUL_HTTP_TOKEN or ETCDCTL_USER",
            )
        })?;
        let variables = match location.system {
            System::Consul => ["CONSUL_CACERT", "CONSUL_CLIENT_CERT", "CONSUL_CLIENT_KEY"],
            System::Etcd => ["ETCDCTL_CACERT", "ETCDCTL_CERT", "ETCDCTL_KEY"],
        };
        let [ca, cert, key] =
            variables.map(|option| PemFile { option, path: variable(option).map(Into::into) });
        let mut tls =
            TlsFiles { ca, cert, key }.load(None).map_err(|e| Error::invalid(e.to_string()))?;
        let is_grpc = location.system == System::Etcd;
        if is_grpc {
            tls.alpn_protocols = vec![b"h2".to_vec()];
        }
        let client = |server: &String| {
            let server = Url::parse(server).map_err(|e| Error::invalid(e.to_string()))?;
            // A redirect would take the token to another server.
            let mut client = http_client::client(tls.clone())
                .timeout(REQUEST_TIMEOUT)
                .redirect(redirect::Policy::none());
            if is_grpc {
                // A request that times out would leave a dead connection in the pool.
                client = client.http2_prior_knowledge().pool_max_idle_per_host(0);
            }
            // A proxy can carry gRPC only in the tunnel that it opens for TLS.
            if http_client::is_loopback(&server) || (is_grpc && server.scheme() == "http") {
                client = client.no_proxy();
            }
            client.build().map_err(|e| Error::invalid(e.to_string()))
        };
        let clients = location.servers.iter().map(client).collect::<Result<_>>()?;
        Ok(Registry { url: url.to_owned(), location, current: AtomicUsize::new(0), clients })
    }

    /// The command with which a user deletes the key.
    pub fn delete_command(&self) -> String {
        let key = &self.location.key;
        match self.location.system {
            System::Consul => format!("consul kv delete {key}"),
            System::Etcd => format!("etcdctl del {key}"),
        }
    }

    /// The latest value and its version, or `None` if the key does not exist.
    ///
    /// # Errors
    /// `PEER_UNREACHABLE` if no server has given a usable answer.
    pub async fn get(&self) -> Result<Option<(Vec<u8>, u64)>> {
        let key = &self.location.key;
        self.call(|client, server| async move {
            if self.location.system == System::Etcd {
                return etcd::Session::open(client, server).await?.get(key).await;
            }
            let request = client.get(format!("{server}/v1/kv/{key}?consistent"));
            let found = ask_consul(request, true).await?;
            let entry = &found[0];
            if entry.is_null() {
                return Ok(None);
            }
            // An empty value is null.
            let value = STANDARD.decode(entry["Value"].as_str().unwrap_or_default()).ok();
            let entry = value.zip(entry["ModifyIndex"].as_u64());
            entry.map(Some).ok_or_else(|| "its answer is malformed".to_owned())
        })
        .await
    }

    /// Stores `value` if the key still has `version`, where 0 means that it does not exist. Returns
    /// true if it did.
    ///
    /// After false or an error, a server whose answer was lost may have stored it nevertheless.
    ///
    /// # Errors
    /// As [`Registry::get`].
    pub async fn compare_and_set(&self, version: u64, value: &[u8]) -> Result<bool> {
        let key = &self.location.key;
        self.call(|client, server| async move {
            if self.location.system == System::Etcd {
                let session = etcd::Session::open(client, server).await?;
                return session.compare_and_set(key, version, value).await;
            }
            let request = client.put(format!("{server}/v1/kv/{key}?cas={version}"));
            Ok(ask_consul(request.body(value.to_vec()), false).await? == true)
        })
        .await
    }

    /// Asks each server in turn, beginning with the last one that has answered.
    async fn call<'a, T, F: Future<Output = std::result::Result<T, String>>>(
        &'a self,
        ask: impl Fn(&'a Client, &'a str) -> F,
    ) -> Result<T> {
        let servers = &self.location.servers;
        let first = self.current.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for index in (first..servers.len()).chain(0..first) {
            let server = &servers[index];
            match ask(&self.clients[index], server).await {
                Ok(answer) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(answer);
                }
                Err(reason) => failures.push(format!("cannot use {server}: {reason}")),
            }
        }
        let message = format!("{}. Check {}", failures.join("; "), self.location.settings());
        Err(Error::new(ErrorCode::PeerUnreachable, message))
    }
}

/// Returns the JSON of the response. If the resource `may_be_missing`, the status 404 gives null.
async fn ask_consul(
    mut request: RequestBuilder,
    may_be_missing: bool,
) -> std::result::Result<Value, String> {
    if let Some(token) = variable("CONSUL_HTTP_TOKEN") {
        request = request.header("X-Consul-Token", token);
    }
    let response = request.send().await.map_err(|error| root_cause(&error))?;
    let status = response.status();
    let body = response.bytes().await.map_err(|error| root_cause(&error))?;
    if status == StatusCode::NOT_FOUND && may_be_missing {
        return Ok(Value::Null);
    }
    if !status.is_success() {
        return Err(format!("it answered {status}: {}", quote(&body)));
    }
    serde_json::from_slice(&body).map_err(|_| "its answer is not JSON".to_owned())
}

fn quote(answer: &[u8]) -> String {
    let text = String::from_utf8_lossy(answer).replace(char::is_control, " ");
    text.trim().chars().take(MAX_QUOTED).collect()
}

fn root_cause(error: &dyn std::error::Error) -> String {
    error.source().map_or_else(|| error.to_string(), root_cause)
}

impl fmt::Display for Registry {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.url)
    }
}

impl Location {
    /// What the user may have to change if the servers cannot be used.
    fn settings(&self) -> &'static str {
        match self.system {
            System::Consul => {
                "the address and CONSUL_HTTP_TOKEN. TLS needs consul+https://, and perhaps \
                 CONSUL_CACERT and CONSUL_CLIENT_CERT"
            }
            System::Etcd => {
                "the address and ETCDCTL_USER. TLS needs etcd+https://, and perhaps ETCDCTL_CACERT \
                 and ETCDCTL_CERT"
            }
        }
    }

    fn parse(url: &str) -> Option<Location> {
        let (scheme, rest) = url.split_once("://")?;
        let (hosts, key) = rest.split_once('/')?;
        let (system, protocol) = match scheme {
            "consul" => (System::Consul, "http"),
            "consul+https" => (System::Consul, "https"),
            "etcd" => (System::Etcd, "http"),
            "etcd+https" => (System::Etcd, "https"),
            _ => return None,
        };
        let is_plain = key.chars().all(|c| c.is_ascii_alphanumeric() || "._-/".contains(c));
        // A URL would resolve these segments, and so name another key.
        let has_odd_segment = key.split('/').any(|segment| matches!(segment, "" | "." | ".."));
        let servers: Vec<_> = hosts.split(',').map(|host| format!("{protocol}://{host}")).collect();
        let are_hosts = !hosts.contains(['@', '?', '#'])
            && servers.iter().all(|server| Url::parse(server).is_ok());
        let key = key.to_owned();
        (is_plain && !has_odd_segment && are_hosts).then_some(Location { system, servers, key })
    }
}

fn variable(name: &str) -> Option<String> {
    env::var(name).ok().filter(|value| !value.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_has_a_system_servers_and_a_key() {
        let servers = vec!["https://a:2379".to_owned(), "https://[::1]:2379".to_owned()];
        let expected = Location { system: System::Etcd, servers, key: "apps/shop".to_owned() };
        assert_eq!(Location::parse("etcd+https://a:2379,[::1]:2379/apps/shop"), Some(expected));
        for url in [
            "http://a:8500/key",
            "consul://a:8500",
            "consul://a:8500/",
            "consul:///key",
            "consul://a:8500,/key",
            "consul://a:8500/../key",
            "consul://a:8500/key?token=x",
            "etcd://root:password@a:2379/key",
        ] {
            assert_eq!(Location::parse(url), None, "{url}");
        }
    }
}
