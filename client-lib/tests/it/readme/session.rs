use std::time::Duration;

use atoll_client::{Bucket, Error};
use uuid::Uuid;

const SESSION_TTL: Duration = Duration::from_mins(30);

async fn log_in(sessions: &Bucket, user: &str) -> Result<String, Error> {
    let id = Uuid::new_v4().to_string();
    sessions.put(&id, user.to_owned()).ttl(SESSION_TTL).await?;
    Ok(id)
}

/// Returns `None` if the ID is invented, has expired or was logged out.
async fn current_user(sessions: &Bucket, id: &str) -> Result<Option<String>, Error> {
    if Uuid::try_parse(id).is_err() {
        return Ok(None);
    }
    let Some(session) = sessions.get_one(id).await? else { return Ok(None) };
    // A touch renews the TTL, and never undoes a logout.
    match sessions.touch(id, SESSION_TTL).await {
        Ok(_) => Ok(Some(String::from_utf8_lossy(&session.value).into_owned())),
        Err(error) if error.code() == Some("not_found") => Ok(None),
        Err(error) => Err(error),
    }
}
