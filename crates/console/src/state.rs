//! The state that all pages share.

use std::sync::Arc;

use chronik_http::Requester;
use chronik_schema_registry::Registry;
use chronik_search::Search;

use crate::backend::ConsoleBackend;
use crate::group_survey::{GroupSurvey, SurveyCache};
use crate::protobuf_topics::ProtobufTopics;
use crate::samples::MetricsHistory;

/// State shared by all pages.
pub(crate) struct Console {
    pub(crate) node: Arc<dyn ConsoleBackend>,
    pub(crate) history: Arc<MetricsHistory>,
    pub(crate) registry: Arc<Registry>,
    pub(crate) search: Arc<Search>,
    pub(crate) protobuf: Arc<ProtobufTopics>,
    pub(crate) surveys: SurveyCache,
}

impl Console {
    /// Surveys the groups that `requester` may describe, or reuses a recent large survey.
    pub(crate) async fn group_survey(&self, requester: &Requester) -> Arc<GroupSurvey> {
        GroupSurvey::of(&*self.node, &self.surveys, requester).await
    }
}

pub(crate) type SharedConsole = Arc<Console>;
