//! `GET /v1/openapi.json`: this API for programs, as OpenAPI 3.1. One table, beside the types of the answers.

use axum::extract::State;
use axum::response::{IntoResponse, Json, Response};
use sentinel_core::replicated::Group;
use serde_json::{Map, Value, json};
use utoipa::ToSchema;

use super::audit::Audited;
use super::check::Finding;
use super::model::{
    Applied, Event, Health, Master, MasterSummary, Members, Prediction, Problem, Removal, Status,
};
use super::routes::Admin;
use super::servers::{Boot, Drain};
use super::sight::Observer;
use super::why::Why;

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
enum Takes {
    Text,
    /// host:port.
    Server,
    Count,
    Flag,
}

/// A parameter of the query: name, what it takes, what it means.
type Parameter = (&'static str, Takes, &'static str);

/// The type of an answer, and what else it refers to.
type Answer = fn(&mut Schemas) -> Value;
type Schemas = Vec<(String, utoipa::openapi::RefOr<utoipa::openapi::Schema>)>;

struct Route {
    is_change: bool,
    path: &'static str,
    does: &'static str,
    query: &'static [Parameter],
    answer: Answer,
    needs: Needs,
}

const fn read(path: &'static str, does: &'static str, query: &'static [Parameter], answer: Answer) -> Route {
    Route {
        is_change: false,
        path,
        does,
        query,
        answer,
        needs: Needs::Read,
    }
}

const fn change(
    role: &'static str,
    path: &'static str,
    does: &'static str,
    query: &'static [Parameter],
    answer: Answer,
) -> Route {
    Route {
        is_change: true,
        path,
        does,
        query,
        answer,
        needs: Needs::Role(role),
    }
}

const fn probe(path: &'static str, does: &'static str) -> Route {
    Route {
        needs: Needs::Nothing,
        ..read(path, does, &[], one::<Health>)
    }
}

const OPERATOR: &str = "operator";
const ADMIN: &str = "admin";
const DRY_RUN: Parameter = ("dry_run", Takes::Flag, "only say what would happen");
const SERVER: Parameter = ("server", Takes::Server, "the data server");
const LAG: Parameter = ("lag", Takes::Count, "at most so many bytes behind the master");
const LIMITS: &[Parameter] = &[
    ("limit", Takes::Count, "at most so many"),
    ("after", Takes::Count, "only those with a higher index"),
];

/// Everything but the page of the console and its files.
const ROUTES: &[Route] = &[
    read(
        "/v1/status",
        "This sentinel, its group, and a line for each master",
        &[],
        one::<Status>,
    ),
    read(
        "/v1/masters",
        "A line for each master",
        &[],
        list::<MasterSummary>,
    ),
    read(
        "/v1/masters/{name}",
        "A master with its servers, its failovers, and who sees what",
        &[],
        one::<Master>,
    ),
    read(
        "/v1/why",
        "Why masters are not failed over, and what would happen if they died now",
        &[],
        list::<Why>,
    ),
    read(
        "/v1/masters/{name}/why",
        "The same of one master",
        &[],
        one::<Why>,
    ),
    read(
        "/v1/masters/{name}/sight",
        "Each of its servers as each sentinel sees it",
        &[],
        list::<Observer>,
    ),
    read("/v1/check", "What would spoil a failover", &[], list::<Finding>),
    read(
        "/v1/masters/{name}/check",
        "The same of one master",
        &[],
        list::<Finding>,
    ),
    read("/v1/members", "The group of sentinels", &[], one::<Members>),
    read(
        "/v1/audit",
        "Who changed what, oldest first",
        LIMITS,
        list::<Audited>,
    ),
    read(
        "/v1/masters/{name}/history",
        "The same, only changes of a master's options",
        LIMITS,
        list::<Audited>,
    ),
    read("/v1/raft", "The Raft status of this sentinel", &[], any),
    read("/v1/events", "Events, oldest first", LIMITS, list::<Event>),
    read(
        "/v1/boot-role",
        "What a data server that starts is to be",
        &[
            SERVER,
            ("data", Takes::Flag, "there is data on its disk"),
            (
                "waited",
                Takes::Count,
                "for how many milliseconds it has been asking",
            ),
            ("master", Takes::Text, "whom a new server is to copy"),
        ],
        one::<Boot>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/failover",
        "Replaces a master. With dry_run the answer is a prediction",
        &[
            DRY_RUN,
            ("to", Takes::Server, "by this replica"),
            (
                "accept_loss",
                Takes::Flag,
                "even if that lacks data that others hold",
            ),
            ("coordinated", Takes::Flag, "the master hands over by itself"),
        ],
        done_or::<Prediction>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/accept-loss",
        "What a server holds is the truth",
        &[("server", Takes::Server, "that server; without it, the master")],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/reset",
        "Forgets replicas that are gone",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/options",
        "Sets the options named as parameters, as SENTINEL SET: all of them, or none",
        &[(
            "quorum",
            Takes::Count,
            "one of many: GET /v1/masters/{name} shows all in options.all",
        )],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/rollback",
        "Its options as they were before an entry of the audit",
        &[("before", Takes::Count, "the index of that entry"), DRY_RUN],
        one::<Applied>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/pause",
        "No sentinel does anything about it",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/masters/{name}/resume",
        "Ends a pause, or a suspension",
        &[],
        one::<Health>,
    ),
    change(
        OPERATOR,
        "/v1/drain",
        "A data server is to be stopped: hands its role over, and says when it is safe",
        &[SERVER, DRY_RUN],
        one::<Drain>,
    ),
    change(
        OPERATOR,
        "/v1/downtime",
        "Somebody works on a data server: it is not promoted, or as the master not replaced by itself",
        &[
            SERVER,
            ("seconds", Takes::Count, "for so long; 0 = that is over"),
            ("reason", Takes::Text, "what is done"),
        ],
        one::<Health>,
    ),
    change(
        ADMIN,
        "/v1/apply",
        "Masters and options are to be as the text in the body says: lines of sentinel.conf",
        &[DRY_RUN],
        one::<Applied>,
    ),
    change(
        ADMIN,
        "/v1/members/found",
        "Founds a group with this sentinel alone",
        &[],
        one::<Health>,
    ),
    change(
        ADMIN,
        "/v1/members/{myid}/remove",
        "Removes a sentinel from the group",
        &[DRY_RUN],
        one::<Removal>,
    ),
    read(
        "/primary/{master}/{server}",
        "200 = it is the master, 503 = it is not",
        &[],
        one::<Health>,
    ),
    read(
        "/replica/{master}/{server}",
        "200 = it is a replica in reach",
        &[LAG],
        one::<Health>,
    ),
    read(
        "/read-only/{master}/{server}",
        "200 = it is one of both",
        &[LAG],
        one::<Health>,
    ),
    read(
        "/health/{master}/{server}",
        "200 = it answers",
        &[],
        one::<Health>,
    ),
    probe("/healthz", "The process answers"),
    probe("/liveness", "The same"),
    probe(
        "/readyz",
        "200 = this sentinel can do its work, 503 = it cannot, and why",
    ),
    probe("/readiness", "The same"),
];

fn one<T: ToSchema>(all: &mut Schemas) -> Value {
    T::schemas(all);
    all.push((T::name().into_owned(), T::schema()));
    json!({"$ref": format!("#/components/schemas/{}", T::name())})
}

fn list<T: ToSchema>(all: &mut Schemas) -> Value {
    json!({"type": "array", "items": one::<T>(all)})
}

fn done_or<T: ToSchema>(all: &mut Schemas) -> Value {
    json!({"anyOf": [one::<Health>(all), one::<T>(all)]})
}

fn any(_: &mut Schemas) -> Value {
    json!({"type": "object"})
}

impl Takes {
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
    /// With a master and its address as examples, so that what tries the document out gets somewhere.
    fn parameters(&self, example: Option<&Group>) -> Vec<Value> {
        let names = self.path.split('/').filter_map(|part| {
            let name = part.strip_prefix('{')?.strip_suffix('}')?;
            let takes = if name == "server" {
                Takes::Server
            } else {
                Takes::Text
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
    use std::collections::BTreeSet;

    use super::*;

    /// Each route that the router has is in the table, and the other way round.
    #[test]
    fn all_routes_are_documented() {
        let source = include_str!("routes.rs");
        let routed = source.split(".route(\"").skip(1);
        let routed = routed
            .filter_map(|rest| rest.split_once('"'))
            .map(|(path, _)| path);
        let others = [
            "/",
            "/console",
            "/console/{file}",
            "/metrics",
            "/v1/openapi.json",
            "/v1/events/stream",
        ];
        let routed: BTreeSet<&str> = routed.filter(|path| !others.contains(path)).collect();
        let known: BTreeSet<&str> = ROUTES.iter().map(|route| route.path).collect();
        assert_eq!(routed, known);
    }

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
