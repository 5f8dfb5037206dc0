//! Defines the error response of the admin API, which states the problem and its remedy.

use axum::http::{HeaderValue, StatusCode, header};
use axum::response::{IntoResponse, Json, Response};

use super::model::Problem;

/// An error status with its JSON body.
#[derive(Debug)]
pub(super) struct Failure(pub(super) StatusCode, pub(super) Problem);

impl Failure {
    pub(super) fn new(status: StatusCode, error: impl Into<String>, remedy: impl Into<String>) -> Self {
        Self(
            status,
            Problem {
                error: error.into(),
                remedy: remedy.into(),
            },
        )
    }

    pub(super) fn no_such_master(name: &str) -> Self {
        Self::new(
            StatusCode::NOT_FOUND,
            format!("no master is called '{name}'"),
            "'sentinelctl status' lists the names",
        )
    }
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let mut response = (self.0, Json(self.1)).into_response();
        if self.0 == StatusCode::UNAUTHORIZED {
            // HTTP requires a 401 response to name the authentication scheme.
            let scheme = HeaderValue::from_static("Bearer");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, scheme);
        }
        response
    }
}
