//! `/v1/admin/log-level` of every process: reads and changes the log level while the process runs.
//! The router before it checks the permission.

use axum::Json;
use axum::body::Body;
use dynamo_core::operators::messages::log_level::{LogLevelChange, LogLevelDocument};
use http::HeaderMap;

use super::body::{BodyLimits, BodyReader, ByteBudget};
use super::error::{ErrorCode, Problem};
use super::json::{parse_strict, require_json};
use crate::limits::LOG_LEVEL_BODY_BYTES_MAX;
use crate::telemetry::level::{self, LogLevel, LogLevelError};

/// Handles `GET`.
///
/// Fails with 503 if the process has no log of its own.
pub async fn read() -> Result<Json<LogLevelDocument>, Problem> {
    level::log_level().map(Json)
}

/// Handles `PUT`.
///
/// Fails with 422 if the text is no level, and those of [`read`].
pub async fn change(headers: HeaderMap, body: Body) -> Result<Json<LogLevelDocument>, Problem> {
    require_json(&headers)?;
    let limits = BodyLimits::up_to(LOG_LEVEL_BODY_BYTES_MAX);
    let held = BodyReader::new(limits, ByteBudget::default()).read(&headers, body).await?;
    let change: LogLevelChange = parse_strict(held.bytes())?;
    apply(change.level.as_deref()).map(Json)
}

/// Changes the level of this process. `None` restores the level of the settings.
pub fn apply(text: Option<&str>) -> Result<LogLevelDocument, Problem> {
    let level = text.map(checked).transpose()?;
    level::set_log_level(level.as_ref()).map_err(Problem::from)
}

/// Parses a log level.
///
/// Fails with 422 if the text is no level.
pub fn checked(text: &str) -> Result<LogLevel, Problem> {
    text.parse().map_err(|error: level::InvalidLogLevel| {
        Problem::new(ErrorCode::Unprocessable, error.to_string())
    })
}

impl From<LogLevelError> for Problem {
    fn from(error: LogLevelError) -> Self {
        let code = match error {
            LogLevelError::NotControlled => ErrorCode::NotReady,
            LogLevelError::NotChanged => ErrorCode::Internal,
        };
        Self::new(code, error.to_string())
    }
}
