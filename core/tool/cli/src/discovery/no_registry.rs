//! Takes the place of `registry.rs` in a build without the Cargo feature `http`.

use std::fmt;

use quorumlite::{Error, Result};

pub enum Registry {}

impl Registry {
    pub fn open(_url: &str) -> Result<Registry> {
        Err(Error::invalid("discovery needs a build with the Cargo feature http"))
    }

    pub fn delete_command(&self) -> String {
        match *self {}
    }

    pub async fn get(&self) -> Result<Option<(Vec<u8>, u64)>> {
        match *self {}
    }

    pub async fn compare_and_set(&self, _version: u64, _value: &[u8]) -> Result<bool> {
        match *self {}
    }
}

impl fmt::Display for Registry {
    fn fmt(&self, _: &mut fmt::Formatter<'_>) -> fmt::Result {
        match *self {}
    }
}
