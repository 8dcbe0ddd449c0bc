//! [`choose`]: whose files a cluster adopts when its machines have different ones.

use std::collections::{BTreeMap, BTreeSet};

use crate::proto::{CompareFilesResponse, Standing};

/// The answer of each member that runs an application, by node ID.
pub(super) type Answers = BTreeMap<String, CompareFilesResponse>;

#[derive(Debug, PartialEq, Eq)]
pub(super) enum Choice {
    /// Several sources have these files, so their hashes are needed.
    Compare(Vec<String>),
    /// The file `name` differs between these members.
    Differs { name: String, members: Vec<String> },
    /// The member whose file is adopted, by name.
    Adopt(BTreeMap<String, String>),
}

/// The members whose files count: those that have run the application most recently, or at a first
/// start all of them.
pub(super) fn sources(answers: &Answers) -> impl Iterator<Item = (&String, &CompareFilesResponse)> {
    let highest = highest_standing(answers);
    answers.iter().filter(move |(_, answer)| answer.standing() == highest)
}

pub(super) fn highest_standing(answers: &Answers) -> Standing {
    answers.values().map(CompareFilesResponse::standing).max().unwrap_or(Standing::None)
}

pub(super) fn choose(answers: &Answers) -> Choice {
    let mut holders = BTreeMap::<_, Vec<_>>::new();
    for (member, answer) in sources(answers) {
        for file in &answer.files {
            holders.entry(file.name.clone()).or_default().push((member, file.hash.as_deref()));
        }
    }
    let shared = holders.iter().filter(|(_, holders)| holders.len() > 1);
    if shared.clone().flat_map(|(_, holders)| holders).any(|(_, hash)| hash.is_none()) {
        return Choice::Compare(shared.map(|(name, _)| name.clone()).collect());
    }
    let mut adopters = BTreeMap::new();
    for (name, holders) in holders {
        // Merely opening a database can create a file without tables.
        let with_tables: Vec<_> = holders.iter().filter(|(_, hash)| *hash != Some("")).collect();
        let versions: BTreeSet<_> = with_tables.iter().map(|(_, hash)| hash).collect();
        if versions.len() > 1 {
            let members = with_tables.iter().map(|(member, _)| member.to_string()).collect();
            return Choice::Differs { name, members };
        }
        let (adopter, _) = with_tables.first().copied().unwrap_or(&holders[0]);
        adopters.insert(name, adopter.to_string());
    }
    Choice::Adopt(adopters)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proto::OfferedFile;

    /// Each member has a standing, and the file `a` with a hash: `-` for no file, and `?` for no
    /// hash.
    fn choice(members: [(Standing, &str); 3]) -> Choice {
        let answer = |(standing, hash): (Standing, &str)| {
            let file = OfferedFile { name: "a".into(), hash: (hash != "?").then(|| hash.into()) };
            let files = if hash == "-" { Vec::new() } else { vec![file] };
            CompareFilesResponse { standing: standing.into(), files, ..Default::default() }
        };
        choose(&["n1", "n2", "n3"].map(String::from).into_iter().zip(members.map(answer)).collect())
    }

    fn adopted_by(member: &str) -> Choice {
        Choice::Adopt([("a".into(), member.into())].into())
    }

    #[test]
    fn at_a_first_start_files_must_agree() {
        let first = |hashes: [&str; 3]| choice(hashes.map(|hash| (Standing::None, hash)));
        assert_eq!(first(["-", "?", "-"]), adopted_by("n2"));
        assert_eq!(first(["-", "?", "?"]), Choice::Compare(vec!["a".into()]));
        assert_eq!(first(["", "x", "x"]), adopted_by("n2"));
        assert_eq!(first(["", "", "-"]), adopted_by("n1"));
        let members = vec!["n1".into(), "n3".into()];
        assert_eq!(first(["x", "", "y"]), Choice::Differs { name: "a".into(), members });
    }

    #[test]
    fn later_only_the_files_of_the_latest_instance_count() {
        use Standing::{None, RanLast, Runs};
        assert_eq!(choice([(None, "?"), (RanLast, "?"), (Runs, "?")]), adopted_by("n3"));
        assert_eq!(choice([(None, "?"), (RanLast, "-"), (None, "?")]), Choice::Adopt([].into()));
    }
}
