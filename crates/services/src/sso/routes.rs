//! The HTTP routes that `chronik login` uses.

use std::sync::Arc;

use chronik_access::GroupNames;
use chronik_broker::Broker;
use chronik_http::axum::extract::State;
use chronik_http::axum::http::StatusCode;
use chronik_http::{ApiError, Json, Operation, Requester, Routes};
use chronik_sso::{IDENTITY_PATH, Identity, LOGIN_SETTINGS_PATH, LoginSettings};

use super::SsoService;

type LoginState = State<(Arc<Broker>, Option<LoginSettings>)>;

pub(crate) fn routes(broker: &Arc<Broker>, sso: Option<&SsoService>) -> Routes {
    Routes::new("login", "Single sign-on")
        .add(
            Operation::get(LOGIN_SETTINGS_PATH, "login_settings", "Returns the provider for `chronik login`")
                .public()
                .responds::<LoginSettings>("The settings of the device flow")
                .refuses(404, "`sso.cli.client.id` is not set"),
            login_settings,
        )
        .add(
            Operation::get(IDENTITY_PATH, "identity", "Returns the client's principal and groups")
                .for_authenticated()
                .responds::<Identity>("The identity that ACLs are matched against"),
            identity,
        )
        .with_state((broker.clone(), sso.and_then(|sso| sso.login.clone())))
}

async fn login_settings(State((_, login)): LoginState) -> Result<Json<LoginSettings>, ApiError> {
    login.map(Json).ok_or_else(|| {
        ApiError::new(
            StatusCode::NOT_FOUND,
            "sso_not_configured",
            "this node offers no single sign-on for the CLI",
        )
        .hint("an administrator can set sso.issuer.url and sso.cli.client.id")
    })
}

async fn identity(State((broker, _)): LoginState, requester: Requester) -> Json<Identity> {
    let names = |groups: &GroupNames| groups.iter().map(str::to_owned).collect();
    Json(Identity {
        principal: requester.principal.to_string(),
        token_groups: names(&requester.rights.claimed_groups()),
        local_groups: names(broker.quorum().image().security().user_groups().of(&requester.principal)),
    })
}
