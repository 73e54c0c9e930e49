//! The content of one frame between two nodes: a message, batches or an extent. The bytes of batches and extents
//! follow the header separately, so that they are neither copied nor decoded on their way. The envelope is the same
//! at all levels.

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use thiserror::Error;

use crate::batch::BatchFrame;
use crate::codec::{self, DecodeError};
use crate::duty;
use crate::id::BatchId;
use crate::segment::{ExtentId, SegmentId};

/// The content of one frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Envelope {
    /// A message of the state machine, as [`message::encode`](crate::message::encode) returned it.
    Message(Bytes),
    /// Batches of one segment.
    Batches(Vec<BatchFrame>),
    /// A sealed extent.
    Extent(ExtentId, Bytes),
    /// A message about duties.
    Duties(duty::Message),
}

impl Envelope {
    /// Returns the header, and the bodies that follow it. All batches of one envelope must belong to one segment.
    pub fn encode(self) -> (Bytes, Vec<Bytes>) {
        let (head, bodies) = match self {
            Self::Message(message) => (Head::Message(message.to_vec()), Vec::new()),
            Self::Batches(frames) => {
                let segment = frames.first().map(|frame| frame.segment);
                debug_assert!(frames.iter().all(|frame| Some(frame.segment) == segment));
                let ids = frames.iter().map(|frame| (frame.seq, frame.id)).collect();
                (Head::Batches(segment, ids), frames.into_iter().map(|frame| frame.body).collect())
            }
            Self::Extent(extent, bytes) => (Head::Extent(extent), vec![bytes]),
            Self::Duties(message) => (Head::Duties, vec![message.encode().into()]),
        };
        (codec::encode(VERSION, &head).into(), bodies)
    }

    /// Decodes the result of [`Envelope::encode`].
    pub fn decode(head: &[u8], bodies: Vec<Bytes>) -> Result<Self, EnvelopeError> {
        match codec::decode(VERSION, head)? {
            Head::Message(bytes) => Ok(Self::Message(bytes.into())),
            Head::Batches(Some(segment), ids) if ids.len() == bodies.len() => {
                let frame = |((seq, id), body)| BatchFrame { segment, seq, id, body };
                Ok(Self::Batches(ids.into_iter().zip(bodies).map(frame).collect()))
            }
            Head::Extent(extent) if bodies.len() == 1 => {
                Ok(Self::Extent(extent, bodies.into_iter().next().expect("one body")))
            }
            Head::Duties if bodies.len() == 1 => Ok(Self::Duties(duty::Message::decode(&bodies[0])?)),
            Head::Batches(..) | Head::Extent(_) | Head::Duties => Err(EnvelopeError::Bodies(bodies.len())),
        }
    }
}

/// A frame without valid content.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum EnvelopeError {
    /// The header is invalid.
    #[error("invalid header: {0}")]
    Head(#[from] DecodeError),
    /// The number of bodies contradicts the header.
    #[error("{0} bodies contradict the header")]
    Bodies(usize),
}

#[derive(Serialize, Deserialize)]
enum Head {
    Message(#[serde(with = "serde_bytes")] Vec<u8>),
    Batches(Option<SegmentId>, Vec<(u32, BatchId)>),
    Extent(ExtentId),
    Duties,
}

const VERSION: u8 = 1;
