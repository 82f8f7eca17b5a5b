//! Commands and pipelines that applications send beside their session store.

use tests::harness::Cluster;

use super::client::{Client, encoded};

pub(super) fn saves_deletes_and_plain_reads(redis: &mut Client) {
    redis.check(&[
        ("SET t1 late XX", "nil"),
        ("SET t1 old EX 9999999999", "+OK"),
        ("SET t1 newer XX EXAT 4000000000", "+OK"),
        ("EXPIRETIME t1", ":4000000000"),
        ("STRLEN t1", ":5"),
        ("GETRANGE t1 1 -2", "ewe"),
        ("SADD t2 a", ":1"),
        ("SMISMEMBER t2 a b", "[:1 :0]"),
        ("SCAN 0 MATCH t? TYPE set", "[0 [t2]]"),
    ]);
    let deletes = (0..40).map(|number| format!("UNLINK t{number}"));
    let block: Vec<_> =
        ["MULTI".into()].into_iter().chain(deletes).chain(["EXEC".into()]).collect();
    let reply = redis.sure_pipeline(&block).pop().unwrap();
    assert_eq!(reply.matches(':').count(), 40, "{reply}");
    redis.check(&[("SET t1 late XX", "nil"), ("EXISTS t1 t2", ":0")]);
}

/// The client sends everything before it reads, and more than the buffers of the sockets hold.
pub(super) fn long_pipelines_get_all_replies(cluster: &Cluster) {
    let text = "x".repeat(64 * 1024);
    let command = encoded(&[b"ECHO", text.as_bytes()]);
    let redis = &mut Client::new(cluster, 1);
    for (mebibytes, fits) in [(30, true), (128, false)] {
        let count = mebibytes * 16;
        (0..count).for_each(|_| redis.stream().write_all(&command).unwrap());
        let replies: Vec<_> = (0..count).map(|_| redis.reply().unwrap()).collect();
        let run = replies.iter().take_while(|reply| **reply == text).count();
        assert_eq!(run == count, fits, "{run} of {count}");
        assert!(
            replies[run..].iter().all(|reply| reply.starts_with("-ERR the pipeline is too long"))
        );
    }
    assert_eq!(redis.reply(), None);
}
