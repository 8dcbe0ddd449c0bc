//! The encoding, which must stay readable by neighboring versions.

use std::fmt::Debug;
use std::io;

use prost::Message;

use super::{
    FrameReader, Hello, Owner, Read, Reply, Request, Welcome, frame, reply, request, request_frame,
};

fn assert_frame<M: Message + Default + PartialEq + Debug>(message: &M, mut bytes: &[u8]) {
    assert_eq!(frame(message), bytes);
    let mut reader = FrameReader::new(100);
    reader.fill(|buffer| io::Read::read(&mut bytes, buffer)).unwrap();
    assert_eq!(reader.decode::<M>().unwrap().as_ref(), Some(message));
}

#[test]
fn the_frames_of_version_1_are_unchanged() {
    let hello = Hello { min_version: 1, max_version: 2, timeout_us: 4, ..Hello::default() };
    assert_frame(&hello, b"\x06\0\0\0\x08\x01\x10\x02\x20\x04");

    let owner = Some(Owner { pid: 3, node_id: "n".into(), ..Owner::default() });
    let welcome = Welcome { error: None, version: 1, owner };
    assert_frame(&welcome, b"\x09\0\0\0\x10\x01\x1a\x05\x08\x03\x12\x01n");

    let body = request::Body::Read(Read { after: 9, ..Read::default() });
    let envelope = Request { id: 1, timeout_us: Some(2), body: None };
    let bytes = b"\x08\0\0\0\x08\x01\x10\x02\x3a\x02\x18\x09";
    assert_eq!(request_frame(&envelope, &body), bytes);
    assert_frame(&Request { body: Some(body), ..envelope }, bytes);

    let number = Reply { id: 1, created: 3, body: Some(reply::Body::Number(4)) };
    assert_frame(&number, b"\x06\0\0\0\x08\x01\x10\x03\x38\x04");
}
