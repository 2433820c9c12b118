//! `/v1/groups/{group}/dead-letters` and `redrive`: the dead letters of a share group.

use chronik_client::{LetterAction, LetterRange, RedriveStep};
use chronik_http::axum::http::StatusCode;
use chronik_http::schemars::JsonSchema;
use chronik_http::{ApiError, Json, Operation, Path, Query, Requester, Routes};
use serde::Deserialize;

use crate::client::{client_of, refusal};
use crate::state::SharedRestState;

/// The most letters that one request lists or redrives.
const LETTERS_MAX: usize = 1_000;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct DeadLetterQuery {
    #[serde(default)]
    letters: String,
}

/// The letters to redrive. Exactly one of `letters` and `all` must be set.
#[derive(Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct RedriveSelection {
    /// Ids such as `0:17`, or ranges such as `0:17-40`.
    #[serde(default)]
    letters: Vec<String>,
    /// All letters that are not redriven yet.
    #[serde(default)]
    all: bool,
    /// Removes the letters from the list instead, without producing their records.
    #[serde(default)]
    discard: bool,
}

pub(crate) fn add(routes: Routes<SharedRestState>) -> Routes<SharedRestState> {
    let of_group = |operation: Operation| {
        operation
            .path::<String>("group", "The share group")
            .responds::<RedriveStep>("Up to 1,000 letters, and where to continue")
            .refuses(404, "The dead-letter topic does not exist")
    };
    let listing = Operation::get(
        "/v1/groups/{group}/dead-letters",
        "list_dead_letters",
        "Lists the dead letters that are not redriven",
    );
    let redriving = Operation::post(
        "/v1/groups/{group}/redrive",
        "redrive",
        "Produces the records of dead letters again",
    );
    routes
        .add(
            of_group(listing.for_authenticated())
                .query::<String>("letters", "Only these ids and ranges, comma-separated"),
            list,
        )
        .add(
            of_group(redriving.writes_data().recorded_by_cluster()).body::<RedriveSelection>("The letters"),
            redrive,
        )
}

async fn list(
    requester: Requester,
    Path(group): Path<String>,
    Query(query): Query<DeadLetterQuery>,
) -> Result<Json<RedriveStep>, ApiError> {
    let selected = parse(query.letters.split_terminator(','))?;
    client_of(&requester)
        .redrive(&group, &selected, LETTERS_MAX, LetterAction::List)
        .await
        .map(Json)
        .map_err(refusal)
}

async fn redrive(
    requester: Requester,
    Path(group): Path<String>,
    Json(selection): Json<RedriveSelection>,
) -> Result<Json<RedriveStep>, ApiError> {
    if selection.all != selection.letters.is_empty() {
        return Err(ApiError::new(
            StatusCode::BAD_REQUEST,
            "bad_body",
            r#"expected either {"all": true} or {"letters": ["0:17"]}"#,
        ));
    }
    let selected = parse(selection.letters.iter().map(String::as_str))?;
    let action = if selection.discard { LetterAction::Discard } else { LetterAction::Redrive };
    client_of(&requester).redrive(&group, &selected, LETTERS_MAX, action).await.map(Json).map_err(refusal)
}

fn parse<'a>(letters: impl Iterator<Item = &'a str>) -> Result<Vec<LetterRange>, ApiError> {
    letters
        .map(|text| {
            text.parse()
                .map_err(|message: String| ApiError::new(StatusCode::BAD_REQUEST, "bad_letter", message))
        })
        .collect()
}
