//! The departures of consumer, share and Streams groups and of client metrics. Each is a row of docs/reference/compatibility.md.

use std::collections::BTreeSet;

use chronik_protocol::ApiKey;

use super::{ANY_ERROR, ANYTHING, Context, Departure, NOTHING, Rule};
use crate::lines::Line;
use crate::requests::MISSING_INTERNAL_TOPICS;
use crate::template::Exchange;

/// Has no rules: [`crate::assignments`] detects it, and the history ends.
pub static ASSIGNOR_CHOICE: Departure = Departure {
    what: "Which member gets a partition or task",
    why: "The protocol leaves it to the assignor",
    rules: &[],
};

const HEARTBEATS: &[ApiKey] =
    &[ApiKey::ConsumerGroupHeartbeat, ApiKey::ShareGroupHeartbeat, ApiKey::StreamsGroupHeartbeat];

impl Context<'_> {
    /// Returns the earlier exchanges of the member that sent this request.
    fn earlier_of_member(&self) -> impl Iterator<Item = &Exchange> {
        let is_member = |line: &Line| line.field == "member_id" && self.requests(&line.field, &line.value);
        self.earlier.iter().filter(move |exchange| exchange.request.iter().any(is_member))
    }

    /// Returns the last accepted join of the member that sent this request.
    fn last_join(&self) -> Option<&Exchange> {
        let is_join = |exchange: &&Exchange| {
            exchange.requests("member_epoch", "0") && exchange.returns("error_code", "NONE")
        };
        self.earlier_of_member().filter(is_join).last()
    }

    /// Returns whether this heartbeat confirms a revocation, and Chronik assigns more tasks than Kafka does, by at
    /// most the number that was revoked.
    fn regains_revoked_tasks(&self) -> bool {
        let assignments = self.earlier_of_member().filter_map(|exchange| active_tasks(&exchange.response));
        let [.., before, kept] = assignments.collect::<Vec<_>>()[..] else { return false };
        let kafka = active_tasks(&self.kafka.response).unwrap_or(kept);
        active_tasks(&self.kafka.request) == Some(kept)
            && active_tasks(&self.chronik.response)
                .is_some_and(|chronik| kafka < chronik && chronik - kafka + kept <= before)
    }

    fn follows_offset_reset(&self) -> bool {
        self.earlier.iter().any(is_offset_reset)
    }

    /// Returns whether Chronik's response has the higher number in this field.
    fn has_higher(&self, field: &str) -> bool {
        number(&self.chronik.response, field) > number(&self.kafka.response, field)
    }

    /// Returns whether an earlier request has created, expanded or deleted a topic of a group that existed.
    fn topics_have_changed(&self) -> bool {
        let mut since_join = self.earlier.iter().skip_while(|exchange| exchange.count("member_epoch") == 0);
        since_join.any(|exchange| {
            let changes_topics = exchange.request.iter().any(|line| line.field == "timeout_ms");
            exchange.returns("status_code", MISSING_INTERNAL_TOPICS)
                || changes_topics && exchange.returns("error_code", "NONE")
        })
    }
}

/// Returns whether this is an AlterShareGroupOffsets request without errors.
fn is_offset_reset(exchange: &Exchange) -> bool {
    exchange.request.iter().any(|line| line.field == "start_offset")
        && exchange.response.iter().all(|line| line.field != "error_code" || line.value == "NONE")
}

/// Returns whether this request has deleted a group, or a share group's offsets.
fn is_deletion(exchange: &Exchange) -> bool {
    let deletes =
        |line: &Line| line.field == "groups_names" || line.list == "topics" && line.field == "topic_name";
    exchange.request.iter().any(deletes) && exchange.returns("error_code", "NONE")
}

/// Returns the number in the first line with this field.
fn number(lines: &[Line], field: &str) -> Option<i64> {
    lines.iter().find(|line| line.field == field)?.value.parse().ok()
}

/// Returns the number of active tasks in a Streams heartbeat or its response, if it lists any.
fn active_tasks(lines: &[Line]) -> Option<usize> {
    let lists = lines.iter().filter(|line| line.list == "active_tasks" && line.field == "partitions");
    lists.map(|line| line.value.split(',').count()).reduce(|sum, count| sum + count)
}

/// Returns the number of records that a ShareFetch response has acquired.
fn acquired(exchange: &Exchange) -> i64 {
    let term = |line: &Line| match (line.field.as_str(), line.value.parse::<i64>()) {
        ("first_offset", Ok(first)) => -first,
        ("last_offset", Ok(last)) => last + 1,
        _ => 0,
    };
    exchange.response.iter().map(term).sum()
}

/// Returns the descriptions of the batches in a ShareFetch response that contain acquired records.
fn acquired_batches(exchange: &Exchange) -> Vec<&str> {
    let mut batches = Vec::new();
    for records in exchange.response.iter().filter(|line| line.field == "records") {
        let offsets = |field: &str| {
            let lines = exchange.response.iter().filter(|line| line.element.starts_with(&records.element));
            let values = lines.filter(|line| line.field == field).filter_map(|line| line.value.parse().ok());
            values.collect::<BTreeSet<i64>>()
        };
        let (firsts, lasts) = (offsets("first_offset"), offsets("last_offset"));
        let is_acquired = |batch: &&str| {
            let range = batch.split_once(',').and_then(|(range, _)| range.split_once(" to "));
            let range = range.and_then(|(from, to)| from.parse::<i64>().ok().zip(to.parse::<i64>().ok()));
            range.is_some_and(|(from, to)| {
                firsts.iter().zip(&lasts).any(|(first, last)| from <= *last && *first <= to)
            })
        };
        let described =
            records.value.split("b\"offsets ").map(|batch| batch.trim_end_matches([',', ' ', ']']));
        batches.extend(described.filter(is_acquired));
    }
    batches
}

/// The departures after which the servers' groups differ, so that the history ends.
pub(super) static DIVERGING: &[Departure] = &[
    Departure {
        what: "AlterShareGroupOffsets for some partitions of a new topic",
        why: "Kafka omits the others, also from assignments, until it has initialized them",
        rules: &[
            Rule {
                apis: &[ApiKey::DescribeShareGroupOffsets],
                paths: &["groups.topics.partitions"],
                kafka: &["no entry"],
                chronik: &["NONE"],
                when: |context| context.follows_offset_reset(),
            },
            Rule {
                apis: &[ApiKey::ShareGroupHeartbeat],
                paths: &["assignment.topic_partitions"],
                kafka: &["partitions: [0]"],
                chronik: &[ANYTHING],
                when: |context| context.follows_offset_reset(),
            },
        ],
    },
    Departure {
        what: "ShareFetch after the group's offsets are reset or deleted",
        why: "Kafka's leader keeps the earlier state until it fails to store it",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch],
            paths: &["responses.partitions*"],
            kafka: &[NOTHING, "no entry"],
            chronik: &[ANYTHING],
            when: |context| {
                let fetched = context
                    .earlier
                    .iter()
                    .position(|exchange| exchange.request.iter().any(|line| line.field == "max_records"));
                let drops_state = |exchange| is_offset_reset(exchange) || is_deletion(exchange);
                fetched.is_some_and(|at| context.earlier.iter().skip(at).any(drops_state))
            },
        }],
    },
    Departure {
        what: "AlterShareGroupOffsets for a new group, without a known partition",
        why: "Kafka creates an empty group",
        rules: &[Rule {
            apis: &[ApiKey::ShareGroupDescribe],
            paths: &["groups"],
            kafka: &["NONE"],
            chronik: &["GROUP_ID_NOT_FOUND"],
            when: |context| {
                let is_in_vain = |exchange: &Exchange| {
                    let mut errors =
                        exchange.response.iter().filter(|line| line.list == "responses.partitions");
                    exchange.request.iter().any(|line| line.field == "start_offset")
                        && !errors.any(|line| line.field == "error_code" && line.value == "NONE")
                };
                context.earlier.iter().any(is_in_vain)
            },
        }],
    },
    Departure {
        what: "ShareFetch that acknowledges from below the start offset to beyond the acquired records",
        why: "Kafka may throw, and return `UNKNOWN_SERVER_ERROR`",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch],
            paths: &[""],
            kafka: &["UNKNOWN_SERVER_ERROR"],
            chronik: &["NONE"],
            when: |context| context.chronik.returns("acknowledge_error_code", "INVALID_REQUEST"),
        }],
    },
    Departure {
        what: "Acknowledgement batches that share one offset",
        why: "Kafka rejects only larger overlaps",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["NONE"],
            chronik: &["INVALID_REQUEST"],
            when: |context| {
                let later_firsts = context.requested("first_offset").skip(1);
                later_firsts.zip(context.requested("last_offset")).any(|(first, last)| first == last)
            },
        }],
    },
    Departure {
        what: "Redeliveries",
        why: "Kafka throttles only the later ones, within one node",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch],
            paths: &["responses.partitions*"],
            kafka: &[ANYTHING],
            chronik: &[ANYTHING],
            when: |context| {
                let is_again = |line: &Line| line.field == "delivery_count" && line.value != "1";
                context.kafka.response.iter().any(is_again)
                    && acquired(context.chronik) < acquired(context.kafka)
            },
        }],
    },
    Departure {
        what: "Streams member that must give up further tasks after a revocation",
        why: "Kafka raises its epoch by one",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            chronik: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            when: |context| {
                let sent = number(&context.kafka.request, "member_epoch");
                let is_revoking = context.kafka.response.iter().any(|line| line.list == "active_tasks");
                is_revoking
                    && number(&context.chronik.response, "member_epoch") == sent
                    && number(&context.kafka.response, "member_epoch") == sent.map(|epoch| epoch + 1)
            },
        }],
    },
    Departure {
        what: "Streams member whose revoked tasks return to it",
        why: "Kafka assigns them one heartbeat later",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &["active_tasks", "partitions_by_user_endpoint*"],
            kafka: &[ANYTHING],
            chronik: &[ANYTHING],
            when: |context| context.regains_revoked_tasks(),
        }],
    },
    Departure {
        what: "Share session that outlives its group or offsets",
        why: "Kafka goes on delivering from memory",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["NONE", ANY_ERROR],
            chronik: &["NOT_LEADER_OR_FOLLOWER"],
            when: |context| context.earlier.iter().any(is_deletion),
        }],
    },
    Departure {
        what: "Member changes its rack or assignor",
        why: "Assignors use racks. Kafka rebalances only if the assignor of the majority changes",
        rules: &[Rule {
            apis: &[ApiKey::ConsumerGroupHeartbeat],
            paths: &[""],
            kafka: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            chronik: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            when: |context| {
                let mut requests =
                    context.earlier.iter().chain([context.kafka]).flat_map(|exchange| &exchange.request);
                requests.any(|line| line.field == "server_assignor" && line.value != "None")
                    && context.has_higher("member_epoch")
            },
        }],
    },
    Departure {
        what: "Members that name different assignors",
        why: "After a tie, Kafka may raise the epoch once more",
        rules: &[Rule {
            apis: &[ApiKey::ConsumerGroupHeartbeat],
            paths: &[""],
            kafka: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            chronik: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            when: |context| {
                let is_named = |assignor| {
                    let mut accepted = context.earlier.iter().filter(|one| one.returns("error_code", "NONE"));
                    accepted.any(|exchange| exchange.requests("server_assignor", assignor))
                };
                let epoch = |exchange: &Exchange| number(&exchange.response, "member_epoch");
                ["\"range\"", "\"uniform\""].into_iter().all(is_named)
                    && epoch(context.kafka) == epoch(context.chronik).map(|epoch| epoch + 1)
            },
        }],
    },
    Departure {
        what: "Dynamic member joins again with an instance id",
        why: "Kafka replaces the member, and withholds the partitions that it had",
        rules: &[Rule {
            apis: &[ApiKey::ConsumerGroupHeartbeat],
            paths: &["assignment.topic_partitions"],
            kafka: &["no entry"],
            chronik: &["an entry"],
            when: |context| {
                let was_dynamic =
                    context.last_join().is_some_and(|join| join.requests("instance_id", "None"));
                was_dynamic
                    && context.requests("member_epoch", "0")
                    && !context.requests("instance_id", "None")
            },
        }],
    },
    Departure {
        what: "Member that joins without topics",
        why: "Kafka keeps the epoch",
        rules: &[Rule {
            apis: &[ApiKey::ConsumerGroupHeartbeat],
            paths: &[""],
            kafka: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            chronik: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
            when: |context| {
                context.requests("member_epoch", "0")
                    && context.requested("subscribed_topic_names").next().is_none()
            },
        }],
    },
    Departure {
        what: "A group's topic is created, expanded or deleted",
        why: "Kafka raises it with the next heartbeat",
        rules: &[
            Rule {
                apis: &[ApiKey::StreamsGroupDescribe],
                paths: &["groups.topology.subtopologies.*"],
                kafka: &["partitions: a number"],
                chronik: &["partitions: a number"],
                when: |context| context.topics_have_changed(),
            },
            Rule {
                apis: HEARTBEATS,
                paths: &[""],
                kafka: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
                chronik: &["member_epoch: a number", "heartbeat_interval_ms: a number"],
                when: |context| context.topics_have_changed(),
            },
            Rule {
                apis: &[ApiKey::ConsumerGroupDescribe, ApiKey::StreamsGroupDescribe],
                paths: &["groups*"],
                kafka: &[ANYTHING],
                chronik: &[ANYTHING],
                when: |context| {
                    context.topics_have_changed()
                        && number(&context.chronik.response, "group_epoch")
                            != number(&context.kafka.response, "group_epoch")
                },
            },
        ],
    },
    Departure {
        what: "Rejected heartbeat with the instance id of another Streams member",
        why: "Kafka takes that member's tasks away",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &["*"],
            kafka: &[ANYTHING],
            chronik: &[ANYTHING],
            when: |context| {
                context.earlier.iter().any(|exchange| {
                    exchange.returns("error_code", "UNRELEASED_INSTANCE_ID")
                        || exchange.returns("error_code", "FENCED_INSTANCE_ID")
                })
            },
        }],
    },
];

pub(super) static DEPARTURES: &[Departure] = &[
    Departure {
        what: "Backoff and due times",
        why: "Kafka has none",
        rules: &[Rule {
            apis: &[ApiKey::DescribeConfigs],
            paths: &["results.configs[\"share.retry.*", "results.configs[\"share.delay.*"],
            kafka: &["no entry"],
            chronik: &["an entry"],
            when: |_| true,
        }],
    },
    Departure {
        what: "Member that waits for partitions or tasks",
        why: "Kafka returns the full interval, so each step of a rebalance takes that long",
        rules: &[Rule {
            apis: HEARTBEATS,
            paths: &[""],
            kafka: &["heartbeat_interval_ms: a number"],
            chronik: &["heartbeat_interval_ms: a number"],
            when: |context| {
                let intervals =
                    context.chronik.response.iter().filter(|line| line.field == "heartbeat_interval_ms");
                let mut tenfold = intervals.map(|line| format!("{}0", line.value));
                tenfold.any(|interval| context.kafka.returns("heartbeat_interval_ms", &interval))
            },
        }],
    },
    Departure {
        what: "[Client metrics](../guides/client-metrics.md)",
        why: "Kafka needs a plugin, and requests deltas",
        rules: &[
            Rule {
                apis: &[ApiKey::GetTelemetrySubscriptions],
                paths: &[""],
                kafka: &["delta_temporality: true"],
                chronik: &["delta_temporality: false"],
                when: |_| true,
            },
            Rule {
                apis: &[ApiKey::GetTelemetrySubscriptions],
                paths: &[""],
                kafka: &["THROTTLING_QUOTA_EXCEEDED"],
                chronik: &["NONE"],
                when: |_| true,
            },
        ],
    },
    Departure {
        what: "PushTelemetry after a rejected push",
        why: "Kafka counts it as the interval's push, or as the terminating one",
        rules: &[Rule {
            apis: &[ApiKey::PushTelemetry],
            paths: &[""],
            kafka: &["THROTTLING_QUOTA_EXCEEDED", "INVALID_REQUEST"],
            chronik: &[ANY_ERROR, "NONE"],
            when: |context| {
                context.earlier.iter().any(|exchange| {
                    let is_same_client = |line: &Line| {
                        line.field == "client_instance_id" && context.requests(&line.field, &line.value)
                    };
                    let is_push = exchange.request.iter().any(|line| line.field == "terminating");
                    is_push
                        && exchange.request.iter().any(is_same_client)
                        && !exchange.returns("error_code", "NONE")
                })
            },
        }],
    },
    Departure {
        what: "Start offset in DescribeShareGroupOffsets",
        why: "Kafka returns the last persisted one, which may be lower or -1",
        rules: &[Rule {
            apis: &[ApiKey::DescribeShareGroupOffsets],
            paths: &["groups.topics.partitions"],
            kafka: &["start_offset: a number", "start_offset: -1", "lag: -1"],
            chronik: &["start_offset: a number", "lag: a number"],
            when: |context| {
                let offsets = |exchange: &Exchange| -> Vec<Option<i64>> {
                    let lines = exchange.response.iter().filter(|line| line.field == "start_offset");
                    lines.map(|line| line.value.parse().ok()).collect()
                };
                offsets(context.kafka)
                    .into_iter()
                    .zip(offsets(context.chronik))
                    .all(|(kafka, chronik)| kafka <= chronik)
            },
        }],
    },
    Departure {
        what: "Streams member with an endpoint while topics are missing",
        why: "Kafka throws, and returns `UNKNOWN_SERVER_ERROR`",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["UNKNOWN_SERVER_ERROR"],
            chronik: &["NONE"],
            when: |context| context.chronik.count("status_code") > 0,
        }],
    },
    Departure {
        what: "Static member joins again with its own member id",
        why: "Kafka returns `UNRELEASED_INSTANCE_ID`",
        rules: &[Rule {
            apis: HEARTBEATS,
            paths: &[""],
            kafka: &["UNRELEASED_INSTANCE_ID"],
            // Chronik goes on to check the topology.
            chronik: &["NONE", "INVALID_REQUEST"],
            when: |context| {
                context.earlier_of_member().any(|exchange| {
                    let is_instance = |line: &Line| {
                        line.field == "instance_id" && context.requests(&line.field, &line.value)
                    };
                    exchange.request.iter().any(is_instance) && exchange.returns("error_code", "NONE")
                })
            },
        }],
    },
    Departure {
        what: "Heartbeat with the previous epoch, after one with the current epoch",
        why: "Kafka may have forgotten the previous epoch, and fences the member",
        rules: &[Rule {
            apis: HEARTBEATS,
            paths: &[""],
            kafka: &["FENCED_MEMBER_EPOCH"],
            chronik: &["NONE"],
            when: |context| {
                let sent = number(&context.kafka.request, "member_epoch");
                let epochs = context.earlier_of_member().map(|exchange| {
                    (number(&exchange.request, "member_epoch"), number(&exchange.response, "member_epoch"))
                });
                let later: Vec<_> = epochs.filter(|(_, returned)| *returned > sent).collect();
                // The member has had only one later epoch, and has used it.
                later.last().is_some_and(|(_, current)| {
                    later.iter().all(|(_, returned)| returned == current)
                        && later.contains(&(*current, *current))
                })
            },
        }],
    },
    Departure {
        what: "Member sends an epoch from before it joined again",
        why: "Kafka accepts it as the previous epoch",
        rules: &[Rule {
            apis: &[ApiKey::ConsumerGroupHeartbeat, ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["NONE"],
            chronik: &["FENCED_MEMBER_EPOCH"],
            when: |context| {
                let sent = number(&context.kafka.request, "member_epoch");
                context.last_join().is_some_and(|join| sent < number(&join.response, "member_epoch"))
            },
        }],
    },
    Departure {
        what: "ShareFetch that names a partition of its session, and acquires nothing",
        why: "Kafka may omit the partition",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch],
            paths: &["responses.partitions"],
            kafka: &["no entry"],
            chronik: &["NONE"],
            when: |context| {
                number(&context.kafka.request, "share_session_epoch") > Some(0)
                    && acquired(context.chronik) == acquired(context.kafka)
            },
        }],
    },
    Departure {
        what: "Invalid Streams topology in an otherwise invalid heartbeat",
        why: "Kafka reports the other error first",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["UNRELEASED_INSTANCE_ID", "INVALID_REQUEST"],
            chronik: &["STREAMS_INVALID_TOPOLOGY"],
            when: |_| true,
        }],
    },
    Departure {
        what: "Renewal of a completed record",
        why: "Kafka ignores it, although the member has no lock",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["NONE"],
            chronik: &["INVALID_RECORD_STATE"],
            when: |context| context.requested("acknowledge_types").any(|types| types.contains('4')),
        }],
    },
    Departure {
        what: "Batches between the acquired records of a ShareFetch",
        why: "Kafka sends them, and the client skips them",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch],
            paths: &["responses.partitions"],
            kafka: &["records: something else"],
            chronik: &["records: something else"],
            when: |context| {
                let batches = acquired_batches(context.kafka);
                !batches.is_empty() && batches == acquired_batches(context.chronik)
            },
        }],
    },
    Departure {
        what: "Acknowledgement of offsets that were never acquired",
        why: "Kafka may return the other, no error, or `UNKNOWN_TOPIC_OR_PARTITION` before the first fetch",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["INVALID_REQUEST", "INVALID_RECORD_STATE", "UNKNOWN_TOPIC_OR_PARTITION"],
            chronik: &["INVALID_REQUEST", "INVALID_RECORD_STATE"],
            when: |_| true,
        }],
    },
    Departure {
        what: "State filter `NotReady` in ListGroups",
        why: "Kafka matches only `not_ready`",
        rules: &[Rule {
            apis: &[ApiKey::ListGroups],
            paths: &["groups"],
            kafka: &["no entry"],
            chronik: &["an entry"],
            when: |context| {
                context.chronik.returns("group_state", "\"NotReady\"")
                    && context.requested("states_filter").any(|states| states.contains("NotReady"))
            },
        }],
    },
    Departure {
        what: "Empty group id in DescribeShareGroupOffsets, negative partition in AlterShareGroupOffsets",
        why: "Kafka throws, and returns `UNKNOWN_SERVER_ERROR`",
        rules: &[Rule {
            apis: &[ApiKey::DescribeShareGroupOffsets, ApiKey::AlterShareGroupOffsets],
            paths: &["", "groups"],
            kafka: &["UNKNOWN_SERVER_ERROR"],
            chronik: &["NONE"],
            when: |context| context.requests("group_id", "\"\"") || context.requests("partition_index", "-1"),
        }],
    },
    Departure {
        what: "PushTelemetry from a client that no subscription applies to",
        why: "Kafka tracks every client",
        rules: &[Rule {
            apis: &[ApiKey::PushTelemetry],
            paths: &[""],
            kafka: &["THROTTLING_QUOTA_EXCEEDED", "INVALID_REQUEST"],
            chronik: &[
                "NONE",
                "UNSUPPORTED_COMPRESSION_TYPE",
                "TELEMETRY_TOO_LARGE",
                "UNKNOWN_SUBSCRIPTION_ID",
            ],
            when: |context| {
                let is_same_client = |line: &Line| {
                    line.field == "client_instance_id" && context.requests(&line.field, &line.value)
                };
                let mut subscriptions =
                    context.earlier.iter().filter(|exchange| exchange.response.iter().any(is_same_client));
                subscriptions.next_back().is_some_and(|exchange| exchange.count("requested_metrics") == 0)
            },
        }],
    },
    Departure {
        what: "Streams member that reports other tasks than it has",
        why: "Kafka sends only changes",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["active_tasks: None", "standby_tasks: None", "warmup_tasks: None"],
            chronik: &[NOTHING],
            when: |context| context.kafka.request.iter().any(|line| line.list == "active_tasks"),
        }],
    },
    Departure {
        what: "Completed record acknowledged as a gap",
        why: "Kafka returns `INVALID_RECORD_STATE`",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["INVALID_RECORD_STATE"],
            chronik: &["NONE"],
            when: |context| context.requests("acknowledge_types", "[0]"),
        }],
    },
    Departure {
        what: "Acknowledgement beyond the last acquired offset",
        why: "Kafka ignores it while no record is in flight",
        rules: &[Rule {
            apis: &[ApiKey::ShareFetch, ApiKey::ShareAcknowledge],
            paths: &["responses.partitions"],
            kafka: &["NONE"],
            chronik: &["INVALID_REQUEST"],
            when: |context| {
                let last =
                    |line: &Line| line.value.parse::<i64>().ok().filter(|_| line.field == "last_offset");
                let acquired =
                    context.earlier.iter().flat_map(|exchange| &exchange.response).filter_map(last).max();
                context.kafka.request.iter().filter_map(last).max() > acquired
            },
        }],
    },
    Departure {
        what: "Changed Streams topology",
        why: "Kafka requires deleting the group",
        rules: &[Rule {
            apis: &[ApiKey::StreamsGroupHeartbeat],
            paths: &[""],
            kafka: &["INVALID_REQUEST"],
            chronik: &["NONE"],
            when: |context| {
                let has_left = |exchange: &Exchange| exchange.returns("member_epoch", "-1");
                context.requests("member_epoch", "0") && context.earlier.iter().any(has_left)
            },
        }],
    },
];
