//! Many keys, large values and long pipelines.

use tests::checks;
use tests::harness::Cluster;
use tests::harness::redis::{Client, encoded};

use crate::scene::scene;

#[test]
fn much_traffic_is_served_or_refused() {
    checks!(
        &scene(3),
        long_pipelines_get_all_replies,
        a_scan_continues_at_another_router,
        too_much_is_refused_at_once,
    );
}

/// The client sends everything before it reads, and more than the buffers of the sockets hold.
fn long_pipelines_get_all_replies(cluster: &Cluster) {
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
            replies[run..]
                .iter()
                .all(|reply| reply.starts_with("-UNSUPPORTED the pipeline is too long"))
        );
    }
    assert_eq!(redis.reply(), None);
}

fn a_scan_continues_at_another_router(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    let keys: Vec<String> = (0..1005).map(|number| format!("scan:{number:04}")).collect();
    for keys in keys.chunks(20) {
        redis.sure_pipeline(&keys.iter().map(|key| format!("SET {key} v")).collect::<Vec<_>>());
    }
    let (mut cursor, mut found, mut pages) = ("0".to_owned(), Vec::new(), 0);
    while pages == 0 || cursor != "0" {
        let reply =
            Client::new(cluster, 1 + pages % 3).sure(&format!("SCAN {cursor} MATCH scan:*[05]"));
        let mut words = reply.split(['[', ']', ' ']).filter(|word| !word.is_empty());
        (cursor, pages) = (words.next().unwrap().to_owned(), pages + 1);
        found.extend(words.map(str::to_owned));
    }
    assert!(pages > 1);
    assert_eq!(found, keys.iter().step_by(5).cloned().collect::<Vec<_>>());
    redis.check(&[
        ("KEYS scan:100[34]", "[scan:1003 scan:1004]"),
        ("SCAN 7", "-UNSUPPORTED invalid cursor"),
    ]);
}

fn too_much_is_refused_at_once(cluster: &Cluster) {
    let redis = &mut Client::new(cluster, 1);
    let value = vec![b'v'; 1024 * 1024];
    redis.check_bytes(&[b"SET", b"large", &value], "+OK");
    let command = encoded(&[b"SET", b"large", &[&value[..], b"v"].concat()]);
    redis.stream().write_all(&command[..100]).unwrap();
    assert!(redis.reply().unwrap().starts_with("-UNSUPPORTED the command is too large"));
    redis.stream().write_all(&command[100..]).unwrap();
    assert_eq!(redis.sure("GET large").len(), value.len());
    redis.check(&[(
        &format!("MGET{}", " large".repeat(17)),
        "-UNSUPPORTED the reply would have more",
    )]);

    let mut browser = Client::new(cluster, 1);
    browser.stream().write_all(b"POST / HTTP/1.1\r\n\r\nDEL large\r\n").unwrap();
    assert!(browser.reply().unwrap().contains("not HTTP"));
    assert_eq!(browser.reply(), None);
    redis.check(&[("EXISTS large", ":1")]);
}
