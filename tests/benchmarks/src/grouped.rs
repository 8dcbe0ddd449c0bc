//! rusqlite with group commit on a dedicated thread. With no log, Raft, request IDs or SQL checks,
//! it gives an upper bound for async callers on this machine.

use std::path::Path;
use std::sync::mpsc;

use load::{Caller, INSERT, Result, Subject};
use rusqlite::Connection;
use tokio::sync::oneshot;

use crate::plain::Plain;

/// As in one entry of Quorumlite's log.
const MAX_ROWS: usize = 512;

type Write = (Vec<u8>, oneshot::Sender<()>);

/// See the module's documentation.
pub struct Grouped {
    plain: Plain,
    queue: Queue,
}

/// The queue to the writer thread.
#[derive(Clone)]
pub struct Queue(mpsc::Sender<Write>);

impl Grouped {
    /// Makes or opens the database in `dir`, with `synchronous=FULL`.
    pub fn open(dir: &Path) -> Result<Grouped> {
        let plain = Plain::open(dir, "full")?;
        let writer = plain.writer()?;
        let (queue, writes) = mpsc::channel();
        std::thread::spawn(move || write(writer, &writes).inspect_err(|e| eprintln!("{e}")));
        Ok(Grouped { plain, queue: Queue(queue) })
    }
}

fn write(mut writer: Connection, writes: &mpsc::Receiver<Write>) -> Result<()> {
    while let Ok(first) = writes.recv() {
        let transaction = writer.transaction()?;
        let mut insert = transaction.prepare_cached(INSERT)?;
        let mut callers = Vec::new();
        for (row, caller) in std::iter::once(first).chain(writes.try_iter()).take(MAX_ROWS) {
            insert.execute([row])?;
            callers.push(caller);
        }
        drop(insert);
        transaction.commit()?;
        callers.into_iter().for_each(|caller| _ = caller.send(()));
    }
    Ok(())
}

impl Subject for Grouped {
    type Caller = Queue;

    async fn caller(&self, _node: usize) -> Result<Queue> {
        Ok(self.queue.clone())
    }

    async fn max_id(&self) -> Result<i64> {
        self.plain.max_id().await
    }

    async fn database_bytes(&self) -> Result<u64> {
        self.plain.database_bytes().await
    }
}

impl Caller for Queue {
    async fn write(&mut self, row: Vec<u8>) -> Result<()> {
        let (caller, committed) = oneshot::channel();
        self.0.send((row, caller))?;
        Ok(committed.await?)
    }

    async fn batch(&mut self, _rows: Vec<Vec<u8>>) -> Result<()> {
        Err("its batches would be the baseline's".into())
    }

    async fn read(&mut self, _level: &str, _id: i64) -> Result<()> {
        Err("its reads would be the baseline's".into())
    }
}
