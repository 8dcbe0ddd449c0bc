//! [`Store`]: wraps `object_store` and translates its errors.

use std::collections::BTreeMap;
use std::fs::File;
use std::future::ready;
use std::panic::AssertUnwindSafe;
use std::path::PathBuf;
use std::str::FromStr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bytes::Bytes;
use futures_util::stream::{self, BoxStream};
use futures_util::{FutureExt, StreamExt, TryStreamExt};
use object_store::aws::{AmazonS3ConfigKey, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::{GoogleCloudStorageBuilder, GoogleConfigKey};
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{
    ClientConfigKey, MultipartUpload, ObjectStore, ObjectStoreExt, ObjectStoreScheme, PutPayload,
    RetryConfig,
};
use quorumlite_base::env;
use quorumlite_base::error::{Error, ErrorCode, Result};
use url::Url;

use crate::folder;
use crate::http::{self, Connector};
use crate::io::{Frozen, run_blocking};
use crate::name::{EXTENSION, SEGMENT_PREFIX, is_cluster};
use crate::options::is_path;
pub(crate) use crate::outage::patiently;
use crate::s3;
use crate::secrets::Secrets;

/// Immediate retries of a request. The caller handles longer outages.
const RETRIES: usize = 4;
const RETRY_TIME: Duration = Duration::from_secs(45);
/// The delays of a restore after consecutive failures. Giving up would lose its progress.
const BACKOFF_SECONDS: [u64; 6] = [1, 2, 4, 8, 16, 32];
/// The HTTP client's message for a timeout.
const TOO_SLOW: &str = "timed out";
/// Its message for an `http://` URL when only HTTPS is allowed.
const PLAIN_HTTP: &str = "URL scheme is not allowed";
/// The codes of S3 and Azure for an object in an archive storage class.
const FROZEN: [&str; 3] = ["InvalidObjectState", "BlobArchived", "BlobBeingRehydrated"];
/// A store that demands a checksum names one of these, in its message or its code.
const CHECKSUMS: [&str; 3] = ["content-md5", "contentmd5", "x-amz-checksum"];

/// The objects below one prefix.
pub(crate) struct Store {
    objects: Box<dyn ObjectStore>,
    /// The same S3 bucket, with a checksum in each upload. Object Lock demands one, but some other
    /// servers refuse it, so it is sent only once the store has asked.
    checksummed: Option<Box<dyn ObjectStore>>,
    wants_checksums: AtomicBool,
    prefix: Path,
    /// The prefix as a path, for a local store.
    folder: Option<PathBuf>,
    url: String,
    secrets: Secrets,
}

/// An object being read with a plain GET, because some stores answer ranges incorrectly.
pub(crate) struct Download<'a> {
    store: &'a Store,
    key: String,
    retries: bool,
    /// The bytes received so far, and those of them that the current response has yet to repeat.
    received: u64,
    repeated: u64,
    body: Option<BoxStream<'static, object_store::Result<Bytes>>>,
    /// The file in a folder. It stays open, because a writer may replace or remove it.
    file: Option<File>,
}

/// A multipart upload.
pub(crate) struct Parts<'a> {
    store: &'a Store,
    key: String,
    upload: Box<dyn MultipartUpload>,
    is_empty: bool,
}

impl Store {
    /// Sends no request, but blocks to read certificates and credentials.
    ///
    /// # Errors
    /// `CONFIG_INVALID`.
    pub(crate) fn open(url: &str, options: &BTreeMap<String, String>) -> Result<Store> {
        let secrets = Secrets::of(options);
        let unusable = |reason: &dyn std::fmt::Display| {
            Error::invalid(format!("{url} cannot be used: {}", secrets.hide(&reason.to_string())))
        };
        let unknown = || unusable(&"use s3://, gs://, az://, file:// or the path of a folder");
        let parsed = if is_path(url) {
            std::path::absolute(url).ok().and_then(|p| Url::from_file_path(p).ok())
        } else {
            Url::parse(url).ok()
        };
        // Parsing again removes `..` from the path.
        let parsed = parsed.and_then(|url| Url::parse(url.as_str()).ok()).ok_or_else(unknown)?;
        let (scheme, prefix) = ObjectStoreScheme::parse(&parsed).map_err(|_| unknown())?;
        let retry =
            RetryConfig { max_retries: RETRIES, retry_timeout: RETRY_TIME, ..Default::default() };
        // An explicit `http://` endpoint permits plain HTTP.
        let is_plain =
            options.iter().any(|(k, v)| k.contains("endpoint") && v.starts_with("http://"));
        macro_rules! configure {
            ($builder:expr, $key:ident) => {{
                let mut builder = $builder.with_url(url).with_retry(retry);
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
                builder.with_http_connector(Connector)
            }};
        }
        let is_of_host = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
        // Reject values that are invalid in a header or a URL.
        for (name, value) in options {
            let is_json = name.to_ascii_lowercase().contains("service_account");
            if !is_json && value.contains(char::is_control) {
                return Err(unusable(&format_args!(
                    "its option {name} contains an invalid character"
                )));
            }
            let is_url =
                || Url::parse(value).is_ok_and(|url| url.has_host()) && !value.contains(' ');
            if name.contains("region") && !value.chars().all(is_of_host) {
                return Err(unusable(&format_args!("its option {name} must look like eu-west-1")));
            }
            if name.contains("endpoint") && !name.contains("use_") && !is_url() {
                return Err(unusable(&format_args!(
                    "its option {name} must look like https://host:9000"
                )));
            }
        }
        let mut checksummed: Option<Box<dyn ObjectStore>> = None;
        let objects: Box<dyn ObjectStore> = match scheme {
            ObjectStoreScheme::AmazonS3 => {
                let builder = configure!(s3::from_environment(options), AmazonS3ConfigKey);
                let bucket = builder.clone().build().map_err(|e| unusable(&e))?;
                let builder = builder
                    .with_credentials(bucket.credentials().clone())
                    .with_checksum_algorithm(Checksum::SHA256);
                checksummed = Some(Box::new(builder.build().map_err(|e| unusable(&e))?));
                Box::new(bucket)
            }
            ObjectStoreScheme::GoogleCloudStorage => {
                let builder = configure!(GoogleCloudStorageBuilder::from_env(), GoogleConfigKey);
                Box::new(builder.build().map_err(|e| unusable(&e))?)
            }
            ObjectStoreScheme::MicrosoftAzure => {
                let builder = configure!(MicrosoftAzureBuilder::from_env(), AzureConfigKey);
                Box::new(builder.build().map_err(|e| unusable(&e))?)
            }
            ObjectStoreScheme::Local if options.is_empty() => {
                Box::new(LocalFileSystem::new().with_fsync(true))
            }
            ObjectStoreScheme::Local => return Err(unusable(&"a folder has no options")),
            _ => return Err(unknown()),
        };
        let folder = parsed.to_file_path().ok().filter(|_| scheme == ObjectStoreScheme::Local);
        let wants_checksums = AtomicBool::new(false);
        Ok(Store {
            objects,
            checksummed,
            wants_checksums,
            prefix,
            folder,
            url: url.to_owned(),
            secrets,
        })
    }

    /// If the prefix ends with a cluster ID, removes that ID and returns it.
    pub(crate) fn strip_cluster_suffix(&mut self) -> Option<String> {
        let cluster = self.prefix.filename().filter(|name| is_cluster(name))?.to_owned();
        self.prefix = self.prefix.parts().take(self.prefix.parts().count() - 1).collect();
        if let Some(folder) = &mut self.folder {
            folder.pop();
        }
        Some(cluster)
    }

    fn path(&self, key: &str) -> Path {
        self.prefix.parts().chain(Path::from(key).parts()).collect()
    }

    /// The IDs of the clusters that have a folder in the store.
    pub(crate) async fn clusters(&self) -> Result<Vec<String>> {
        if let Some(folder) = self.folder.clone() {
            let found = self.in_folder("listed", move || folder::entries(&folder, is_cluster));
            let folders = found.await?.into_iter().filter(|(_, found)| found.is_dir());
            return Ok(folders.map(|(name, _)| name).collect());
        }
        let found = self.listed(self.objects.list_with_delimiter(Some(&self.prefix))).await?;
        let names = found.common_prefixes.iter().filter_map(Path::filename);
        Ok(names.filter(|name| is_cluster(name)).map(str::to_owned).collect())
    }

    /// The keys and sizes of the objects of `cluster`.
    pub(crate) async fn list(&self, cluster: &str) -> Result<Vec<(String, u64)>> {
        if self.folder.is_some() {
            return self.list_folder(cluster, |_| true).await;
        }
        let path = self.path(cluster);
        let found = self.listed(self.objects.list_with_delimiter(Some(&path))).await?.objects;
        let keys = found.iter().filter_map(|object| {
            Some((format!("{cluster}/{}", object.location.filename()?), object.size))
        });
        Ok(keys.collect())
    }

    /// The bases, and the segments that begin before `index`. Names sort in that order, so the
    /// listing stops at the first later segment.
    pub(crate) async fn list_before(
        &self,
        cluster: &str,
        index: u64,
    ) -> Result<Vec<(String, u64)>> {
        let end = format!("{SEGMENT_PREFIX}{index:012}");
        if self.folder.is_some() {
            return self.list_folder(cluster, move |name| name < end.as_str()).await;
        }
        let keys = self.objects.list(Some(&self.path(cluster))).map_ok(|object| {
            (format!("{cluster}/{}", object.location.filename().unwrap_or_default()), object.size)
        });
        let end = format!("{cluster}/{end}");
        self.listed(keys.try_take_while(|(key, _)| ready(Ok(*key < end))).try_collect()).await
    }

    /// What [`Store::list_before`] leaves out: the other segments, and the markers.
    pub(crate) async fn list_from(&self, cluster: &str, index: u64) -> Result<Vec<(String, u64)>> {
        let first = format!("{SEGMENT_PREFIX}{index:012}");
        if self.folder.is_some() {
            return self.list_folder(cluster, move |name| name > first.as_str()).await;
        }
        let offset = self.path(&format!("{cluster}/{first}"));
        let listing = self.objects.list_with_offset(Some(&self.path(cluster)), &offset);
        let found: Vec<_> = self.listed(listing.try_collect()).await?;
        let keys = found.iter().filter_map(|object| {
            // Some servers ignore the offset.
            let name = object.location.filename().filter(|name| *name > first.as_str())?;
            Some((format!("{cluster}/{name}"), object.size))
        });
        Ok(keys.collect())
    }

    async fn list_folder(
        &self,
        cluster: &str,
        wanted: impl Fn(&str) -> bool + Send + 'static,
    ) -> Result<Vec<(String, u64)>> {
        let Some(folder) = self.folder.as_ref().map(|folder| folder.join(cluster)) else {
            return Ok(Vec::new());
        };
        let entries =
            move || folder::entries(&folder, |name| name.ends_with(EXTENSION) && wanted(name));
        let found = self.in_folder("listed", entries).await?.into_iter();
        let files = found.filter(|(_, found)| found.is_file());
        Ok(files.map(|(name, file)| (format!("{cluster}/{name}"), file.len())).collect())
    }

    pub(crate) async fn has(&self, key: &str) -> Result<bool> {
        match self.guarded(self.objects.head(&self.path(key))).await? {
            Err(object_store::Error::NotFound { .. }) => Ok(false),
            found => found.map(|_| true).map_err(|e| self.failed("read", &e)),
        }
    }

    async fn listed<T>(&self, listing: impl Future<Output = object_store::Result<T>>) -> Result<T> {
        self.guarded(listing).await?.map_err(|e| self.failed("listed", &e))
    }

    /// Runs what may be the first request. The client panics on invalid settings from the environment.
    async fn guarded<T>(&self, request: impl Future<Output = T>) -> Result<T> {
        AssertUnwindSafe(request).catch_unwind().await.map_err(|_| {
            let reason = "check for spaces and line breaks in its credentials, region and endpoint";
            Error::invalid(format!("cannot send a request to {}: {reason}", self.url))
        })
    }

    async fn in_folder<T: Send + 'static>(
        &self,
        done: &str,
        work: impl FnOnce() -> std::io::Result<T> + Send + 'static,
    ) -> Result<T> {
        run_blocking(move || Ok(work())).await?.map_err(|e| self.failed(done, &e))
    }

    /// Verifies that an empty listing came from an object store. The library also parses an
    /// ordinary web page as an empty listing.
    pub(crate) async fn verify_endpoint(&self) -> Result<()> {
        use object_store::Error::{NotFound, PermissionDenied};
        match self.objects.head(&self.path("nothing-is-called-so")).await {
            Err(NotFound { .. } | PermissionDenied { .. }) => Ok(()),
            _ => {
                let text =
                    format!("the server at {} does not behave like an object store", self.url);
                let error = Error::new(ErrorCode::BackupFailed, text);
                Err(error.with_advice("check the endpoint and its port, and any proxy"))
            }
        }
    }

    /// Sends no request yet. With `retries`, the download outlasts an outage of about a minute.
    pub(crate) fn read(&self, key: &str, retries: bool) -> Download<'_> {
        Download {
            store: self,
            key: key.to_owned(),
            retries,
            received: 0,
            repeated: 0,
            body: None,
            file: None,
        }
    }

    /// Whether a failed write is known to leave the previous object intact.
    pub(crate) fn overwrites_atomically(&self) -> bool {
        self.folder.is_some()
    }

    pub(crate) async fn write(&self, key: &str, bytes: Vec<u8>) -> Result<()> {
        self.create_folder_of(key).await?;
        let path = self.path(key);
        let payload = PutPayload::from(bytes);
        let mut written = self.guarded(self.uploads().put(&path, payload.clone())).await?;
        if written.as_ref().is_err_and(|e| self.adopts_checksums(e)) {
            written = self.uploads().put(&path, payload).await;
        }
        written.map(drop).map_err(|e| self.failed("written", &e))
    }

    pub(crate) async fn begin(&self, key: &str) -> Result<Parts<'_>> {
        self.create_folder_of(key).await?;
        let path = self.path(key);
        let mut upload = self.uploads().put_multipart(&path).await;
        if upload.as_ref().is_err_and(|e| self.adopts_checksums(e)) {
            upload = self.uploads().put_multipart(&path).await;
        }
        let upload = upload.map_err(|e| self.failed("written", &e))?;
        Ok(Parts { store: self, key: key.to_owned(), upload, is_empty: true })
    }

    fn uploads(&self) -> &dyn ObjectStore {
        let wanted = self.wants_checksums.load(Ordering::Relaxed);
        self.checksummed.as_deref().filter(|_| wanted).unwrap_or(&*self.objects)
    }

    /// Whether `error` asks for a checksum. All later uploads then have one.
    fn adopts_checksums(&self, error: &object_store::Error) -> bool {
        let text = error.to_string().to_ascii_lowercase();
        let asks = self.checksummed.is_some() && CHECKSUMS.iter().any(|name| text.contains(name));
        self.wants_checksums.fetch_or(asks, Ordering::Relaxed);
        asks
    }

    /// `object_store` would let every user read the folder of a timeline.
    async fn create_folder_of(&self, key: &str) -> Result<()> {
        let (Some(root), Some((timeline, _))) = (&self.folder, key.split_once('/')) else {
            return Ok(());
        };
        let folder = root.join(timeline);
        self.in_folder("written", move || folder::create_private(&folder)).await
    }

    /// Deletes objects, ignoring missing ones.
    pub(crate) async fn remove(&self, keys: &[String]) -> Result<()> {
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

    /// Translates an error. The source is dropped because it may contain secrets.
    fn failed(&self, done: &str, error: &dyn std::error::Error) -> Error {
        let mut detail = error.to_string();
        if let Some(cause) = std::iter::successors(error.source(), |e| (*e).source()).last()
            && !detail.contains(&cause.to_string())
        {
            detail = format!("{detail}: {cause}");
        }
        let text = format!("{} cannot be {done}: {}", self.url, self.secrets.hide(&detail));
        if FROZEN.iter().any(|code| detail.contains(code)) {
            let advice = "the object is in an archive storage class such as Glacier: have the store \
                          bring it back, and keep recent backups out of that class";
            return Error::new(ErrorCode::BackupFailed, text)
                .with_advice(advice)
                .with_source(Frozen);
        }
        // Listing errors expose the status only in their text.
        if ["401 Unauthorized", "403 Forbidden"].iter().any(|status| detail.contains(status)) {
            let advice =
                "check the credentials, and that they may list, read, write and delete there";
            return Error::new(ErrorCode::ForbiddenCredentials, text).with_advice(advice);
        }
        let advice = if detail.contains(PLAIN_HTTP) {
            "to use an http:// endpoint, set AWS_ALLOW_HTTP=true for S3, or the store option \
             allow_http=true"
        } else if detail.contains(TOO_SLOW) {
            "check that the store is reachable; on a slow network, raise the store option timeout"
        } else {
            "check that the bucket or folder exists, has free space and is reachable"
        };
        Error::new(ErrorCode::BackupFailed, text).with_advice(advice)
    }
}

impl Download<'_> {
    /// Returns at least `size` further bytes, or all that are left. Empty at the end.
    pub(crate) async fn next(&mut self, size: usize) -> Result<Bytes> {
        let store = self.store;
        if let Some(folder) = &store.folder {
            let path = folder.join(&self.key);
            let file = self.file.take();
            let read = move || {
                let file = file.map_or_else(|| File::open(path), Ok)?;
                Ok((folder::read(&file, size)?, file))
            };
            let (part, file) = store.in_folder("read", read).await?;
            self.file = Some(file);
            return Ok(part.into());
        }
        let mut part = Vec::new();
        let mut pauses = BACKOFF_SECONDS.iter();
        while let Err(cause) = self.fill(&mut part, size).await {
            let error = store.failed("read", &cause);
            // Missing objects and denied access are permanent errors.
            let retries = self.retries && matches!(cause, object_store::Error::Generic { .. });
            let Some(&again) = pauses.next().filter(|_| retries) else { return Err(error) };
            tracing::warn!(error = error.message(), again, "cannot download a part of a backup");
            env::sleep(Duration::from_secs(again)).await;
        }
        Ok(part.into())
    }

    async fn fill(&mut self, part: &mut Vec<u8>, size: usize) -> object_store::Result<()> {
        let mut body = match self.body.take() {
            Some(body) => body,
            None => {
                self.repeated = self.received;
                let path = self.store.path(&self.key);
                self.store.objects.get(&path).await?.into_stream().fuse().boxed()
            }
        };
        while part.len() < size
            && let Some(bytes) = body.try_next().await?
        {
            let skipped = self.repeated.min(bytes.len() as u64);
            self.repeated -= skipped;
            self.received += bytes.len() as u64 - skipped;
            part.extend_from_slice(&bytes[skipped as usize..]);
        }
        self.body = Some(body);
        Ok(())
    }
}

impl Parts<'_> {
    pub(crate) async fn add(&mut self, bytes: Vec<u8>) -> Result<()> {
        let payload = PutPayload::from(bytes);
        let mut added = self.upload.put_part(payload.clone()).await;
        // The kind of checksum is fixed when an upload begins.
        if std::mem::take(&mut self.is_empty)
            && added.as_ref().is_err_and(|e| self.store.adopts_checksums(e))
        {
            if let Err(error) = self.abort().await {
                tracing::debug!(%error, "an empty upload remains in the store");
            }
            self.upload = self.store.begin(&self.key).await?.upload;
            added = self.upload.put_part(payload).await;
        }
        added.map_err(|e| self.store.failed("written", &e))
    }

    pub(crate) async fn complete(&mut self) -> Result<()> {
        self.upload.complete().await.map(drop).map_err(|e| self.store.failed("written", &e))
    }

    pub(crate) async fn abort(&mut self) -> Result<()> {
        self.upload
            .abort()
            .await
            .map_err(|e| self.store.failed("cleared of an incomplete upload", &e))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn a_refused_http_endpoint_names_the_setting_that_allows_it() {
        // This equals `AWS_ENDPOINT=http://…`, without changing the environment of other tests.
        let options = [
            ("endpoint", "http://127.0.0.1:1"),
            ("allow_http", "false"),
            ("access_key_id", "example-id"),
            ("secret_access_key", "example-secret"),
        ];
        let options = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
        let store = Store::open("s3://bucket/backups", &options).unwrap();
        let error = store.clusters().await.unwrap_err();
        assert!(error.message().contains("set AWS_ALLOW_HTTP=true"), "{error}");
    }
}
