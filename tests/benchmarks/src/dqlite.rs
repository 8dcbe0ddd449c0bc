//! dqlite under test. Its nodes are processes of `dqlite-demo`, which is go-dqlite's `app` with its defaults
//! around the C library. They are asked as go-dqlite's own driver asks them, also from within the same
//! process: over a socket (<https://canonical.com/dqlite/docs/reference/wire-protocol>).

use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use load::{CREATE, Caller, INSERT, MAX_ID, ROW_BYTES, Result, SELECT, Subject};
use tokio::io::{AsyncReadExt, AsyncWriteExt, BufReader};
use tokio::net::TcpStream;
use tokio::sync::Mutex;

use crate::servers::Servers;

const VERSION: u64 = 1;
// Types of requests.
const LEADER: u8 = 0;
const OPEN: u8 = 3;
const PREPARE: u8 = 4;
const EXEC: u8 = 5;
const QUERY: u8 = 6;
const EXEC_SQL: u8 = 8;
const QUERY_SQL: u8 = 9;
const CLUSTER: u8 = 16;
/// The error response type.
const FAILURE: u8 = 0;
// Types of values.
const INTEGER: u8 = 1;
const BLOB: u8 = 4;
/// A member's role.
const VOTER: u64 = 0;
/// Rows of one INSERT in a batch: the number of a statement's parameters is one byte.
const MAX_ROWS: usize = 250;

/// One node or three.
pub struct Dqlite {
    servers: Servers,
    addresses: Vec<String>,
    /// dqlite runs one write at a time and may refuse others as busy, so its users queue for one connection.
    writer: Arc<Mutex<Connection>>,
}

impl Dqlite {
    /// Starts them and waits until all vote. Two ports for each node.
    pub async fn open(program: &Path, dir: &Path, ports: &[u16]) -> Result<Dqlite> {
        let mut servers = Servers::default();
        let mut addresses: Vec<String> = Vec::new();
        for pair in ports.as_chunks::<2>().0 {
            let [api, address] = [pair[0], pair[1]].map(|port| format!("127.0.0.1:{port}"));
            let mut command = Command::new(program);
            command.args(["--api", &api, "--db", &address, "--dir"]).arg(dir);
            command.args(addresses.first().map(|first| format!("--join={first}")));
            servers.start(&mut command)?;
            // It listens there once it is a member and has written.
            servers.until(async || Ok(TcpStream::connect(&api).await.map(drop)?)).await?;
            addresses.push(address);
        }
        let first = addresses.first().ok_or("--ports: there are none")?;
        let all_vote = async || match Connection::to(first).await?.voters().await? {
            voters if voters == addresses.len() => Ok(()),
            voters => Err(format!("{voters} vote").into()),
        };
        servers.until(all_vote).await?;
        let mut writer = Connection::to_database(first).await?;
        writer.execute(CREATE).await?;
        Ok(Dqlite { servers, addresses, writer: Arc::new(Mutex::new(writer)) })
    }

    async fn number(&self, sql: &str) -> Result<u64> {
        let mut writer = self.writer.lock().await;
        let request = Body::default().word(writer.database).text(sql);
        writer.ask(QUERY_SQL, request).await?.first_value(INTEGER)?.word()
    }
}

impl Subject for Dqlite {
    type Caller = One;

    async fn caller(&self, _node: usize) -> Result<One> {
        Ok(One { writer: self.writer.clone(), address: self.addresses[0].clone(), reader: None })
    }

    fn servers(&self) -> Vec<u32> {
        self.servers.ids()
    }

    async fn leads(&self, node: usize) -> Result<Option<bool>> {
        let mut leader = self.writer.lock().await.ask(LEADER, Body::default().word(0)).await?;
        let _id = leader.word()?;
        Ok(Some(self.addresses.get(node) == Some(&leader.text()?)))
    }

    async fn max_id(&self) -> Result<i64> {
        Ok(self.number(MAX_ID).await? as i64)
    }

    async fn database_bytes(&self) -> Result<u64> {
        self.number("SELECT page_count * page_size FROM pragma_page_count, pragma_page_size").await
    }
}

/// A caller. It reads through a connection of its own.
pub struct One {
    writer: Arc<Mutex<Connection>>,
    address: String,
    reader: Option<Connection>,
}

impl Caller for One {
    async fn write(&mut self, row: Vec<u8>) -> Result<()> {
        self.writer.lock().await.insert(&[row]).await
    }

    /// With many rows a statement, since each statement is a round trip.
    async fn batch(&mut self, rows: Vec<Vec<u8>>) -> Result<()> {
        let mut writer = self.writer.lock().await;
        if rows.len() <= MAX_ROWS {
            return writer.insert(&rows).await;
        }
        writer.execute("BEGIN").await?;
        for some in rows.chunks(MAX_ROWS) {
            writer.insert(some).await?;
        }
        writer.execute("COMMIT").await
    }

    async fn read(&mut self, _level: &str, id: i64) -> Result<()> {
        let reader = match &mut self.reader {
            Some(reader) => reader,
            none => none.insert(Connection::to_database(&self.address).await?),
        };
        let request = reader.prepared(SELECT).await?.types(INTEGER, 1).word(id as u64);
        let length = reader.ask(QUERY, request).await?.first_value(BLOB)?.word()?;
        if length == ROW_BYTES as u64 { Ok(()) } else { Err("a row is missing".into()) }
    }
}

struct Connection {
    stream: BufReader<TcpStream>,
    database: u64,
    /// The word that names each prepared statement, with its database.
    statements: Vec<(String, u64)>,
}

impl Connection {
    async fn to(address: &str) -> Result<Connection> {
        let mut stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        stream.write_u64_le(VERSION).await?;
        Ok(Connection { stream: BufReader::new(stream), database: 0, statements: Vec::new() })
    }

    async fn to_database(address: &str) -> Result<Connection> {
        let mut connection = Connection::to(address).await?;
        let request = Body::default().text("benchmarks").word(0).text("volatile");
        connection.database = connection.ask(OPEN, request).await?.word()? & u64::from(u32::MAX);
        Ok(connection)
    }

    async fn ask(&mut self, kind: u8, body: Body) -> Result<Response> {
        let header = (body.0.len() as u64 / 8) | (u64::from(kind) << 32);
        self.stream.write_all(&[&header.to_le_bytes(), &body.0[..]].concat()).await?;
        let header = self.stream.read_u64_le().await?;
        let mut answer = Response { bytes: vec![0; header as u32 as usize * 8], at: 0 };
        self.stream.read_exact(&mut answer.bytes).await?;
        if (header >> 32) as u8 == FAILURE {
            return Err(format!("dqlite: {}: {}", answer.word()?, answer.text()?).into());
        }
        Ok(answer)
    }

    async fn voters(&mut self) -> Result<usize> {
        let mut members = self.ask(CLUSTER, Body::default().word(1)).await?;
        let mut voters = 0;
        for _ in 0..members.word()? {
            let _id = members.word()?;
            let _address = members.text()?;
            let role = members.word()?;
            voters += usize::from(role == VOTER);
        }
        Ok(voters)
    }

    /// The beginning of a request that runs this statement.
    async fn prepared(&mut self, sql: &str) -> Result<Body> {
        if let Some((_, name)) = self.statements.iter().find(|(known, _)| known == sql) {
            return Ok(Body::default().word(*name));
        }
        let name =
            self.ask(PREPARE, Body::default().word(self.database).text(sql)).await?.word()?;
        self.statements.push((sql.to_owned(), name));
        Ok(Body::default().word(name))
    }

    async fn execute(&mut self, sql: &str) -> Result<()> {
        self.ask(EXEC_SQL, Body::default().word(self.database).text(sql)).await.map(drop)
    }

    async fn insert(&mut self, rows: &[Vec<u8>]) -> Result<()> {
        let sql = format!("{INSERT}{}", ", (?)".repeat(rows.len().saturating_sub(1)));
        let request = self.prepared(&sql).await?.types(BLOB, rows.len() as u8);
        let request = rows.iter().fold(request, |r, row| r.word(row.len() as u64).padded(row));
        let mut result = self.ask(EXEC, request).await?;
        match (result.word()?, result.word()?) {
            (_last_id, written) if written == rows.len() as u64 => Ok(()),
            (_, written) => Err(format!("{written} rows of {} are written", rows.len()).into()),
        }
    }
}

/// A request body, made of 8-byte words.
#[derive(Default)]
struct Body(Vec<u8>);

impl Body {
    fn padded(mut self, bytes: &[u8]) -> Body {
        self.0.extend_from_slice(bytes);
        self.0.resize(self.0.len().next_multiple_of(8), 0);
        self
    }

    fn word(self, word: u64) -> Body {
        self.padded(&word.to_le_bytes())
    }

    fn text(self, text: &str) -> Body {
        self.padded(&[text.as_bytes(), &[0]].concat())
    }

    /// Writes the header for parameters that all have one type.
    fn types(self, kind: u8, count: u8) -> Body {
        self.padded(&[vec![count], vec![kind; count.into()]].concat())
    }
}

struct Response {
    bytes: Vec<u8>,
    at: usize,
}

impl Response {
    fn word(&mut self) -> Result<u64> {
        let word = self.bytes[self.at..].first_chunk().ok_or("the answer ends too early")?;
        self.at += 8;
        Ok(u64::from_le_bytes(*word))
    }

    fn text(&mut self) -> Result<String> {
        let text = std::ffi::CStr::from_bytes_until_nul(&self.bytes[self.at..])?;
        self.at += (text.count_bytes() + 1).next_multiple_of(8);
        Ok(text.to_string_lossy().into_owned())
    }

    /// Seeks to the value of a one-column result, which must have this type.
    fn first_value(mut self, kind: u8) -> Result<Response> {
        let _columns = self.word()?;
        let _name = self.text()?;
        let types = self.word()?;
        if types == u64::from(kind) { Ok(self) } else { Err("a row is missing".into()) }
    }
}
