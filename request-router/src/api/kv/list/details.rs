//! Reads the keys of a page, for their values or for their size, age, expiry and siblings.

use std::sync::atomic::{AtomicBool, Ordering};

use dynamo_core::key::{Bucket, ObjectKey};
use dynamo_core::requests::listing::page::Draft;
use dynamo_core::time::Mono;
use dynamo_core::versions::crdt::change::Kind;
use dynamo_core::versions::messages::coordinate::VersionsView;
use serde::Serialize;
use service_kit::http::error::ErrorCode;
use service_kit::time::rfc3339;
use utoipa::ToSchema;

use crate::answer::Coordinated;
use crate::answer::value::content_type;
use crate::api::call::Call;
use crate::api::entries::{Entries, Reader};
use crate::listing::{self, versions};
use crate::refused::Refused;
use crate::request::list::ListParams;

pub(super) struct Page {
    pub(super) draft: Draft,
    pub(super) details: Option<Vec<ListedKey>>,
    pub(super) values: Option<Entries>,
}

/// One key of a listing. The other fields come with `details`. Only a page that is not `complete`
/// can have keys without them.
#[derive(Debug, Default, Serialize, ToSchema)]
pub(crate) struct ListedKey {
    /// The key, percent-encoded as in a path.
    key: String,
    /// Number of its versions; 0 if it was deleted meanwhile.
    #[serde(skip_serializing_if = "Option::is_none")]
    siblings: Option<usize>,
    /// Bytes of all versions, as a get returns them.
    #[serde(skip_serializing_if = "Option::is_none")]
    bytes: Option<usize>,
    /// Their stored bytes. For a counter, set, register or map this includes metadata, which counts
    /// toward the size limit.
    #[serde(skip_serializing_if = "Option::is_none")]
    stored_bytes: Option<usize>,
    /// The content type, if all versions have the same.
    #[serde(skip_serializing_if = "Option::is_none")]
    content_type: Option<String>,
    /// `counter`, `set`, `register` or `map`; absent for a plain value.
    #[serde(skip_serializing_if = "Option::is_none")]
    r#type: Option<&'static str>,
    /// Time at which the latest version was accepted, in RFC 3339.
    #[serde(skip_serializing_if = "Option::is_none")]
    last_modified: Option<String>,
    /// Time at which the last version expires, in RFC 3339; absent if one never does.
    #[serde(skip_serializing_if = "Option::is_none")]
    expires_at: Option<String>,
}

impl ListedKey {
    fn new(object: &ObjectKey, versions: Option<&VersionsView>) -> Self {
        let key = object.key_text();
        let Some(versions) = versions else { return Self { key, ..Self::default() } };
        let siblings = || versions.siblings.iter();
        let expiries: Option<Vec<_>> = siblings().map(|sibling| sibling.expires_at).collect();
        Self {
            key,
            siblings: Some(versions.sibling_count),
            bytes: Some(siblings().map(|sibling| sibling.len).sum()),
            stored_bytes: Some(siblings().map(|it| it.stored_len.unwrap_or(it.len)).sum()),
            content_type: common(siblings().map(content_type)).map(str::to_owned),
            r#type: common(siblings().map(|sibling| sibling.kind)).flatten().map(Kind::as_str),
            last_modified: siblings().map(|sibling| sibling.last_modified).max().map(rfc3339),
            expires_at: expiries.and_then(|all| all.into_iter().max()).map(rfc3339),
        }
    }
}

/// The value that all items have.
fn common<T: PartialEq>(mut items: impl Iterator<Item = T>) -> Option<T> {
    let first = items.next()?;
    items.all(|item| item == first).then_some(first)
}

/// A page, with the details of its keys if the request asks for them. Their reads have the time of
/// one more page.
///
/// The page ends before a key that cannot be read, and fails if that is the first. With `notfound_ok`
/// it keeps such keys, and is not complete.
pub(super) async fn page(
    call: &Call<'_>,
    bucket: &Bucket,
    params: &ListParams,
) -> Result<Page, Refused> {
    let began = call.app.clock.mono();
    let mut draft = listing::page(call.app, call.origin(), bucket, params).await?;
    if params.values {
        return with_values(call, params, began, draft).await;
    }
    if !params.details {
        return Ok(Page { draft, details: None, values: None });
    }
    let until = call.app.clock.mono().plus(params.timeout);
    let objects: Vec<&ObjectKey> = draft.candidates.iter().map(|key| &key.object).collect();
    let found = versions(call.app, call.origin(), |_| params.read_options(), until, &objects).await;
    let (mut details, mut last) = (Vec::with_capacity(objects.len()), None);
    for (object, found) in objects.into_iter().zip(found) {
        match found {
            Err(refused) if !params.notfound_ok => {
                draft.end = Some(last.ok_or(refused)?);
                break;
            }
            found => {
                draft.complete &= found.is_ok();
                details.push(ListedKey::new(object, found.as_ref().ok()));
            }
        }
        last = Some(object.key().clone());
    }
    draft.candidates.truncate(details.len());
    Ok(Page { draft, details: Some(details), values: None })
}

/// Leaves out the keys that were deleted meanwhile, and with `notfound_ok` those without a quorum.
async fn with_values(
    call: &Call<'_>,
    params: &ListParams,
    began: Mono,
    mut draft: Draft,
) -> Result<Page, Refused> {
    let lacks_keys = AtomicBool::new(false);
    let filter = &|found: Result<Coordinated, Refused>| match found {
        Err(it) if params.notfound_ok && it.problem.code() == ErrorCode::QuorumUnavailable => {
            lacks_keys.store(true, Ordering::Relaxed);
            Ok(None)
        }
        found => Ok(Some(found?).filter(|found| !found.versions.siblings.is_empty())),
    };
    let objects: Vec<ObjectKey> = draft.candidates.iter().map(|key| key.object.clone()).collect();
    let (options, timeout) = (params.read_options(), params.timeout);
    let values = Reader { call, options, filter, began, timeout }.read(&objects).await?;
    if values.passed.len() < objects.len() {
        draft.end = objects[..values.passed.len()].last().map(|object| object.key().clone());
    }
    let mut has_entry = values.passed.iter();
    draft.candidates.retain(|_| has_entry.next() == Some(&true));
    draft.complete &= !lacks_keys.into_inner();
    Ok(Page { draft, details: None, values: Some(values) })
}
