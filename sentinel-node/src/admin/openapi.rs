//! `GET /v1/openapi.json`: this API for programs, as OpenAPI 3.1. It is made of the table in `routes.rs`.

use axum::extract::State;
use axum::response::{IntoResponse, Json, Response};
use axum::routing::MethodRouter;
use sentinel_core::replicated::Group;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::model::{Health, Problem};
use super::routes::{Admin, ROUTES};

/// Who may ask.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Needs {
    /// Anybody.
    Nothing,
    /// A token, where `admin-bind` is not a loopback address.
    Read,
    /// A token of this role.
    Role(&'static str),
}

/// What a parameter takes.
#[derive(Clone, Copy)]
pub(super) enum Kind {
    Text,
    /// host:port.
    Server,
    Count,
    Flag,
}

/// A parameter of the query: name, what it takes, what it means.
pub(super) type Parameter = (&'static str, Kind, &'static str);

pub(super) const SERVER: Parameter = ("server", Kind::Server, "the data server");

/// The type of an answer, and what else it refers to.
type Answer = fn(&mut Schemas) -> Value;
pub(super) type Schemas = Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)>;

type Handler = fn() -> MethodRouter<Admin>;

/// A request that is served.
pub(super) struct Route {
    is_change: bool,
    pub(super) path: &'static str,
    pub(super) handler: Handler,
    does: &'static str,
    query: &'static [Parameter],
    answer: Answer,
    needs: Needs,
}

pub(super) const fn read(
    path: &'static str,
    handler: Handler,
    does: &'static str,
    query: &'static [Parameter],
    answer: Answer,
) -> Route {
    Route {
        is_change: false,
        path,
        handler,
        does,
        query,
        answer,
        needs: Needs::Read,
    }
}

pub(super) const fn change(
    role: &'static str,
    path: &'static str,
    handler: Handler,
    does: &'static str,
    query: &'static [Parameter],
    answer: Answer,
) -> Route {
    Route {
        is_change: true,
        path,
        handler,
        does,
        query,
        answer,
        needs: Needs::Role(role),
    }
}

pub(super) const fn probe(path: &'static str, handler: Handler, does: &'static str) -> Route {
    Route {
        needs: Needs::Nothing,
        ..read(path, handler, does, &[], one::<Health>)
    }
}

pub(super) fn one<T: ToSchema>(all: &mut Schemas) -> Value {
    T::schemas(all);
    all.push((T::name().into_owned(), T::schema()));
    json!({"$ref": format!("#/components/schemas/{}", T::name())})
}

pub(super) fn list<T: ToSchema>(all: &mut Schemas) -> Value {
    json!({"type": "array", "items": one::<T>(all)})
}

pub(super) fn done_or<T: ToSchema>(all: &mut Schemas) -> Value {
    json!({"anyOf": [one::<Health>(all), one::<T>(all)]})
}

pub(super) fn any(_: &mut Schemas) -> Value {
    json!({"type": "object"})
}

impl Kind {
    fn schema(self) -> Value {
        match self {
            Self::Text => json!({"type": "string"}),
            Self::Server => json!({"type": "string", "pattern": "^.+:[0-9]{1,5}$"}),
            Self::Count => json!({"type": "integer", "minimum": 0}),
            Self::Flag => json!({"type": "boolean"}),
        }
    }
}

impl Route {
    /// Anybody may ask.
    pub(super) fn is_open(&self) -> bool {
        self.needs == Needs::Nothing
    }

    /// With a master and its address as examples, so that what tries the document out gets somewhere.
    fn parameters(&self, example: Option<&Group>) -> Vec<Value> {
        let names = self.path.split('/').filter_map(|part| {
            let name = part.strip_prefix('{')?.strip_suffix('}')?;
            let takes = if name == "server" {
                Kind::Server
            } else {
                Kind::Text
            };
            let mut parameter =
                json!({"name": name, "in": "path", "required": true, "schema": takes.schema()});
            let known = example.and_then(|group| match name {
                "name" | "master" => Some(group.name.to_string()),
                "server" => Some(group.address.to_string()),
                _ => None,
            });
            if let Some(known) = known {
                parameter["example"] = known.into();
            }
            Some(parameter)
        });
        let query = self.query.iter().map(|(name, takes, means)| {
            let required = *name == SERVER.0 && means == &SERVER.2;
            json!({"name": name, "in": "query", "required": required, "description": means, "schema": takes.schema()})
        });
        names.chain(query).collect()
    }

    fn operation(&self, example: Option<&Group>, all: &mut Schemas) -> Value {
        let answer = |what: &str, schema: Value| json!({"description": what, "content": {"application/json": {"schema": schema}}});
        let problem = one::<Problem>(all);
        let mut operation = json!({
            "summary": self.does,
            "parameters": self.parameters(example),
            "responses": {"200": answer("Done, or as asked", (self.answer)(all)), "default": answer("What is wrong, and what to do", problem)},
        });
        // Probes and load balancers hear no in the same words as yes.
        if !self.path.starts_with("/v1/") {
            operation["responses"]["503"] = answer("Not now", one::<Health>(all));
        }
        if self.path == "/v1/apply" {
            operation["requestBody"] = json!({"content": {"text/plain": {"schema": {"type": "string"}}}});
        }
        operation["security"] = match self.needs {
            Needs::Nothing => json!([]),
            Needs::Read => json!([{}, {"token": []}]),
            Needs::Role(role) => {
                operation["description"] = json!(format!("Needs a token with the role {role}."));
                json!([{"token": []}])
            }
        };
        operation
    }
}

fn document(example: Option<&Group>) -> Value {
    let (mut paths, mut all) = (Map::new(), Schemas::new());
    for route in ROUTES {
        let method = if route.is_change { "post" } else { "get" };
        paths.insert(
            route.path.to_owned(),
            json!({method: route.operation(example, &mut all)}),
        );
    }
    let schemas: Map<String, Value> = all
        .into_iter()
        .map(|(name, schema)| (name, json!(schema)))
        .collect();
    json!({
        "openapi": "3.1.0",
        "info": {"title": "Sentinel on Raft", "version": env!("CARGO_PKG_VERSION"), "license": {"name": env!("CARGO_PKG_LICENSE")}},
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"token": {"type": "http", "scheme": "bearer"}},
        },
    })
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
    fn every_reference_leads_somewhere() {
        let document = document(None);
        let schemas = document["components"]["schemas"].as_object().unwrap();
        let text = document.to_string();
        let names = text.split("#/components/schemas/").skip(1);
        for name in names.filter_map(|rest| rest.split('"').next()) {
            assert!(schemas.contains_key(name), "{name}");
        }
        assert!(schemas.len() > 20, "{}", schemas.len());
    }
}
