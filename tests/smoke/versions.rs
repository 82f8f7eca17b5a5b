//! Siblings, contexts, deletes and last-write-wins, as a client sees them.

use tests::harness::{Cluster, eventually};

pub(crate) fn concurrent_writers_leave_siblings_and_a_context_resolves_them(cluster: &Cluster) {
    let http = &cluster.http;
    let key = |host| cluster.object(host, "siblings/bob");

    assert_eq!(http.put(&key(1), "", b"base").status, 204);
    let seen = http.get(&key(1)).context();
    assert_eq!(http.put(&key(1), &seen, b"left").status, 204);
    assert_eq!(http.put(&key(2), &seen, b"right").status, 204);

    let both = http.get(&key(3));
    assert_eq!(both.status, 300, "{}", both.text());
    assert_eq!(both.header("x-atoll-siblings"), "2");
    let siblings = both.json()["siblings"].as_array().cloned().unwrap_or_default();
    let mut values: Vec<_> = siblings.iter().filter_map(|s| s["value"].as_str()).collect();
    values.sort_unstable();
    assert_eq!(values, ["left", "right"]);

    let etag = siblings[0]["etag"].as_str().unwrap().trim_matches('"').to_owned();
    let one = http.get(&format!("{}?sibling={etag}", key(1)));
    assert_eq!((one.status, one.text().as_str()), (200, siblings[0]["value"].as_str().unwrap()));
    let parts = http.call("GET", &key(1), &[("accept", "multipart/mixed")], b"");
    assert_eq!(parts.status, 300);
    assert!(parts.header("content-type").starts_with("multipart/mixed; boundary="));
    assert_eq!(http.get(&format!("{}?resolve=lww", key(1))).text(), "right");

    assert_eq!(http.put(&key(2), &both.context(), b"merged").status, 204);
    let merged = http.get(&key(1));
    assert_eq!((merged.status, merged.text().as_str()), (200, "merged"));
    assert_eq!(merged.header("x-atoll-siblings"), "1");
}

pub(crate) fn a_put_answer_covers_what_its_client_saw_and_nothing_more(cluster: &Cluster) {
    let http = &cluster.http;
    let key = cluster.object(1, "answers/carol");
    let mine = http.put(&key, "", b"mine");
    let theirs = http.put(&key, "", b"theirs");
    assert_eq!((mine.status, theirs.status), (204, 204));
    // My next put supersedes my own write. It does not supersede theirs, which I have not read.
    assert_eq!(http.put(&key, &mine.context(), b"mine again").status, 204);
    let both = http.get(&key);
    let mut values: Vec<_> = both.json()["siblings"]
        .as_array()
        .unwrap()
        .iter()
        .map(|s| s["value"].as_str().unwrap().to_owned())
        .collect();
    values.sort_unstable();
    assert_eq!(values, ["mine again", "theirs"]);
}

pub(crate) fn a_deleted_key_says_so_and_can_be_created_again(cluster: &Cluster) {
    let http = &cluster.http;
    let key = cluster.object(1, "deleted/dave");
    assert_eq!(http.get(&key).status, 404);
    assert_eq!(http.put(&key, "", b"x").status, 204);
    let deleted = http.call("DELETE", &key, &[("x-atoll-context", &http.get(&key).context())], b"");
    assert_eq!(deleted.status, 204, "{}", deleted.text());
    let gone = http.get(&cluster.object(2, "deleted/dave"));
    assert_eq!((gone.status, gone.header("x-atoll-deleted")), (404, "true"));
    assert!(!gone.context().is_empty());
    assert_eq!(http.call("DELETE", &key, &[], b"").status, 204, "a delete is idempotent");
    assert_eq!(http.put(&key, &gone.context(), b"back").status, 204);
    assert_eq!(http.get(&cluster.object(3, "deleted/dave")).text(), "back");
    // A delete without a context removes the versions that the coordinator's quorum sees.
    assert_eq!(http.call("DELETE", &key, &[], b"").status, 204);
    assert_eq!(http.get(&key).status, 404);
}

pub(crate) fn a_retried_put_is_one_sibling_and_another_body_is_refused(cluster: &Cluster) {
    let http = &cluster.http;
    let id = [("idempotency-key", "8a5b1f3e-0d55-4c5e-9d39-1f0a3c6a7b11")];
    for host in [1, 2, 3, 1] {
        let key = cluster.object(host, "retried/erin");
        assert_eq!(http.call("PUT", &key, &id, b"once").status, 204);
    }
    let get = http.get(&cluster.object(2, "retried/erin"));
    assert_eq!((get.status, get.header("x-atoll-siblings")), (200, "1"));
    let other = http.call("PUT", &cluster.object(1, "retried/erin"), &id, b"twice");
    assert_eq!(other.status, 422, "{}", other.text());
}

pub(crate) fn siblings_are_capped_with_a_helpful_refusal(cluster: &Cluster) {
    let http = &cluster.http;
    let key = cluster.object(1, "capped/frank");
    let mut refused = None;
    for blind in 0..110 {
        let put = http.put(&key, "", format!("{blind}").as_bytes());
        if put.status != 204 {
            refused = Some(put);
            break;
        }
    }
    let refused = refused.expect("110 blind puts exceed the cap");
    assert_eq!(refused.status, 409);
    assert_eq!(refused.json()["code"], "too_many_siblings");
    assert_eq!(http.put(&key, &refused.context(), b"one").status, 204);
    assert_eq!(http.get(&key).text(), "one");
}

pub(crate) fn conditions_are_checked(cluster: &Cluster) {
    let http = &cluster.http;
    let key = cluster.object(1, "conditions/grace");
    let absent = [("if-none-match", "*")];
    assert_eq!(http.call("PUT", &key, &absent, b"first").status, 204);
    assert_eq!(http.call("PUT", &key, &absent, b"second").status, 412);
    let etag = http.get(&key).header("etag").to_owned();
    assert_eq!(http.call("PUT", &key, &[("if-match", &etag)], b"third").status, 204);
    assert_eq!(http.call("PUT", &key, &[("if-match", &etag)], b"fourth").status, 412);
}

pub(crate) fn last_write_wins_in_a_bucket_with_that_setting(cluster: &Cluster) {
    let http = &cluster.http;
    let bucket = format!("{}/v1/buckets/latest", cluster.router(1));
    let json = [("content-type", "application/json")];
    let set = http.call("PUT", &bucket, &json, br#"{"reconciliation":"lww"}"#);
    assert!(set.status < 300, "{} {}", set.status, set.text());
    eventually("every host knows the bucket's properties", || {
        (1..=3).all(|host| {
            let url = format!("{}/v1/buckets/latest", cluster.router(host));
            http.get(&url).json()["props"]["reconciliation"] == "lww"
        })
    });
    for (host, value) in [(1, "a"), (2, "b"), (3, "c")] {
        assert_eq!(http.put(&cluster.object(host, "latest/s1"), "", value.as_bytes()).status, 204);
    }
    let get = http.get(&cluster.object(1, "latest/s1"));
    assert_eq!((get.status, get.text().as_str()), (200, "c"));
}

pub(crate) fn a_put_outranks_an_earlier_delete_in_a_second_round(cluster: &Cluster) {
    let http = &cluster.http;
    let bucket = |host| format!("{}/v1/buckets/rounds", cluster.router(host));
    let switch = |delete_wins: bool| {
        let props = format!(r#"{{"reconciliation":"lww","delete_wins":{delete_wins}}}"#);
        let json = [("content-type", "application/json")];
        let set = http.call("PUT", &bucket(1), &json, props.as_bytes());
        assert!(set.status < 300, "{} {}", set.status, set.text());
        eventually("every host knows the bucket's properties", || {
            let wins = |host| http.get(&bucket(host)).json()["delete_wins"] == true;
            (1..=3).all(|host| wins(host) == delete_wins)
        });
    };
    switch(true);
    for key in ["rounds/login", "rounds/plain"] {
        assert_eq!(http.call("DELETE", &cluster.object(1, key), &[], b"").status, 204);
    }
    assert_eq!(http.put(&cluster.object(2, "rounds/login"), "", b"back").status, 204);
    switch(false);
    assert_eq!(http.put(&cluster.object(2, "rounds/plain"), "", b"back").status, 204);
    for key in ["rounds/login", "rounds/plain"] {
        assert_eq!(http.get(&cluster.object(3, key)).text(), "back", "{key}");
    }
}

pub(crate) fn equal_values_are_one_for_context_tag_and_limit(cluster: &Cluster) {
    let http = &cluster.http;
    let key = format!("{}?w=all", cluster.object(1, "equal/heidi"));
    let puts: Vec<_> = (0..110).map(|_| http.put(&key, "", b"same")).collect();
    assert!(puts.iter().all(|put| put.status == 204 && put.header("x-atoll-siblings") == "1"));
    let (last, context) = (&puts[109], puts[109].context());
    let known = [("if-match", last.header("etag")), ("x-atoll-context", &context)];
    assert_eq!(http.call("DELETE", &key, &known, b"").status, 204);
    assert_eq!(http.get(&cluster.object(2, "equal/heidi")).status, 404);
}
