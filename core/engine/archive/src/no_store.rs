//! Replaces `store.rs` in builds without the `object-store` feature. Opening always fails.

use std::collections::BTreeMap;

use bytes::Bytes;
use quorumlite_base::error::{Error, Result};

pub(crate) async fn patiently<T>(work: impl Future<Output = T>) -> T {
    work.await
}

pub(crate) enum Store {}

impl Store {
    pub(crate) fn open(_: &str, _: &BTreeMap<String, String>) -> Result<Store> {
        Err(Error::invalid(
            "this build does not support backup stores: enable the Cargo feature object-store",
        ))
    }

    pub(crate) fn strip_cluster_suffix(&mut self) -> Option<String> {
        match *self {}
    }

    pub(crate) async fn clusters(&self) -> Result<Vec<String>> {
        match *self {}
    }

    pub(crate) async fn verify_endpoint(&self) -> Result<()> {
        match *self {}
    }

    pub(crate) fn overwrites_atomically(&self) -> bool {
        match *self {}
    }

    pub(crate) fn read(&self, _: &str, _: bool) -> Box<Store> {
        match *self {}
    }

    pub(crate) async fn list(&self, _: &str) -> Result<Vec<(String, u64)>> {
        match *self {}
    }

    pub(crate) async fn list_before(&self, _: &str, _: u64) -> Result<Vec<(String, u64)>> {
        match *self {}
    }

    pub(crate) async fn list_from(&self, _: &str, _: u64) -> Result<Vec<(String, u64)>> {
        match *self {}
    }

    pub(crate) async fn has(&self, _: &str) -> Result<bool> {
        match *self {}
    }

    pub(crate) async fn next(&mut self, _: usize) -> Result<Bytes> {
        match *self {}
    }

    pub(crate) async fn write(&self, _: &str, _: Vec<u8>) -> Result<()> {
        match *self {}
    }

    pub(crate) async fn begin(&self, _: &str) -> Result<Box<Store>> {
        match *self {}
    }

    pub(crate) async fn remove(&self, _: &[String]) -> Result<()> {
        match *self {}
    }

    pub(crate) async fn add(&mut self, _: Vec<u8>) -> Result<()> {
        match *self {}
    }

    pub(crate) async fn complete(&mut self) -> Result<()> {
        match *self {}
    }

    pub(crate) async fn abort(&mut self) -> Result<()> {
        match *self {}
    }
}
