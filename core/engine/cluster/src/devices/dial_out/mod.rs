//! Dial-out replicas: nodes outside the membership that follow a member over one outgoing
//! connection. `dial` and `follower` run on the replica, and `source` on the member.

mod dial;
pub(crate) mod follower;
pub(crate) mod source;
