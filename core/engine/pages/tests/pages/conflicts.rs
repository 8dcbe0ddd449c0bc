//! Which changes of the places would give a file a second node.

use quorumlite_pages::Places;

#[test]
fn places_are_refused_if_another_node_can_have_one_of_their_files() {
    for (old, new, is_refused) in [
        ("data/app.db", "data/", true),
        ("data/", "data/app.db", true),
        ("data/[a].db", "data/*.db", true),
        ("data/a/b/c/", "data/", true),
        ("data/", "data/a/b/c/", true),
        ("data/**/*.db", "data/a/x*", true),
        ("a.db b.db", "b.db a.db", true),
        ("a/ b/", "b/ a/", true),
        ("a/ b/", "b/", true),
        ("server/app.db users/", "users/", true),
        ("data/app.db", "data/app.db data/", false),
        ("data/*.db", "data/", false),
        ("a/ b/ c/", "a/ c/ b/", false),
        ("a.db", "b.db", false),
        ("a/", "b/", false),
        ("data/*.db", "data/a/", false),
        ("data/*.db", "data/a.sqlite", false),
        ("data/**/*.db", "data/a/*.sqlite", false),
    ] {
        let root = tempfile::tempdir().unwrap();
        let parse = |options: &str| {
            let paths: Vec<_> = options.split(' ').map(|path| root.path().join(path)).collect();
            Places::parse(&paths).unwrap()
        };
        let existing = parse(old);
        std::fs::create_dir_all(existing.dir()).unwrap();
        existing.save().unwrap();

        let checked = parse(new).check_conflicts();
        assert_eq!(checked.is_err(), is_refused, "{old} to {new}: {checked:?}");
        if let Err(error) = checked {
            let advised = error.message().split('\'').skip(1).step_by(2);
            let advised: Vec<_> = advised.map(Into::into).collect();
            assert_eq!(Places::parse(&advised).unwrap(), existing, "{error}");
        }
    }
}
