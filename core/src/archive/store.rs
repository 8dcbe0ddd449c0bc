//! [`Store`]: objects below one prefix, with errors of ours.

use std::collections::BTreeMap;
use std::error::Error as _;
use std::ops::Range;
use std::panic::AssertUnwindSafe;
use std::str::FromStr;
use std::time::Duration;

use bytes::Bytes;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    ClientConfigKey, MultipartUpload, ObjectStore, ObjectStoreExt, ObjectStoreScheme, RetryConfig,
};
use url::Url;

use super::http::{self, Connector};
use super::options::{is_path, wrong_store};
use super::secrets::Secrets;
use crate::error::{Error, ErrorKind, Result};

/// A request is repeated a few times at once. Longer troubles are told, and waited out by the caller.
const RETRIES: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(45);

/// See the module's documentation.
pub(super) struct Store {
    objects: Box<dyn ObjectStore>,
    prefix: Path,
    url: String,
    secrets: Secrets,
}

/// An object that is being written in parts. It has no name until it is complete.
pub(super) struct Parts<'a> {
    store: &'a Store,
    upload: Box<dyn MultipartUpload>,
}

impl Store {
    /// Asks nobody yet. Blocks: it reads certificates and credentials.
    ///
    /// # Errors
    /// `CONFIG_STORE`.
    pub(super) fn open(url: &str, options: &BTreeMap<String, String>) -> Result<Store> {
        let secrets = Secrets::of(options);
        let unusable = |why: &dyn std::fmt::Display| {
            wrong_store(format!("{url} cannot be used: {}", secrets.hide(&why.to_string())))
        };
        let unknown =
            || unusable(&"backups go to s3://, gs://, az://, file:// or the path of a folder");
        let parsed = match is_path(url) {
            true => std::path::absolute(url).ok().and_then(|p| Url::from_file_path(p).ok()),
            false => Url::parse(url).ok(),
        };
        // Once more as a text: that takes `..` out of a path.
        let parsed = parsed.and_then(|url| Url::parse(url.as_str()).ok()).ok_or_else(unknown)?;
        let (scheme, prefix) = ObjectStoreScheme::parse(&parsed).map_err(|_| unknown())?;
        let retry =
            RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..Default::default() };
        // Who writes such an endpoint means it.
        let is_plain =
            options.iter().any(|(k, v)| k.contains("endpoint") && v.starts_with("http://"));
        macro_rules! build {
            ($builder:ident, $key:ident) => {{
                let mut builder = $builder::from_env().with_url(url).with_retry(retry);
                if is_plain {
                    builder = builder.with_config($key::Client(ClientConfigKey::AllowHttp), "true");
                }
                for (name, value) in options {
                    match $key::from_str(&name.to_ascii_lowercase()) {
                        Ok($key::Client(key)) if !http::KNOWN.contains(&key) => {
                            return Err(unusable(&format_args!("it has no option {name}")));
                        }
                        Ok(key) => builder = builder.with_config(key, value),
                        Err(_) => return Err(unusable(&format_args!("it has no option {name}"))),
                    }
                }
                Box::new(builder.with_http_connector(Connector).build().map_err(|e| unusable(&e))?)
            }};
        }
        let is_of_host = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        // The library panics where these do not fit into a header or a URL.
        for (name, value) in options {
            let is_json = name.to_ascii_lowercase().contains("service_account");
            if !is_json && value.contains(char::is_control) {
                return Err(unusable(&format_args!(
                    "its option {name} has a line break or the like"
                )));
            }
            let is_url =
                || Url::parse(value).is_ok_and(|url| url.has_host()) && !value.contains(' ');
            if name.contains("region") && !value.chars().all(is_of_host) {
                return Err(unusable(&format_args!("its option {name} is such as eu-west-1")));
            }
            if name.contains("endpoint") && !name.contains("use_") && !is_url() {
                return Err(unusable(&format_args!(
                    "its option {name} is such as https://host:9000"
                )));
            }
        }
        let objects: Box<dyn ObjectStore> = match scheme {
            ObjectStoreScheme::AmazonS3 => build!(AmazonS3Builder, AmazonS3ConfigKey),
            ObjectStoreScheme::GoogleCloudStorage => {
                build!(GoogleCloudStorageBuilder, GoogleConfigKey)
            }
            ObjectStoreScheme::MicrosoftAzure => build!(MicrosoftAzureBuilder, AzureConfigKey),
            ObjectStoreScheme::Local if options.is_empty() => {
                Box::new(LocalFileSystem::new().with_fsync(true))
            }
            ObjectStoreScheme::Local => return Err(unusable(&"a folder has no options")),
            _ => return Err(unknown()),
        };
        Ok(Store { objects, prefix, url: url.to_owned(), secrets })
    }

    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(Path::from(key).parts()).collect()
    }

    /// The keys and sizes of all that is in `folder`, which may be empty.
    pub(super) async fn list(&self, folder: &str) -> Result<Vec<(String, u64)>> {
        let found = self.objects.list(Some(&self.path(folder))).map_ok(|object| {
            let key = object.location.prefix_match(&self.prefix).map(Path::from_iter);
            (key.unwrap_or_default().to_string(), object.size)
        });
        // It is the first request of all, and the environment may have what the library panics at.
        let found = AssertUnwindSafe(found.try_collect()).catch_unwind().await.map_err(|_| {
            let why = "look for blanks and line breaks in its credentials, region and endpoint";
            wrong_store(format!("no request can be made to {}: {why}", self.url))
        })?;
        found.map_err(|e| self.failed("listed", &e))
    }

    pub(super) async fn read(&self, key: &str, range: Range<u64>) -> Result<Bytes> {
        if range.is_empty() {
            return Ok(Bytes::new());
        }
        self.objects.get_range(&self.path(key), range).await.map_err(|e| self.failed("read", &e))
    }

    /// Writes a whole object, or nothing.
    pub(super) async fn write(&self, key: &str, bytes: Vec<u8>) -> Result<()> {
        let written = self.objects.put(&self.path(key), bytes.into()).await;
        written.map(drop).map_err(|e| self.failed("written", &e))
    }

    pub(super) async fn begin(&self, key: &str) -> Result<Parts<'_>> {
        let upload = self.objects.put_multipart(&self.path(key)).await;
        Ok(Parts { store: self, upload: upload.map_err(|e| self.failed("written", &e))? })
    }

    /// What is not there is as good as removed.
    pub(super) async fn remove(&self, keys: &[String]) -> Result<()> {
        let paths: Vec<_> = keys.iter().map(|key| Ok(self.path(key))).collect();
        let mut removed = self.objects.delete_stream(stream::iter(paths).boxed());
        while let Some(result) = removed.next().await {
            match result {
                Ok(_) | Err(object_store::Error::NotFound { .. }) => {}
                Err(e) => return Err(self.failed("cleared of old backups", &e)),
            }
        }
        Ok(())
    }

    /// Without a source, which would have all that is hidden here.
    fn failed(&self, done: &str, error: &object_store::Error) -> Error {
        let mut said = error.to_string();
        if let Some(cause) = std::iter::successors(error.source(), |e| (*e).source()).last()
            && !said.contains(&cause.to_string())
        {
            said = format!("{said}: {cause}");
        }
        let text = format!("{} cannot be {done}: {}", self.url, self.secrets.hide(&said));
        // A listing does not tell them apart otherwise.
        if ["401 Unauthorized", "403 Forbidden"].iter().any(|status| said.contains(status)) {
            let advice =
                "check the credentials, and that they may list, read, write and delete there";
            return Error::new(ErrorKind::Forbidden, "FORBIDDEN_STORE", text).with_advice(advice);
        }
        let advice = "check that the bucket or folder is there, has room, and can be reached";
        Error::new(ErrorKind::Unavailable, "STORE_FAILED", text).with_advice(advice)
    }
}

impl Parts<'_> {
    pub(super) async fn add(&mut self, bytes: Vec<u8>) -> Result<()> {
        self.upload.put_part(bytes.into()).await.map_err(|e| self.store.failed("written", &e))
    }

    pub(super) async fn complete(&mut self) -> Result<()> {
        self.upload.complete().await.map(drop).map_err(|e| self.store.failed("written", &e))
    }

    pub(super) async fn abort(&mut self) -> Result<()> {
        self.upload.abort().await.map_err(|e| self.store.failed("cleared of a part", &e))
    }
}
