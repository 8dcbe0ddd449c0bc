//! The texts of `ProblemCode::ClockSkew`, which name the member whose clock is wrong.

use quorumlite_base::status::Member;

/// Smaller differences are not reported.
const TOLERANCE_US: u64 = 10_000_000;

/// Names the members whose clocks differ from most others. `me` is this node's ID.
pub(super) fn of_members(me: &str, members: &[Member]) -> Option<String> {
    let offset = |m: &Member| {
        let offset = if m.node_id == me { 0 } else { m.clock_offset_us? };
        // A slow response says little about the time.
        (m.round_trip_us.unwrap_or(0) < TOLERANCE_US / 2).then_some(offset)
    };
    let mut clocks: Vec<_> =
        members.iter().filter_map(|m| Some((offset(m)?, m.node_id.as_str()))).collect();
    clocks.sort_unstable();
    if let [(early, first), (late, second)] = clocks[..] {
        let (seconds, _) = difference(late, early)?;
        return Some(format!(
            "the clock of {second} is {seconds} s ahead of that of {first}: correct whichever is \
             wrong"
        ));
    }
    let (median, _) = *clocks.get(clocks.len() / 2)?;
    let wrong = clocks.iter().filter_map(|(offset, id)| {
        let (seconds, direction) = difference(*offset, median)?;
        Some(format!("the clock of {id} is {seconds} s {direction} most members' clocks"))
    });
    let wrong = wrong.collect::<Vec<_>>().join(", and ");
    (!wrong.is_empty()).then(|| format!("{wrong}: correct it"))
}

/// Reports a log time that is ahead of this node's clock. `leader` set that time, if known.
pub(super) fn of_log(recorded_us: i64, now_us: i64, leader: Option<String>) -> Option<String> {
    let (seconds, _) = difference(recorded_us, now_us).filter(|_| recorded_us > now_us)?;
    let leader = leader.unwrap_or_else(|| "an earlier leader".to_owned());
    Some(format!(
        "the time of the last command is {seconds} s ahead of this node's clock: \
         CURRENT_TIMESTAMP does not advance until the clock catches up. If this clock is correct, \
         that of {leader} was wrong: correct it, and call reset_clock()"
    ))
}

/// The seconds and the direction by which one time differs from another, beyond the tolerance.
fn difference(time_us: i64, other_us: i64) -> Option<(u64, &'static str)> {
    let apart = time_us.abs_diff(other_us);
    let direction = if time_us > other_us { "ahead of" } else { "behind" };
    (apart > TOLERANCE_US).then_some((apart / 1_000_000, direction))
}

#[cfg(test)]
mod tests {
    use quorumlite_base::role::Role;

    use super::*;

    #[test]
    fn the_members_that_differ_from_most_are_named() {
        // The offsets of n1 and the following members, as n0 sees them.
        for (seconds, expected) in [
            (&[][..], None),
            (&[9], None),
            (&[-60], Some("of n0 is 60 s ahead of that of n1")),
            (&[i64::MIN], Some("ahead of that of n1")),
            (&[1, 300], Some("of n2 is 299 s ahead of most")),
            (&[0, -300], Some("of n2 is 300 s behind most")),
            (&[-300, -300], Some("of n0 is 300 s ahead of most")),
            (&[-20, 0, 0, 20], Some("n1 is 20 s behind most members' clocks, and the clock of n4")),
        ] {
            let offsets = seconds.iter().map(|s| Some(s.saturating_mul(1_000_000)));
            let member = |(i, clock_offset_us)| Member {
                clock_offset_us,
                ..Member::new(format!("n{i}"), String::new(), Role::Voter)
            };
            let members: Vec<_> =
                [None].into_iter().chain(offsets).enumerate().map(member).collect();
            match (of_members("n0", &members), expected) {
                (Some(warning), Some(text)) => assert!(warning.contains(text), "{warning}"),
                (warning, _) => assert_eq!(warning.as_deref(), expected),
            }
        }
    }
}
