//! Symbolic links in the places: which are followed, and what their databases are called.

use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, lchown, symlink};
use std::path::PathBuf;

use quorumlite_pages::{Places, resolve};
use tempfile::TempDir;

/// Has the place `data/`, and the folder `volume` beside it.
struct Machine {
    places: Places,
    root: TempDir,
}

impl Machine {
    fn new() -> Machine {
        let root = tempfile::tempdir().unwrap();
        let places = Places::parse(&[root.path().join("data/")]).unwrap();
        fs::create_dir_all(places.dir()).unwrap();
        fs::create_dir_all(root.path().join("volume/inner")).unwrap();
        places.save().unwrap();
        Machine { places, root }
    }

    fn path(&self, path: &str) -> PathBuf {
        resolve(self.root.path()).join(path)
    }

    fn link(&self, link: &str, target: &str) {
        symlink(self.path(target), self.path(link)).unwrap();
    }

    fn open(&self, path: &str) -> Option<String> {
        let path = self.path(path);
        self.places.discover(&path, &resolve(&path)).unwrap()
    }

    fn is_refused(&self, name: &str) -> bool {
        let paths = self.places.paths(name);
        paths.obstacle.is_some() && !paths.database.parent().unwrap().exists()
    }
}

#[test]
fn later_links_do_not_change_the_name_of_a_file() {
    let links =
        [("f", "volume/inner/x", "f"), ("i", "volume/inner", "i/x"), ("v", "volume", "v/inner/x")];
    for (first, target, name) in links {
        let machine = Machine::new();
        machine.link(&format!("data/{first}"), target);
        assert_eq!(machine.open("volume/inner/x").as_deref(), Some(name));
        for (link, target, other_name) in links {
            machine.link(&format!("data/a{link}"), target);
            assert!(machine.is_refused(&format!("a{other_name}")));
            assert_eq!(machine.open(&format!("data/a{other_name}")).as_deref(), Some(name));
        }
        assert_eq!(machine.places.paths(name).database, machine.path("volume/inner/x"));
    }
}

#[test]
fn a_link_in_a_linked_folder_is_followed() {
    let machine = Machine::new();
    machine.link("data/users", "volume/inner");
    machine.link("volume/inner/ann", "volume/ann.db");
    machine.link("volume/inner/back", "data");
    assert_eq!(machine.open("volume/ann.db").as_deref(), Some("users/ann"));
    assert_eq!(machine.places.paths("users/ann").database, machine.path("volume/ann.db"));
}

#[test]
fn unsuitable_targets_are_not_reached() {
    for (target, name) in [
        ("data/other.db", "link"),
        ("data/link", "link"),
        ("", "link/x"),
        ("data/.quorumlite", "link/x"),
        ("volume/app.db-wal", "link"),
        ("volume/notes", "link"),
        ("missing/x", "link"),
        ("missing", "link/x"),
    ] {
        let machine = Machine::new();
        fs::write(machine.path("volume/notes"), "text").unwrap();
        machine.link("data/link", target);
        machine.places.search_links(usize::MAX);
        assert!(machine.is_refused(name), "{target}");
    }
}

#[test]
fn the_owner_of_each_link_in_a_chain_must_be_able_to_write_the_target() {
    const OTHER_USER: Option<u32> = Some(54321);
    let machine = Machine::new();
    // Only root can give a link away.
    if machine.path("data").metadata().unwrap().uid() != 0 {
        return;
    }
    fs::write(machine.path("volume/x"), "").unwrap();
    for path in ["", "volume", "volume/x"] {
        fs::set_permissions(machine.path(path), fs::Permissions::from_mode(0o755)).unwrap();
    }
    machine.link("data/x", "step");
    machine.link("step", "volume/x");
    lchown(machine.path("step"), OTHER_USER, None).unwrap();
    assert!(machine.is_refused("x"));
    assert_eq!(machine.open("data/x"), None);

    chown(machine.path("volume/x"), OTHER_USER, None).unwrap();
    assert_eq!(machine.open("data/x").as_deref(), Some("x"));
}
