//! Bucket properties between two regions, and the credentials of their link.

use dynamo_core::cluster_version::ClusterVersion;
use dynamo_core::id::ClusterId;
use dynamo_core::limits::LINK_KEYS_MAX;
use dynamo_core::membership::buckets::{self, BucketError, BucketOptions};
use dynamo_core::membership::credentials::{self, Credential, Slot, Update};
use dynamo_core::membership::history::{Change, History};
use dynamo_core::membership::links;
use dynamo_core::membership::registers::TouchInterval;
use dynamo_core::membership::shared_buckets::{adopt, offer};
use dynamo_core::membership::view::{Delta, Membership};
use dynamo_core::params::{BucketProps, Regions};
use dynamo_core::regions::linking::{
    Access, KeyStates, Profile, RegionConfig, Step, StepRequest, clock_skew_ms,
};
use dynamo_core::time::{Mono, WallMs};
use dynamo_core::versions::clock::context::ContextKey;
use dynamo_core::versions::clock::hlc::Hlc;

use super::links::agent_of;
use super::support::{WALL, event, init, joiner, node};
use crate::regions::line;

const IDS: [ClusterId; 2] = [ClusterId(1), ClusterId(2)];

fn region(id: ClusterId) -> Membership {
    let mut first = init();
    if let Change::Init { cluster, .. } = &mut first {
        *cluster = id;
    }
    agent_of(vec![event(&History::new(), node(0), vec![first, Change::Join { joiner: joiner(0) }])])
}

/// Applies a change as a peer would get it.
fn change(view: &mut Membership, decide: impl FnOnce(&Membership) -> Option<Delta>) {
    let judged = view.judge(decide(view).unwrap_or_default(), false);
    assert_eq!(judged.refused, []);
    view.apply(judged.accept, Mono(1)).unwrap();
}

const LOWEST: ClusterVersion = ClusterVersion::LOWEST;

/// Runs the steps on the bucket `b`. Returns its TTL in both regions, with `L` if it is region-local.
fn outcome(steps: &str) -> String {
    let (mut sites, bucket) = (IDS.map(region), "b".parse().unwrap());
    let (mut saved, mut has_conflict) = (sites.clone(), false);
    let in_use = steps.contains("used").then(|| "b".to_owned()).into_iter().collect();
    for step in steps.split(' ').chain(["sync"]) {
        let (who, what) = step.split_once(':').unwrap_or(("0101", step));
        for at in who.bytes().map(|digit| usize::from(digit - b'0')) {
            // The clock of the first region is an hour ahead.
            let (wall, theirs) =
                (WallMs(WALL.0 + [3_600_000, 0][at]), offer(&sites[1 - at]).unwrap());
            let regions = if what.ends_with("none") { Regions::None } else { Regions::All };
            let site = &mut sites[at];
            match what {
                "used" => {}
                // As releases before 0.4.0 stored it.
                "old-link" => change(site, |v| {
                    let mut delta = links::link(v, "x", theirs.from, LOWEST, wall).unwrap()?;
                    delta.buckets.retain(|name, _| !name.starts_with("_crdt2."));
                    Some(delta)
                }),
                "save" => saved[at] = site.clone(),
                "restore" => *site = saved[at].clone(),
                "link" => change(site, |v| links::link(v, "x", theirs.from, LOWEST, wall).unwrap()),
                "sync" => change(site, |v| {
                    let (delta, adoption) = adopt(v, &theirs, Some(&in_use)).unwrap();
                    has_conflict = !adoption.conflicts.is_empty() || at == 1 && has_conflict;
                    Some(delta)
                }),
                "none" | "all" => {
                    change(site, |v| buckets::set_regions(v, &bucket, regions, wall).unwrap())
                }
                "*none" | "*all" => {
                    change(site, |v| buckets::set_default_regions(v, regions, wall).unwrap())
                }
                ttl => {
                    let props =
                        ttl.parse().ok().map(|ttl_s| BucketProps { ttl_s, ..Default::default() });
                    change(site, |v| buckets::set(v, &bucket, props, wall).unwrap());
                }
            }
        }
    }
    let [one, two] = sites.each_ref().map(|site| offer(site).unwrap().digest());
    assert_eq!(one != two, has_conflict, "{steps}");
    let views = sites.map(|site| site.cluster_view().unwrap());
    views
        .map(|v| {
            format!(
                "{}{}",
                v.bucket(&bucket).ttl_s,
                if v.class(&bucket).is_local() { "L" } else { "" }
            )
        })
        .join(" ")
}

#[test]
fn regions_adopt_only_properties_that_descend_from_their_own() {
    let cases = [
        ("link used 0:5", "5 5"),
        ("link used 0:5 sync 1:7", "7 7"),
        ("link used 0:5 sync 1:reset", "0 0"),
        ("link 0:5 1:7", "5 7"),
        ("link 0:5 1:7 sync 0:7 sync 1:9", "9 9"),
        ("link 0:5 sync 0:save 1:7 sync 0:restore", "7 7"),
        ("link 0:5 sync 0:save 0:7 sync 0:restore", "7 7"),
        ("0:5 link", "5 5"),
        ("0:5 used link", "5 0"),
        ("0:5 old-link", "5 0"),
        ("old-link 0:5", "5 5"),
        ("0:5 1:5 old-link sync 1:7", "7 7"),
        ("0:none old-link 1:7", "0L 7"),
        ("link used 0:none", "0L 0L"),
        ("link used 0:none sync 1:all", "0L 0"),
        ("link used 0:none sync 01:all", "0 0"),
        ("link 0:none sync 1:all", "0 0"),
        ("link used 0:*none sync 1:5", "5L 5L"),
        ("link 0:*none sync 1:all 1:reset", "0 0"),
        ("link used 0:*none sync 1:*all", "0L 0"),
        ("0:*none used link 1:5", "0L 5"),
    ];
    assert_eq!(
        cases.map(|(steps, _)| (steps, outcome(steps))),
        cases.map(|(steps, end)| (steps, end.to_owned()))
    );
}

#[test]
fn the_touch_interval_reaches_a_region() {
    let (mut sites, bucket) = (IDS.map(region), "b".parse().unwrap());
    let set = |site: &Membership, ttl_s, touch_interval_s| {
        let props = BucketProps { ttl_s, ..Default::default() };
        let options = BucketOptions { touch_interval_s, ..Default::default() };
        buckets::set_with(site, &bucket, Some(props), options, WALL)
    };
    let sync = |sites: &mut [Membership; 2]| {
        for at in [0, 1, 0] {
            let theirs = offer(&sites[1 - at]).unwrap();
            let (delta, adoption) = adopt(&sites[at], &theirs, None).unwrap();
            assert!(adoption.conflicts.is_empty());
            change(&mut sites[at], |_| Some(delta));
        }
        let views = sites.each_ref().map(|site| site.cluster_view().unwrap());
        views.map(|view| (view.bucket(&bucket).ttl_s, view.touch_interval_s(&bucket)))
    };
    for (at, site) in sites.iter_mut().enumerate() {
        change(site, |v| links::link(v, "x", IDS[1 - at], LOWEST, WALL).unwrap());
    }
    change(&mut sites[0], |v| set(v, 5, Some(60)).unwrap());
    assert_eq!(sync(&mut sites), [(5, 60); 2]);
    change(&mut sites[1], |v| set(v, 7, None).unwrap());
    assert_eq!(sync(&mut sites), [(7, 60); 2]);
    change(&mut sites[1], |v| buckets::set(v, &bucket, None, WALL).unwrap());
    assert_eq!(sync(&mut sites), [(0, 0); 2]);
    change(&mut sites[0], |v| set(v, 5, Some(90)).unwrap());
    change(&mut sites[0], |v| set(v, 6, None).unwrap());
    assert_eq!(sync(&mut sites), [(6, 90); 2]);
    change(&mut sites[1], |v| set(v, 6, Some(0)).unwrap());
    assert_eq!(sync(&mut sites), [(6, 0); 2]);
    assert_eq!(offer(&sites[0]).unwrap().digest(), offer(&sites[1]).unwrap().digest());
}

#[test]
fn a_feed_stays_in_its_region_and_keeps_its_stamp() {
    let (mut sites, bucket) = (IDS.map(region), "b".parse().unwrap());
    let set = |site: &Membership, ttl_s, feed_s| {
        let props = BucketProps { ttl_s, ..Default::default() };
        buckets::set_with(
            site,
            &bucket,
            Some(props),
            BucketOptions { feed_s, ..Default::default() },
            WALL,
        )
    };
    let sync = |sites: &mut [Membership; 2]| {
        for at in [0, 1] {
            let (delta, adoption) =
                adopt(&sites[at], &offer(&sites[1 - at]).unwrap(), None).unwrap();
            assert!(adoption.conflicts.is_empty());
            change(&mut sites[at], |_| Some(delta));
        }
        sites.each_ref().map(|site| site.cluster_view().unwrap().feed(&bucket))
    };
    for (at, site) in sites.iter_mut().enumerate() {
        change(site, |v| links::link(v, "x", IDS[1 - at], LOWEST, WALL).unwrap());
    }
    assert_eq!(set(&sites[0], 0, Some(119)), Err(BucketError::FeedRange));
    change(&mut sites[0], |v| set(v, 5, None).unwrap());
    sync(&mut sites);
    change(&mut sites[0], |v| set(v, 5, Some(600)).unwrap());
    change(&mut sites[1], |v| set(v, 6, None).unwrap());
    let [Some(feed), None] = sync(&mut sites) else { panic!("only the first region has a feed") };
    change(&mut sites[0], |v| set(v, 7, Some(600)).unwrap());
    change(&mut sites[0], |v| set(v, 8, None).unwrap());
    assert_eq!(sync(&mut sites), [Some(feed), None]);
    change(&mut sites[1], |v| buckets::set(v, &bucket, None, WALL).unwrap());
    assert_eq!(sync(&mut sites), [Some(feed), None]);
    let listed =
        |site: &Membership| site.registers().buckets["b"].custom_props(BucketProps::default());
    assert_eq!(sites.each_ref().map(listed), [Some(BucketProps::default()), None]);
    change(&mut sites[0], |v| set(v, 0, Some(700)).unwrap());
    assert!(sync(&mut sites)[0].unwrap().stamp > feed.stamp);
    change(&mut sites[0], |v| buckets::set(v, &bucket, None, WALL).unwrap());
    assert_eq!(sync(&mut sites), [None; 2]);
}

#[test]
fn the_touch_interval_has_the_golden_form() {
    let golden = r#"{"at":7,"seconds":600}"#;
    let interval = TouchInterval { at: Hlc(7), seconds: 600 };
    assert_eq!(line("", &interval).trim(), golden);
}

fn update(view: &mut Membership, update: Update) {
    change(view, |view| credentials::update(view, IDS[1], update, WALL).unwrap());
}

fn grant(digest: impl ToString, exclusive: bool) -> Update {
    Update::Grant { name: "us".to_owned(), digest: digest.to_string(), exclusive }
}

fn linked() -> Membership {
    let mut view = region(IDS[0]);
    update(&mut view, grant("digest", true));
    update(&mut view, Update::Link { name: "us".to_owned(), access: vec!["sealed".to_owned()] });
    view
}

#[test]
fn credentials_of_a_region_are_renewed_and_erased() {
    let mut view = linked();
    let values = |view: &Membership| -> Vec<String> {
        credentials::stored(view.registers())
            .into_iter()
            .flat_map(|of| of.credential.values)
            .collect()
    };
    let ring = serde_json::to_string(&view.snapshot()).unwrap();
    assert!(!ring.contains("sealed") && !ring.contains("digest"));
    (0..2 * LINK_KEYS_MAX).for_each(|failed_run| update(&mut view, grant(failed_run, false)));
    assert_eq!(values(&view)[..2], ["sealed", "digest"]);
    update(&mut view, grant("new", true));
    update(
        &mut view,
        Update::Replace { slot: Slot::Access, seen: None, credential: Credential::default() },
    );
    assert_eq!(values(&view), ["sealed", "new"]);
    change(&mut view, |view| links::forget(view, "us", WALL).unwrap());
    assert!(view.registers().buckets.values().all(|entry| entry.credential.is_none()));
}

#[test]
fn a_slow_call_to_a_region_is_no_clock_skew() {
    let skews = [5, 10, 500, 907].map(|ms| clock_skew_ms((WallMs(10), WallMs(900)), WallMs(ms)));
    assert_eq!(skews, [-5, 0, 0, 7]);
}

#[test]
fn region_linking_v1() {
    let mut view = linked();
    change(&mut view, |view| buckets::set_default_regions(view, Regions::None, WALL).unwrap());
    let access = Access {
        routers: vec!["https://us".into()],
        ca: Some("PEM".into()),
        key: Some("k3y".into()),
    };
    assert!(!format!("{access:?}").contains("k3y"));
    let api_keys =
        KeyStates { revoked: [("0f".into(), "shop".into())].into(), ..Default::default() };
    let context_keys = vec![ContextKey::derive(b"secret")];
    let profile = Profile::new(&view.cluster_view().unwrap(), None, WALL);
    let text = [
        line("registers", &view.registers().buckets),
        line("offer", &offer(&view)),
        line("profile", &Profile { cluster_version: ClusterVersion(2), ..profile }),
        line("step", &StepRequest { cluster: IDS[1], step: Step::Link(access) }),
        line("config", &RegionConfig { context_keys, api_keys, buckets: Some(1) }),
    ];
    crate::merkle::golden::check("region_linking_v1.txt", &text.concat());
}
