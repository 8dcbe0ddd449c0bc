//! Chooses the machine from which the cluster gets the folders that it does not have yet.
//!
//! Each machine commits an **offer** for each such folder, which is a hash of its content. All
//! machines then [`choose`] from the same offers. Only the chosen one may become active, and it
//! commits its files before the application starts.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use quorumlite::tool::barriers::Machines;
use quorumlite::tool::files::markers;
use quorumlite_base::error::Result;
use rusqlite::params;
use xxhash_rust::xxh3::Xxh3;

use crate::content::Content;
use crate::database::Database;
use crate::directory::{Directory, cannot};
use crate::replica::{FOLDER, LOST_AND_FOUND, Replica};
use crate::selection::Folder;
use crate::tree::{Digest, Kind, MAX_DEPTH};

/// Whether a machine may become active.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    /// The cluster has its folders, or gets them from it.
    Ready,
    /// It must wait for another machine, for this reason.
    Waiting(String),
    /// It must wait for the user. The log and the status say why.
    NeedsUser,
}

/// Whether the node in the data directory `dir` has ever run with `--files`.
pub fn has_folders(dir: &Path) -> bool {
    dir.join(FOLDER).is_dir()
}

/// What one machine has in one folder.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Offer {
    node: String,
    folder: String,
    /// Of the paths and the contents of its files and links. `None` if it has none.
    digest: Option<Digest>,
    /// The number of those and of its folders.
    entries: i64,
    /// 1 if the machine was the last to run the application. Each choice of the user is higher.
    rank: i64,
}

const FIRST_CHOICE: i64 = 2;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Choice {
    Source(String),
    /// These machines have made no offer.
    Waiting(Vec<String>),
    /// These machines have different files.
    Differs(Vec<String>),
}

/// Updates this machine's offers for `folders`, and chooses. It `is_chosen` if the user has just
/// named it as the source.
pub(crate) fn compare(
    replica: &Replica,
    database: &Database,
    folders: &[Folder],
    node_id: &str,
    machines: &Machines,
    is_chosen: bool,
) -> Result<Choice> {
    if machines.silent.is_empty() && machines.node_ids == [node_id] {
        return Ok(Choice::Source(node_id.to_owned()));
    }
    let dir = replica.selection.places.dir().to_owned();
    let mut own = Vec::new();
    for folder in folders {
        let mut summary = Summary { hasher: Xxh3::new(), files: 0, entries: 0 };
        let root = Directory::open(&folder.path);
        let added = root.and_then(|root| {
            root.map_or(Ok(()), |root| summary.add(replica, &root, Path::new("")))
        });
        added.map_err(cannot("read", &folder.path))?;
        let digest = (summary.files > 0).then(|| summary.hasher.digest128());
        own.push((folder.key.clone(), digest, summary.entries));
    }

    database.begin_write()?;
    let stored = read_offers(database)?;

    // A choice for other folders says nothing about these.
    let is_earlier = |offer: &&Offer| {
        offer.node == node_id && folders.iter().any(|folder| folder.key == offer.folder)
    };
    let earlier_rank = stored.iter().filter(is_earlier).map(|offer| offer.rank).max();
    let rank = if is_chosen {
        stored.iter().map(|offer| offer.rank + 1).fold(FIRST_CHOICE, i64::max)
    } else {
        earlier_rank.filter(|rank| *rank >= FIRST_CHOICE).unwrap_or(markers::ran_last(&dir).into())
    };
    let offer = |(folder, digest, entries)| Offer {
        node: node_id.to_owned(),
        folder,
        digest,
        entries,
        rank,
    };
    let own: Vec<_> = own.into_iter().map(offer).collect();
    if !stored.iter().filter(|offer| offer.node == node_id).eq(&own) {
        database.execute("DELETE FROM offer WHERE node = ?", [node_id])?;
        for Offer { node, folder, digest, entries, rank } in &own {
            let values = params![node, folder, digest.map(Digest::to_le_bytes), entries, rank];
            database.execute("INSERT INTO offer VALUES (?, ?, ?, ?, ?)", values)?;
        }
    }
    let offers = read_offers(database)?;
    database.commit()?;

    let keys: Vec<_> = folders.iter().map(|folder| folder.key.as_str()).collect();
    Ok(choose(&offers, &keys, machines))
}

fn read_offers(database: &Database) -> Result<Vec<Offer>> {
    database.rows(
        "SELECT node, folder, digest, entries, rank FROM offer ORDER BY rowid",
        (),
        |row| {
            let digest = row.get::<_, Option<_>>(2)?.map(Digest::from_le_bytes);
            Ok(Offer {
                node: row.get(0)?,
                folder: row.get(1)?,
                digest,
                entries: row.get(3)?,
                rank: row.get(4)?,
            })
        },
    )
}

/// The source is the machine that the user has named. Otherwise it is one that has all that the
/// others have, where only the one that has run the application counts if that has any file.
fn choose(offers: &[Offer], folders: &[&str], machines: &Machines) -> Choice {
    let mut by_node = BTreeMap::<&str, Vec<&Offer>>::new();
    for offer in offers.iter().filter(|offer| folders.contains(&offer.folder.as_str())) {
        by_node.entry(&offer.node).or_default().push(offer);
    }
    by_node.retain(|_, offers| offers.len() == folders.len());
    let chosen = by_node.iter().filter(|(_, offers)| offers[0].rank >= FIRST_CHOICE);
    if let Some((node, _)) = chosen.max_by_key(|(_, offers)| offers[0].rank) {
        return Choice::Source(node.to_string());
    }
    let mut absent: Vec<_> = machines
        .node_ids
        .iter()
        .filter(|node| !by_node.contains_key(node.as_str()))
        .cloned()
        .collect();
    absent.extend(
        machines.silent.iter().filter(|node| !by_node.contains_key(node.as_str())).cloned(),
    );
    if !absent.is_empty() {
        return Choice::Waiting(absent);
    }
    by_node.retain(|node, _| {
        machines.node_ids.iter().chain(&machines.silent).any(|member| member == node)
    });

    let with_files: Vec<_> =
        by_node.values().flatten().filter(|offer| offer.digest.is_some()).collect();
    let counts = |offer: &&&&Offer| {
        with_files.iter().all(|other| other.folder != offer.folder || other.rank <= offer.rank)
    };
    let counted: Vec<_> = with_files.iter().filter(counts).collect();
    let has_all = |own: &[&Offer]| {
        counted.iter().all(|offer| {
            own.iter().any(|own| (&own.folder, own.digest) == (&offer.folder, offer.digest))
        })
    };
    let entries = |own: &[&Offer]| own.iter().map(|offer| offer.entries).sum::<i64>();
    let candidates = by_node.iter().rev().filter(|(_, own)| has_all(own));
    match candidates.max_by_key(|(_, own)| (own[0].rank, entries(own))) {
        Some((node, _)) => Choice::Source(node.to_string()),
        None => {
            let mut nodes: Vec<_> = counted.iter().map(|offer| offer.node.clone()).collect();
            nodes.dedup();
            Choice::Differs(nodes)
        }
    }
}

/// The hash of a folder. Modes and times do not count, because deployments set them differently.
struct Summary {
    hasher: Xxh3,
    files: i64,
    entries: i64,
}

impl Summary {
    /// Adds the content of `directory`, whose path from its root is `prefix`.
    fn add(&mut self, replica: &Replica, directory: &Directory, prefix: &Path) -> io::Result<()> {
        for name in directory.list()? {
            let path = directory.path.join(&name);
            let Some(stat) = directory.stat_of(&name)? else { continue };
            if replica.selection.is_excluded(&path) || replica.is_database(&path) {
                continue;
            }
            let relative = prefix.join(&name);
            match stat.kind {
                Some(Kind::Folder) if relative.iter().count() < MAX_DEPTH => {
                    let Some(inner) = directory.folder(&name)? else { continue };
                    match self.add(replica, &inner, &relative) {
                        Ok(()) => self.entries += 1,
                        Err(_) if name == LOST_AND_FOUND => {}
                        Err(_) => self.add_file(&relative, Kind::Folder, 0),
                    }
                }
                Some(kind @ (Kind::File | Kind::Link)) => {
                    let read = || Content::open(directory, &name, kind).ok()??.digest().ok();
                    let fits = stat.size <= replica.selection.max_file_bytes;
                    let digest = fits.then(read).flatten();
                    self.add_file(&relative, kind, digest.unwrap_or(stat.size.into()));
                }
                _ => {}
            }
        }
        Ok(())
    }

    /// What cannot be replicated counts too, or another machine would start without it.
    fn add_file(&mut self, relative: &Path, kind: Kind, digest: Digest) {
        self.hasher.update(relative.as_os_str().as_bytes());
        self.hasher.update(&[0, kind as u8]);
        self.hasher.update(&digest.to_le_bytes());
        self.files += 1;
        self.entries += 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each machine has a rank, and the digests of two folders, where 0 stands for none.
    fn choose_among(offered: &[(&str, i64, [Digest; 2])]) -> Choice {
        let mut offers = Vec::new();
        for (node, rank, digests) in offered {
            for (folder, digest) in ["a", "b"].into_iter().zip(*digests) {
                let digest = Some(digest).filter(|digest| *digest != 0);
                let entries = digest.is_some().into();
                offers.push(Offer {
                    node: node.to_string(),
                    folder: folder.into(),
                    digest,
                    entries,
                    rank: *rank,
                });
            }
        }
        let machines = Machines { node_ids: vec!["n1".into(), "n2".into()], ..Machines::default() };
        choose(&offers, &["a", "b"], &machines)
    }

    #[test]
    fn a_machine_is_the_source_only_if_nothing_is_lost_or_the_user_says_so() {
        let source = |node: &str| Choice::Source(node.to_owned());
        let differs = Choice::Differs(vec!["n1".into(), "n2".into()]);
        assert_eq!(choose_among(&[("n1", 0, [0, 0]), ("n2", 0, [0, 0])]), source("n1"));
        assert_eq!(choose_among(&[("n1", 0, [1, 0]), ("n2", 0, [1, 2])]), source("n2"));
        assert_eq!(choose_among(&[("n1", 0, [1, 2]), ("n2", 0, [1, 3])]), differs);
        assert_eq!(choose_among(&[("n1", 0, [1, 0]), ("n2", 0, [0, 2])]), differs);
        assert_eq!(choose_among(&[("n1", 0, [1, 2])]), Choice::Waiting(vec!["n2".into()]));
        assert_eq!(choose_among(&[("n1", 2, [0, 0])]), source("n1"));
        assert_eq!(choose_among(&[("n1", 2, [1, 2]), ("n2", 3, [1, 3])]), source("n2"));
    }

    #[test]
    fn the_files_of_the_machine_that_has_run_the_application_count_if_it_has_any() {
        let source = |node: &str| Choice::Source(node.to_owned());
        assert_eq!(choose_among(&[("n1", 0, [1, 2]), ("n2", 1, [3, 4])]), source("n2"));
        assert_eq!(choose_among(&[("n1", 0, [1, 2]), ("n2", 1, [0, 0])]), source("n1"));
    }
}
