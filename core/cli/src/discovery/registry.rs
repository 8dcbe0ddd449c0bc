//! [`Registry`]: one key in Consul (<https://developer.hashicorp.com/consul/api-docs/kv>) or in etcd
//! (<https://etcd.io/docs/v3.5/dev-guide/api_grpc_gateway>), through their HTTP APIs.
//!
//! Credentials come from the environment variables of each system's own command line tool.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use std::{env, fmt};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use quorumlite::{Error, ErrorCode, Result};
use quorumlite_transport::http_client::{self, PemFile, TlsFiles};
use reqwest::{Client, Method, RequestBuilder, StatusCode, Url, redirect};
use serde_json::{Value, json};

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
    client: Client,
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
        let tls =
            TlsFiles { ca, cert, key }.load(None).map_err(|e| Error::invalid(e.to_string()))?;
        // A redirect would take the token to another server.
        let client =
            http_client::client(tls).timeout(REQUEST_TIMEOUT).redirect(redirect::Policy::none());
        let client = client.build().map_err(|e| Error::invalid(e.to_string()))?;
        Ok(Registry { url: url.to_owned(), location, current: AtomicUsize::new(0), client })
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
        let (entry, value, version) = match self.location.system {
            System::Consul => {
                let found = self.call(Method::GET, &format!("kv/{key}?consistent"), &[]).await?;
                (found[0].clone(), "Value", "ModifyIndex")
            }
            System::Etcd => {
                let range = json!({ "key": STANDARD.encode(key) }).to_string();
                let found = self.call(Method::POST, "kv/range", range.as_bytes()).await?;
                (found["kvs"][0].clone(), "value", "mod_revision")
            }
        };
        if entry.is_null() {
            return Ok(None);
        }
        // Both omit an empty value. etcd sends its 64-bit numbers as strings.
        let value = STANDARD.decode(entry[value].as_str().unwrap_or_default()).ok();
        let version = entry[version].as_u64().or_else(|| entry[version].as_str()?.parse().ok());
        let malformed = || Error::new(ErrorCode::PeerUnreachable, "its answer is malformed");
        value.zip(version).map(Some).ok_or_else(malformed)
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
        match self.location.system {
            System::Consul => {
                Ok(self.call(Method::PUT, &format!("kv/{key}?cas={version}"), value).await? == true)
            }
            System::Etcd => {
                let key = STANDARD.encode(key);
                let transaction = json!({
                    "compare": [{ "key": key, "target": "MOD", "mod_revision": version }],
                    "success": [{ "request_put": { "key": key, "value": STANDARD.encode(value) } }],
                });
                let body = transaction.to_string();
                Ok(self.call(Method::POST, "kv/txn", body.as_bytes()).await?["succeeded"] == true)
            }
        }
    }

    /// Asks each server in turn, beginning with the last one that has answered.
    async fn call(&self, method: Method, path: &str, body: &[u8]) -> Result<Value> {
        let servers = &self.location.servers;
        let first = self.current.load(Ordering::Relaxed);
        let mut failures = Vec::new();
        for index in (first..servers.len()).chain(0..first) {
            let server = &servers[index];
            match self.call_server(server, method.clone(), path, body).await {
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

    async fn call_server(
        &self,
        server: &str,
        method: Method,
        path: &str,
        body: &[u8],
    ) -> std::result::Result<Value, String> {
        let is_read = method == Method::GET;
        let api = if self.location.system == System::Consul { "v1" } else { "v3" };
        let mut request = self.client.request(method, format!("{server}/{api}/{path}"));
        match self.location.system {
            System::Consul => {
                if let Some(token) = variable("CONSUL_HTTP_TOKEN") {
                    request = request.header("X-Consul-Token", token);
                }
            }
            // Its tokens expire, and the calls are rare, so each gets a new one.
            System::Etcd => {
                if let Some(login) = etcd_login() {
                    let url = format!("{server}/v3/auth/authenticate");
                    let answer = send(self.client.post(url).body(login.to_string()), false).await?;
                    let token = answer["token"].as_str().unwrap_or_default();
                    request = request.header("Authorization", token);
                }
            }
        }
        send(request.body(body.to_vec()), is_read).await
    }
}

/// Returns the JSON of the response. If the resource `may_be_missing`, the status 404 gives null.
async fn send(request: RequestBuilder, may_be_missing: bool) -> std::result::Result<Value, String> {
    let response = request.send().await.map_err(|error| root_cause(&error))?;
    let status = response.status();
    let body = response.bytes().await.map_err(|error| root_cause(&error))?;
    if status == StatusCode::NOT_FOUND && may_be_missing {
        return Ok(Value::Null);
    }
    if !status.is_success() {
        let text = String::from_utf8_lossy(&body).replace(char::is_control, " ");
        let quoted: String = text.trim().chars().take(MAX_QUOTED).collect();
        return Err(format!("it answered {status}: {quoted}"));
    }
    serde_json::from_slice(&body).map_err(|_| "its answer is not JSON".to_owned())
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

/// The user and the password, from `ETCDCTL_USER=name:password` or with `ETCDCTL_PASSWORD`.
fn etcd_login() -> Option<Value> {
    let user = variable("ETCDCTL_USER")?;
    let password = variable("ETCDCTL_PASSWORD");
    let (name, password) = match &password {
        Some(password) => (user.as_str(), password.as_str()),
        None => user.split_once(':').unwrap_or((&user, "")),
    };
    Some(json!({ "name": name, "password": password }))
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
