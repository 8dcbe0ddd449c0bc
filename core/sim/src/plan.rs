//! [`Plan`]: the parameters of a run, drawn from its seed.

use std::time::Duration;

use fastrand::Rng;
use quorumlite::Consistency;

/// The log size in bytes that triggers a purge: the smallest allowed value.
pub const MAX_LOG_BYTES: u64 = 1 << 20;
/// The size limit in runs with [`Workload::SizeLimit`]. A commit that exceeds it needs no chunks.
pub const MAX_DATABASE_BYTES: u64 = 512 << 10;

/// The cluster, its workloads and its faults.
#[derive(Debug)]
pub struct Plan {
    pub machines: usize,
    /// The number of machines that bootstrap with `peers`. If it is 1, the others join that one.
    pub initial_peers: usize,
    /// The last machine is opened as a learner.
    pub has_learner: bool,
    /// Each runtime has two worker threads instead of a single thread.
    pub has_workers: bool,
    /// Nodes start with an older build and restart with a newer one.
    pub is_upgraded: bool,
    /// The maximum clock drift, in parts per million.
    pub drift: usize,
    /// The one-way network latency.
    pub latency: Duration,
    /// The maximum sync latency of a healthy disk.
    pub sync: Duration,
    /// The longest that a thread takes at each `Stage`.
    pub apply: Duration,
    /// Clients per machine.
    pub clients: usize,
    /// The longest that a client waits between two calls.
    pub think_time: Duration,
    pub workloads: Vec<Workload>,
    pub faults: Vec<Fault>,
    pub member_fault: Option<MemberFault>,
    /// The first fault is that the leader of two removes itself.
    pub removes_leader: bool,
    /// The maximum number of concurrent faults, not counting a membership fault.
    pub overlap: usize,
    /// Faults may start before the cluster has formed.
    pub faults_during_bootstrap: bool,
    /// How long new faults are injected.
    pub duration: Duration,
    /// After all faults are repaired, all machines lose power simultaneously.
    pub ends_in_blackout: bool,
    /// The write lock's guarantees are checked before and after the faults.
    pub checks_write_lock: bool,
    /// The number of dial-out replicas, whose machines are numbered after those of the members.
    pub devices: usize,
    /// The number of devices with a token, whose machines come last. With any, all nodes use TLS.
    pub token_devices: usize,
    /// Members are also suspended and resumed.
    pub suspends: bool,
    /// After the other faults, one member is slow while all members write.
    pub sickness: Option<Sickness>,
    /// After the other faults, [`Fault::ReadLease`] is injected several times.
    pub checks_read_leases: bool,
    /// Besides the workloads, a driver's connections use two more databases, as under
    /// `quorumlite run`.
    pub has_places: bool,
    /// After the other faults, [`Workload::Flags`] runs alone during network faults.
    pub repeats_writes: bool,
    /// The level at which that workload reads, which decides whether nodes hold read leases.
    pub flag_reads: Consistency,
    /// This machine has the option `avoid_leadership`.
    pub avoids_leadership: Option<usize>,
}

impl Plan {
    /// The plan of `seed`, without running it.
    pub fn of(seed: u64) -> Plan {
        Plan::draw(&mut Rng::with_seed(seed))
    }

    /// Changes the plan so that the cluster is suitable for `sickness`, and has no fault before it.
    pub fn reduce_to(&mut self, sickness: Sickness) {
        self.sickness = Some(sickness);
        self.machines = self.machines.max(3);
        self.latency = self.latency.min(Duration::from_millis(2));
        self.workloads = vec![Workload::Counter];
        self.member_fault = None;
        self.devices = 0;
        self.token_devices = 0;
        self.has_places = false;
        self.avoids_leadership = None;
    }

    /// This must be a run's first use of its generator, so that [`Plan::of`] agrees.
    pub fn draw(random: &mut Rng) -> Plan {
        let machines = pick(random, &[1, 2, 2, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 3, 4, 5]);
        let has_learner = machines > 3 && one_in(random, 2);
        let voters = machines - usize::from(has_learner);
        // Most runs are short, since most bugs appear early.
        let seconds = pick(random, &[1, 1, 1, 2, 2, 2, 2, 2, 3, 3, 4, 10]);
        let mut plan = Plan {
            machines,
            initial_peers: pick(random, &[1, voters.min(3), voters]),
            has_learner,
            has_workers: one_in(random, 8),
            is_upgraded: one_in(random, 8),
            drift: pick(random, &[0, 100, 50_000]),
            latency: Duration::from_micros(pick(
                random,
                &[50, 50, 500, 500, 2000, 2000, 20_000, 150_000],
            )),
            sync: Duration::from_micros(pick(random, &[200, 2000, 2000, 20_000])),
            apply: Duration::from_millis(pick(random, &[0, 0, 2, 20])),
            clients: pick(random, &[1, 1, 1, 1, 2, 3]),
            think_time: Duration::from_millis(pick(random, &[200, 500, 1000, 1000])),
            workloads: some_of(random, Workload::ALL, 7),
            faults: some_of(random, Fault::ALL, 6),
            member_fault: (voters >= 3 && one_in(random, 3))
                .then(|| pick(random, MemberFault::ALL)),
            removes_leader: machines == 2 && one_in(random, 2),
            overlap: pick(random, &[1, 2, 2, 3]),
            faults_during_bootstrap: one_in(random, 4),
            duration: Duration::from_secs(seconds),
            ends_in_blackout: one_in(random, 6),
            checks_write_lock: one_in(random, 4),
            devices: pick(random, &[0, 0, 0, 0, 0, 1, 1, 2]),
            suspends: one_in(random, 6),
            sickness: one_in(random, 3).then(|| pick(random, Sickness::ALL)),
            checks_read_leases: one_in(random, 4),
            has_places: one_in(random, 4),
            repeats_writes: voters >= 3 && one_in(random, 5),
            flag_reads: pick(random, &[Consistency::Acknowledged, Consistency::Linearizable]),
            token_devices: pick(random, &[0, 0, 0, 0, 0, 0, 1, 2]),
            avoids_leadership: None,
        };
        // A requested membership change can take effect at any later time. On slow links, too few
        // transactions commit to compare rates.
        let is_steady = voters >= 3 && plan.member_fault.is_none() && plan.latency.as_millis() < 20;
        plan.sickness = plan.sickness.filter(|_| is_steady);
        // The slowest links are too slow for leases.
        plan.checks_read_leases &= plan.latency.as_millis() <= 20;
        // These two checks choose the leader themselves.
        if plan.sickness.is_none() && !plan.checks_read_leases && one_in(random, 4) {
            plan.avoids_leadership = Some(random.usize(..voters));
        }
        plan.has_places |= plan.workloads.contains(&Workload::Load);
        plan.repeats_writes &= plan.latency.as_millis() <= 20;
        if plan.has_small_databases() && (plan.checks_write_lock || one_in(random, 4)) {
            plan.workloads.push(Workload::SizeLimit);
        }
        if plan.faults.contains(&Fault::Duplicates) {
            // The network cannot find the messages in a TLS connection.
            plan.token_devices = 0;
        }
        if plan.faults.contains(&Fault::DiskFull) {
            // A full disk cannot record a refusal, so a late copy of the write may still commit. A
            // sender that retries reports an unknown outcome then, but it does not know of the
            // network's duplicates.
            plan.faults.retain(|fault| *fault != Fault::Duplicates);
        }
        if plan.removes_leader {
            // A second member that only joins does not vote.
            plan.initial_peers = 2;
        }
        plan
    }

    /// Whether no workload or fault writes large values, so that [`MAX_DATABASE_BYTES`] is enough.
    fn has_small_databases(&self) -> bool {
        let fills_log = self.faults.contains(&Fault::Purge)
            || self.faults.contains(&Fault::Snapshot)
            || self.devices > 0
            || self.token_devices > 0
            || self.sickness.is_some();
        !(fills_log || self.has_places || self.workloads.contains(&Workload::Feed))
    }

    /// Whether the first machine writes a long log as the only member, which it replays if it loses
    /// its disk.
    pub fn begins_alone(&self) -> bool {
        self.member_fault == Some(MemberFault::EmptyDisk)
            && self.initial_peers == 1
            && !self.faults_during_bootstrap
            && self.apply <= Duration::from_millis(2)
    }
}

fn one_in(random: &mut Rng, times: usize) -> bool {
    random.usize(..times) == 0
}

fn pick<T: Copy>(random: &mut Rng, choices: &[T]) -> T {
    choices[random.usize(..choices.len())]
}

/// Selects each of `choices` with probability 1/`times`, and at least one. Omitting most features
/// finds more bugs than mixing all of them (Groce et al., "Swarm Testing", ISSTA 2012).
fn some_of<T: Copy>(random: &mut Rng, choices: &[T], times: usize) -> Vec<T> {
    let sure = random.usize(..choices.len());
    let chosen = choices.iter().enumerate().filter(|(i, _)| *i == sure || one_in(random, times));
    chosen.map(|(_, choice)| *choice).collect()
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Workload {
    Registers,
    Set,
    ListAppend,
    Bank,
    Queue,
    Names,
    Counter,
    Schema,
    Search,
    Feed,
    Unique,
    Locks,
    Migrations,
    Load,
    Flags,
    Tenants,
    /// It is not in [`Workload::ALL`], because only some plans can have it.
    SizeLimit,
}

impl Workload {
    pub const ALL: &[Workload] = {
        use Workload::*;
        &[
            Registers, Set, ListAppend, Bank, Queue, Names, Counter, Schema, Search, Feed, Unique,
            Locks, Migrations, Load, Flags, Tenants,
        ]
    };
}

/// Faults that a correct cluster survives at any time and in any combination.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Fault {
    /// One machine is cut off from all others. Sometimes it is the leader, until it is replaced.
    Isolation,
    /// Two groups are cut off from each other.
    Partition,
    /// A machine can send but not receive, or the reverse.
    OneWay,
    /// Two groups reach each other only through one machine.
    Bridge,
    /// Packets take up to 500 ms longer.
    Delays,
    /// Packets are lost.
    Drops,
    /// The links of a machine lose large packets, so heartbeats pass and many entries do not.
    SmallPackets,
    /// Messages arrive twice, up to 3 s apart.
    Duplicates,
    /// The links of a machine carry 64 kbit/s to 8 Mbit/s.
    SlowLink,
    /// Connections are reset.
    Resets,
    /// SIGSTOP, or the machine is suspended.
    Pause,
    /// A wall clock jumps by up to 11 hours in either direction.
    ClockJump,
    /// SIGTERM.
    Close,
    /// SIGKILL.
    Kill,
    /// Machines lose their power, and writes that were not synced.
    PowerCut,
    /// Machines restart with new addresses.
    Move,
    /// Syncs take seconds, or all writes do.
    DiskStall,
    /// Other programs fill disks for a while.
    DiskFull,
    /// A disk fails a sync, or fails altogether.
    DiskFailure,
    /// Leadership is transferred.
    Transfer,
    /// Leadership is transferred to a node that is slow to apply.
    LaggingLeader,
    /// The holder of a read lease is slow, cut off or stopped during a write.
    ReadLease,
    /// Leadership is transferred between the lookup of a write and its commit.
    LateBatch,
    /// An entry takes seconds to apply.
    SlowApply,
    /// A write runs beyond its timeout.
    RunawayWrite,
    /// Heavy writes force log purges.
    Purge,
    /// A machine is offline during a purge and needs a snapshot.
    Snapshot,
}

impl Fault {
    pub const ALL: &[Fault] = {
        use Fault::*;
        &[
            Isolation,
            Partition,
            OneWay,
            Bridge,
            Delays,
            Drops,
            SmallPackets,
            Duplicates,
            SlowLink,
            Resets,
            Pause,
            ClockJump,
            Close,
            Kill,
            PowerCut,
            Move,
            DiskStall,
            DiskFull,
            DiskFailure,
            Transfer,
            LaggingLeader,
            ReadLease,
            LateBatch,
            SlowApply,
            RunawayWrite,
            Purge,
            Snapshot,
        ]
    };
}

/// A run uses at most one kind, sequentially. Combined, they can legitimately destroy a cluster: a
/// disk lost during a removal may belong to one of only two voters.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum MemberFault {
    /// Members leave or are removed, and join again with their data.
    Removal,
    /// Members are promoted and demoted, by calls and by the cluster itself.
    Roles,
    /// A member restarts with an empty disk, and later briefly with the old one.
    EmptyDisk,
    /// A member restarts with an older copy of its disk.
    OldDisk,
    /// Bits flip in a database, the system database or the log of one member.
    BitFlip,
}

impl MemberFault {
    pub const ALL: &[MemberFault] = &[
        MemberFault::Removal,
        MemberFault::Roles,
        MemberFault::EmptyDisk,
        MemberFault::OldDisk,
        MemberFault::BitFlip,
    ];
}

/// A fault that leaves a member running, and that must not stop the others.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
#[value(rename_all = "verbatim")]
pub enum Sickness {
    /// A follower and the devices need snapshots while every node has a read transaction open.
    LongReads,
    /// A follower's disk answers once or a few times a second, or hangs.
    FollowerDisk,
    /// The leader's disk answers once a second, or hangs.
    LeaderDisk,
    /// All disks answer once a second.
    AllDisks,
    /// A client process is suspended while it holds the write lock.
    SuspendedClient,
    /// A follower's disk answers once a second, while all members read and write with hardly a
    /// pause.
    BusyFollowerDisk,
    /// The disk of an idle leader hangs, and then single writes arrive.
    IdleLeaderDisk,
    /// A follower loses large packets.
    FollowerPackets,
    /// The leader loses large packets.
    LeaderPackets,
    /// The leader's links are so slow that a commit takes seconds.
    SlowLinks,
    /// A follower waits for the write lock, and loses the grant with other large packets.
    // It is not in `ALL`, because its bound needs an otherwise idle cluster.
    LostGrant,
}

impl Sickness {
    pub const ALL: &[Sickness] = {
        use Sickness::*;
        &[
            LongReads,
            FollowerDisk,
            LeaderDisk,
            AllDisks,
            SuspendedClient,
            BusyFollowerDisk,
            IdleLeaderDisk,
            FollowerPackets,
            LeaderPackets,
            SlowLinks,
        ]
    };
}
