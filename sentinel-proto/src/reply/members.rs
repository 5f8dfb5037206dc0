//! Builds the reply to `SENTINEL RAFT REMOVE`, and formats cluster IDs.

use super::error::ErrorReply;
use crate::resp::Frame;

/// Formats a cluster ID in its standard form: 16 hexadecimal digits.
#[must_use]
pub fn cluster_id_text(cluster_id: u64) -> String {
    format!("{cluster_id:016x}")
}

/// The reply to RAFT REMOVE, which describes the cluster after the removal. DRYRUN gives the same reply or error.
#[must_use]
pub fn removal(result: Result<String, ErrorReply>) -> Frame {
    match result {
        Ok(prediction) => Frame::simple(format!("OK {prediction}")),
        Err(error) => error.into(),
    }
}

#[test]
fn a_removal_answers_with_its_prediction_or_the_refusal() {
    use crate::resp::Protocol;
    let done = removal(Ok("after this, 1 failure is tolerated".to_owned()));
    assert_eq!(
        done.to_bytes(Protocol::Resp2),
        "+OK after this, 1 failure is tolerated\r\n"
    );
    let refused = removal(Err(ErrorReply::err("it is connected")));
    assert_eq!(refused.to_bytes(Protocol::Resp3), "-ERR it is connected\r\n");
}
