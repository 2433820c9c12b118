//! A subject's compatibility level, and changes to it.

use chronik_http::axum::extract::State;
use chronik_http::axum::response::Response;
use chronik_http::{AuditDetail, Requester};
use chronik_schema_registry::{Compatibility, SubjectLevel};
use maud::{Html, html};

use super::paths::path_of;
use super::rejection::rejected;
use crate::form::{Form, go_to};
use crate::page::confirm;
use crate::path_name::PathName;
use crate::state::SharedConsole;

const LEVELS: [(Compatibility, &str); 7] = [
    (Compatibility::Backward, "A new version must read data written with the latest one."),
    (Compatibility::BackwardTransitive, "A new version must read data written with any earlier one."),
    (Compatibility::Forward, "The latest version must read data written with a new one."),
    (Compatibility::ForwardTransitive, "All earlier versions must read data written with a new one."),
    (Compatibility::Full, "A new version and the latest one must read each other's data."),
    (Compatibility::FullTransitive, "A new version and all earlier ones must read each other's data."),
    (Compatibility::None, "A new version is not checked, so it may break consumers."),
];

pub(super) fn render(subject: &str, level: SubjectLevel, may_alter: bool) -> Html {
    let effective = level.own.unwrap_or(level.fallback);
    let fallback_source = match level.inherits {
        true => "inherited",
        false => "the default, because a subject with other settings of its own inherits no level",
    };
    let action = format!("{}/compatibility", path_of(subject));
    html! {
        p #compatibility {
            "Compatibility: " strong { (effective.name()) }
            " (" (if level.own.is_some() { "set for this subject" } else { fallback_source }) "). "
            @for (_, rule) in LEVELS.iter().filter(|(one, _)| *one == effective) { (rule) }
        }
        @if may_alter {
            details {
                summary { "Change the compatibility level" }
                form.fields method="post" action=(action) data-command="chronik schema compatibility {subject} --set {level}" {
                    input type="hidden" name="subject" value=(subject);
                    fieldset {
                        legend { "The level applies to new versions. Existing ones are not checked again." }
                        @for (one, rule) in LEVELS {
                            label.choice {
                                input type="radio" name="level" value=(one.name()) checked[one == effective];
                                span { strong { (one.name()) } " " (rule) }
                            }
                        }
                    }
                    button { "Set the level" }
                }
            }
            @if level.own.is_some() {
                @let consequence = format!("The level will be {} ({fallback_source}).", level.fallback.name());
                @let form = html! { form method="post" action=(action) { button.danger { "Reset the level" } } };
                (confirm("Reset the compatibility level", &consequence, form))
            }
        }
    }
}

/// Sets the level, or resets it if the form has none.
pub(super) async fn alter(
    State(console): State<SharedConsole>,
    requester: Requester,
    PathName(subject): PathName,
    form: Form,
) -> Response {
    let level = form.text("level");
    if let Err(rejection) = console.registry.set_level_for(&requester, &subject, level).await {
        return rejected("not_changed", &rejection);
    }
    let mut response = go_to(&path_of(&subject));
    response.extensions_mut().insert(AuditDetail::This(match level {
        Some(level) => format!("set the compatibility level of {subject} to {level}"),
        None => format!("reset the compatibility level of {subject}"),
    }));
    response
}
