//! Builds `GET /v1/openapi.json` from the handlers' annotations, adding the error response and security scheme that they share.

use axum::extract::State;
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::commit::Group;
use utoipa::OpenApi as _;
use utoipa::openapi::path::{Operation, ParameterBuilder, ParameterIn};
use utoipa::openapi::security::{Http, HttpAuthScheme, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{Content, OpenApi, Ref, ResponseBuilder};

use super::model::Problem;
use super::routes::{self, Admin};

#[derive(utoipa::OpenApi)]
#[openapi(info(title = "Sentinel on Raft"), components(schemas(Problem)))]
struct Base;

/// Adds the error response, and a real master as the example for path parameters.
fn complete(operation: &mut Operation, security: Vec<SecurityRequirement>, example: Option<&Group>) {
    let problem = ResponseBuilder::new()
        .description("The error and its remedy")
        .content(
            "application/json",
            Content::new(Some(Ref::from_schema_name("Problem"))),
        );
    operation
        .responses
        .responses
        .insert("default".to_owned(), problem.into());
    operation.security = Some(security);
    for parameter in operation.parameters.get_or_insert_default() {
        let value = example
            .filter(|_| parameter.parameter_in == ParameterIn::Path)
            .and_then(|group| match parameter.name.as_str() {
                "name" | "master" => Some(group.name.to_string().into()),
                "server" => Some(group.address.to_string().into()),
                _ => None,
            });
        *parameter = ParameterBuilder::from(parameter.clone()).example(value).build();
    }
}

/// The OpenAPI document of the admin port.
#[must_use]
pub fn document(example: Option<&Group>) -> OpenApi {
    let token = SecurityRequirement::new("token", [""; 0]);
    let mut document = Base::openapi();
    for (routes, to_read) in [
        (routes::api(), vec![SecurityRequirement::default(), token.clone()]),
        (routes::probes(), Vec::new()),
    ] {
        let mut part = routes.into_openapi();
        for item in part.paths.paths.values_mut() {
            item.get
                .iter_mut()
                .for_each(|read| complete(read, to_read.clone(), example));
            item.post
                .iter_mut()
                .for_each(|change| complete(change, vec![token.clone()], example));
        }
        document.merge(part);
    }
    document
        .components
        .get_or_insert_default()
        .add_security_scheme("token", SecurityScheme::Http(Http::new(HttpAuthScheme::Bearer)));
    document
}

pub(super) async fn answer(State(admin): State<Admin>) -> Response {
    let state = admin.context.view.state.load();
    let example = state.groups.values().next();
    Json(document(example.map(AsRef::as_ref))).into_response()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_schema_reference_resolves() {
        let document = serde_json::json!(document(None));
        let schemas = document["components"]["schemas"].as_object().unwrap();
        let text = document.to_string();
        let names = text.split("#/components/schemas/").skip(1);
        for name in names.filter_map(|rest| rest.split('"').next()) {
            assert!(schemas.contains_key(name), "{name}");
        }
        assert!(schemas.len() > 20, "{}", schemas.len());
    }
}
