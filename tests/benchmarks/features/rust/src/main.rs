//! Times the Rust API beside rusqlite, for the harness in the folder above.
//!
//! `quorumlite-bench blocking|async FOLDER` prints its features as a JSON list. It then answers each
//! line `FEATURE SIDE COUNT SEED` with `SECONDS CHECK`.

mod asynchronous;
mod blocking;
mod plain;
mod workload;

use std::path::Path;
use std::time::Instant;

use asynchronous::Asynchronous;
use blocking::Blocking;
use plain::Plain;
use workload::{FEATURES, Result, Run, Side, Workload};

fn main() -> Result<()> {
    let arguments = Vec::from_iter(std::env::args().skip(1));
    let [interface, folder] = &arguments[..] else {
        return Err("usage: quorumlite-bench blocking|async FOLDER".into());
    };
    let folder = Path::new(folder);
    let workload = Workload::read(folder)?;
    // The node comes first, because it prepares SQLite.
    let mut ours: Box<dyn Side> = match interface.as_str() {
        "blocking" => Box::new(Blocking::open(&folder.join("node"))?),
        "async" => Box::new(Asynchronous::open(&folder.join("node"))?),
        other => return Err(format!("there is no interface {other}").into()),
    };
    let mut plain = Plain::open(&folder.join("plain.db"))?;
    println!("{}", serde_json::to_string(&FEATURES.map(|(name, _)| name))?);
    for line in std::io::stdin().lines() {
        let line = line?;
        let [name, side, count, seed] = Vec::from_iter(line.split_whitespace())[..] else {
            return Err(format!("not a request: {line}").into());
        };
        let feature = FEATURES.iter().find(|(known, _)| *known == name);
        let (_, feature) = feature.ok_or_else(|| format!("there is no feature {name}"))?;
        let side: &mut dyn Side = match side {
            "sqlite" => &mut plain,
            "quorumlite" => &mut *ours,
            other => return Err(format!("there is no side {other}").into()),
        };
        let run = Run { workload, count: count.parse()?, seed: seed.parse()? };
        let began = Instant::now();
        let check = side.run(*feature, run)?;
        println!("{} {check}", began.elapsed().as_secs_f64());
    }
    ours.close()
}
