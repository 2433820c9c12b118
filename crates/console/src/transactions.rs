//! The transactions page: transactional ids, open transactions, and aborting them.

use chronik_access::{Operation as Right, ResourceKind};
use chronik_client::{TransactionDescription, TransactionSummary};
use chronik_http::axum::response::Response;
use chronik_http::{Requester, Routes};
use chronik_rest::client_of;
use maud::{Html, html};

use crate::form::{Form, go_to};
use crate::operations::{page, page_form};
use crate::page::{ConsolePage, MenuSection, PageError, confirm, wrapping};
use crate::state::SharedConsole;
use crate::values::{duration, number};

const PATH: &str = "/console/transactions";

/// The maximum number of open transactions to describe; there are rarely more than a few.
const DESCRIBED_MAX: usize = 100;

pub(crate) fn add(routes: Routes<SharedConsole>) -> Routes<SharedConsole> {
    routes
        .add(page(PATH, "console_transactions").for_authenticated(), list)
        .add(page_form("/console/transactions/abort", "console_abort_transaction"), abort)
}

async fn list(requester: Requester) -> Result<ConsolePage, PageError> {
    let client = client_of(&requester);
    let found = client.transactions(false, None).await?;
    let is_open = |one: &&TransactionSummary| !one.state.starts_with("Complete") && one.state != "Empty";
    let mut open: Vec<TransactionDescription> = Vec::new();
    for one in found.transactions.iter().filter(is_open).take(DESCRIBED_MAX) {
        // The transaction may have ended in the meantime.
        open.extend(client.describe_transaction(&one.transactional_id).await.ok());
    }
    let open_count = found.transactions.iter().filter(is_open).count();
    open.sort_by_key(|one| std::cmp::Reverse(one.open_for_ms));
    let may_abort = |id: &str| {
        requester.may_write && requester.rights.sees(Right::Write, ResourceKind::TransactionalId, id)
    };
    let body = html! {
        h1 { "Transactions" }
        @for refusal in &found.rejections { p.at-risk { (refusal) } }
        div #open data-refresh="5" {
            h2 { "Open" }
            @if open.is_empty() { p { "No transactions are open." } }
            @else {
                p.hint { "Consumers with " code { "read_committed" } " wait for these transactions. A transaction that stays open is aborted after its \
                     timeout." }
                div.scroll {
                    table.sortable {
                        thead { tr { th { "Transactional id" } th { "State" } th.number { "Open for" } th.number { "Timeout" } th { "Partitions" } td {} } }
                        tbody {
                            @for one in &open {
                                tr {
                                    th scope="row" { (wrapping(&one.transactional_id)) }
                                    td { (one.state) }
                                    td.number data-sort=[one.open_for_ms] { (one.open_for_ms.map_or("–".to_owned(), |ms| duration(ms.unsigned_abs()))) }
                                    td.number data-sort=(one.timeout_ms) { (duration(u64::from(one.timeout_ms.unsigned_abs()))) }
                                    td { (wrapping(one.partitions.join(", "))) }
                                    td.row-end { @if may_abort(&one.transactional_id) { (abort_form(&one.transactional_id)) } }
                                }
                            }
                        }
                    }
                }
                @if open_count > DESCRIBED_MAX {
                    p.hint { "This table shows " (DESCRIBED_MAX) " of " (number(open_count as u64)) " open transactions. All are listed below." }
                }
            }
        }
        h2 { "All transactional ids" }
        div.bar {
            label { "Filter " input type="search" data-filter="transactions" placeholder="transactional id"; }
            span.hint { (found.transactions.len()) " ids" }
        }
        div.scroll {
            table.sortable #transactions {
                thead { tr { th { "Transactional id" } th { "State" } th.number { "Producer id" } th.number { "Coordinator" } } }
                tbody {
                    @for one in &found.transactions {
                        tr data-name=(one.transactional_id) {
                            th scope="row" { (wrapping(&one.transactional_id)) }
                            td { (one.state) }
                            td.number { (one.producer_id) }
                            td.number data-sort=(one.coordinator) { "node " (one.coordinator) }
                        }
                    }
                }
            }
        }
    };
    Ok(ConsolePage::new(&requester, MenuSection::Transactions, "Transactions", body))
}

fn abort_form(id: &str) -> Html {
    let form = html! {
        form method="post" action="/console/transactions/abort" {
            input type="hidden" name="id" value=(id);
            button.danger { "Abort " (id) }
        }
    };
    confirm("Abort", "The transaction's records will be discarded, and its producer will be fenced.", form)
}

async fn abort(requester: Requester, form: Form) -> Result<Response, PageError> {
    client_of(&requester).abort_transaction(form.needed("id")?).await?;
    Ok(go_to(PATH))
}
