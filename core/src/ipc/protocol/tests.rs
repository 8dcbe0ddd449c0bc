//! The encoding, which must stay readable by neighboring versions.

use std::fmt::Debug;
use std::io;

use prost::Message;

use super::{
    FrameReader, Hello, Owner, Read, Reply, Request, Welcome, frame, reply, request, request_frame,
};

impl FrameReader {
    fn read_with<M: Message + Default>(
        &mut self,
        mut read: impl FnMut(&mut [u8]) -> io::Result<usize>,
    ) -> io::Result<M> {
        loop {
            if let Some(message) = self.decode()? {
                return Ok(message);
            }
            self.fill(&mut read)?;
        }
    }
}

fn assert_frame<M: Message + Default + PartialEq + Debug>(message: &M, mut bytes: &[u8]) {
    assert_eq!(&frame(message)[..], bytes);
    let decoded =
        FrameReader::new(100).read_with::<M>(|buffer| io::Read::read(&mut bytes, &mut buffer[..1]));
    assert_eq!(&decoded.unwrap(), message);
}

#[test]
fn the_frames_of_version_1_are_unchanged() {
    let consistency = "none".to_owned();
    let hello =
        Hello { min_version: 1, max_version: 2, timeout_us: 4, consistency, ..Hello::default() };
    assert_frame(&hello, b"\0\0\0\x0c\x08\x01\x10\x02\x20\x04\x2a\x04none");

    let owner = Some(Owner { pid: 3, node_id: "n".into(), ..Owner::default() });
    let welcome = Welcome { error: None, version: 1, owner };
    assert_frame(&welcome, b"\0\0\0\x09\x10\x01\x1a\x05\x08\x03\x12\x01n");

    let body = request::Body::Read(Read { after: 9, ..Read::default() });
    let envelope = Request { id: 1, timeout_us: Some(2), body: None };
    let bytes = b"\0\0\0\x08\x08\x01\x10\x02\x3a\x02\x18\x09";
    assert_eq!(request_frame(&envelope, &body)[..], bytes[..]);
    assert_frame(&Request { body: Some(body), ..envelope }, bytes);

    let number = Reply { id: 1, created: 3, body: Some(reply::Body::Number(4)) };
    assert_frame(&number, b"\0\0\0\x06\x08\x01\x10\x03\x38\x04");
}

#[test]
fn frames_of_any_size_can_share_a_read() {
    let replies =
        [0, 5, 9_000, 1 << 20, 7].map(|size| Reply::from(reply::Body::Text("a".repeat(size))));
    let all: Vec<u8> = replies.iter().flat_map(|reply| frame(reply).to_vec()).collect();
    let mut reader = FrameReader::new(2 << 20);
    let mut bytes = &all[..];
    let mut next = || reader.read_with::<Reply>(|buffer| io::Read::read(&mut bytes, buffer));
    for reply in replies {
        assert!(next().unwrap() == reply);
    }
    assert_eq!(next().unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}

#[test]
fn an_announced_length_allocates_nothing() {
    let mut bytes = &[1u8, 0, 0, 0][..];
    let result = FrameReader::new(1 << 24).read_with::<Request>(|buffer| {
        assert!(buffer.len() < 1 << 16);
        io::Read::read(&mut bytes, buffer)
    });
    assert_eq!(result.unwrap_err().kind(), io::ErrorKind::UnexpectedEof);
}
