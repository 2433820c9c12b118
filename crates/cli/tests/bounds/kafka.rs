//! The cases of the Kafka protocol.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use chronik_base::Uuid;
use chronik_protocol::messages::api_versions::ApiVersionsRequest;
use chronik_protocol::{ApiKey, Writer};

use crate::connection::{Connection, frame};
use crate::groups::{group_of, join, open_session};
use crate::judge::{Judge, elements};
use crate::schema::{self, Field, Role, Schema, Struct, Type};
use crate::target::{ALLOWED, Cost, DENIED, LIST_SETTING, Target, USER, batch};

/// At 100 times this, a string is just within the protocol's limit of 32,767 bytes.
const STRING_BYTES: usize = 327;
/// The size of a bytes or records field at scale 1.
const BYTES: usize = 10_000;
/// More elements than a request may have.
const FLOOD: usize = 300_000;

/// How the field under test is enlarged.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Shape {
    /// A long string or bytes field.
    Long,
    /// A long string that is a comma-separated list.
    List,
    /// An array whose elements have different names and partitions.
    Distinct,
    /// The same with names that ACLs deny.
    Denied,
    /// An array that names the same existing resource again and again.
    Repeated,
    /// An array within structs whose strings grow too: handlers must not do per element what is per name.
    UnderLongNames,
    /// An array of more tiny elements than a request may have.
    Flood,
    /// A list that is longer than any string may be.
    Oversized,
    /// The largest value of an integer, which may be a count or a size.
    Maximum,
}

/// Writes a request in which every array has one element and every field a usual value, except for one field.
#[derive(Clone, Copy)]
struct Builder<'a> {
    schema: &'a Schema,
    key: ApiKey,
    version: i16,
    topic_id: Uuid,
    /// Differs for each request, so that it does not meet what an earlier one has created.
    serial: usize,
    /// The epoch of the member or share session that sends the request, or 0 if the request creates one.
    epoch: i32,
    /// The names from the request down to the field under test; empty outside of that path.
    path: &'a [&'a str],
    shape: Shape,
    scale: usize,
    /// The number of the enclosing element, if its fields must differ from those of the others.
    element: Option<usize>,
}

impl Builder<'_> {
    fn is_flexible(&self) -> bool {
        self.key.is_flexible(self.version)
    }

    fn count(&self) -> usize {
        match self.shape {
            Shape::Long | Shape::Oversized | Shape::Maximum => 0,
            Shape::Flood => FLOOD,
            _ => elements(self.scale),
        }
    }

    fn write_struct(self, w: &mut Writer, body: &Struct) {
        let (tagged, plain): (Vec<&Field>, Vec<&Field>) =
            fields(body, self.version).partition(|field| field.tag.is_some());
        let on_path = |field: &Field| self.path.first() == Some(&&*field.name);
        let write = |w: &mut Writer, field: &Field| match self.path {
            [_] if on_path(field) => Self { path: &[], ..self }.write_enlarged(w, field),
            [_, path @ ..] if on_path(field) => Self { path, ..self }.write_usual(w, field, &field.kind),
            [_, ..] if self.shape == Shape::UnderLongNames && field.kind == Type::String => {
                self.write_string(w, &self.long_name());
            }
            _ => Self { path: &[], ..self }.write_usual(w, field, &field.kind),
        };
        plain.into_iter().for_each(|field| write(w, field));
        match tagged.into_iter().find(|field| on_path(field)) {
            Some(field) => {
                w.uvarint(1);
                w.tagged(field.tag.unwrap(), |w| write(w, field));
            }
            None => w.no_tags(self.is_flexible()),
        }
    }

    fn write_enlarged(self, w: &mut Writer, field: &Field) {
        match &field.kind {
            Type::String if self.shape == Shape::Oversized => self.write_string(w, &"0:1,".repeat(2 << 20)),
            Type::String if self.shape == Shape::List => {
                self.write_string(w, &"0:1,".repeat(STRING_BYTES * self.scale / 4));
            }
            Type::String if field.name.contains("principal") && !field.name.contains("principal_") => {
                self.write_string(w, &format!("User:{}", self.long_name()));
            }
            Type::String => self.write_string(w, &self.long_name()),
            Type::Bytes => w.bytes(self.is_flexible(), &Bytes::from(vec![b'a'; BYTES * self.scale])),
            Type::Records => w.bytes(self.is_flexible(), &batch(BYTES * self.scale)),
            Type::I16 => w.i16(i16::MAX),
            Type::I32 => w.i32(i32::MAX),
            Type::I64 => w.i64(i64::MAX),
            Type::Array(kind) => {
                w.length(self.is_flexible(), Some(self.count()));
                if matches!(self.shape, Shape::Repeated | Shape::Flood) {
                    let mut one = Writer::new();
                    self.write_usual(&mut one, field, kind);
                    w.put(&one.into_bytes().unwrap().repeat(self.count()).into());
                } else {
                    (0..self.count())
                        .for_each(|at| Self { element: Some(at), ..self }.write_usual(w, field, kind));
                }
            }
            other => panic!("{other:?} can't be enlarged"),
        }
    }

    fn write_usual(self, w: &mut Writer, field: &Field, kind: &Type) {
        let number = || self.usual_number(field);
        match kind {
            Type::Bool => w.bool(field.name.starts_with("include_") || field.name.starts_with("allow_")),
            Type::I8 => w.i8(number() as i8),
            Type::I16 | Type::U16 => w.i16(number() as i16),
            Type::I32 | Type::U32 => w.i32(number() as i32),
            Type::I64 => w.i64(number()),
            Type::F64 => w.f64(1e9),
            Type::Uuid => w.uuid(self.usual_id(field)),
            Type::String => match self.usual_string(field) {
                Some(text) => self.write_string(w, &text),
                None => w.nullable_string(self.is_flexible(), None),
            },
            Type::Bytes if self.shape == Shape::Flood => w.bytes(self.is_flexible(), &Bytes::new()),
            Type::Bytes => w.bytes(self.is_flexible(), &Bytes::from_static(&[1; 32])),
            Type::Records if self.shape == Shape::Flood => w.bytes(self.is_flexible(), &Bytes::new()),
            Type::Records => w.bytes(self.is_flexible(), &batch(1)),
            // Only a joining member sends its topology.
            Type::Struct(_) if field.name == "topology" && self.epoch > 0 => w.i8(-1),
            Type::Struct(name) => {
                if field.null.is_some() && field.kind == *kind {
                    w.i8(1);
                }
                self.write_struct(w, self.schema.find(name).unwrap());
            }
            Type::Array(_)
                if self.path.is_empty() && (self.shape == Shape::Flood || self.is_usually_empty(field)) =>
            {
                w.length(self.is_flexible(), Some(0));
            }
            Type::Array(kind) => {
                w.length(self.is_flexible(), Some(1));
                // The entity distinguishes the entries of AlterClientQuotas.
                let element = self.element.filter(|_| field.name == "entity");
                Self { element, ..self }.write_usual(w, field, kind);
            }
        }
    }

    fn is_usually_empty(&self, field: &Field) -> bool {
        match (self.key, &*field.name) {
            // Manual assignments exclude the other ways to create partitions.
            (_, "assignments") => self.key != ApiKey::SyncGroup,
            (ApiKey::StreamsGroupHeartbeat, name)
                if name.contains("repartition") || name.contains("regex") =>
            {
                true
            }
            (ApiKey::StreamsGroupHeartbeat, "state_changelog_topics" | "topic_configs") => true,
            (key, name) => self.epoch == 0 && needs_epoch(key, name),
        }
    }

    fn write_string(&self, w: &mut Writer, text: &str) {
        w.string(self.is_flexible(), &text.into());
    }

    fn long_name(&self) -> String {
        let serial = self.serial.to_string();
        ALLOWED.repeat(STRING_BYTES * self.scale - serial.len()) + &serial
    }

    /// Values that get a request past validation, so that it reaches the work. Other fields have their default.
    fn usual_number(&self, field: &Field) -> i64 {
        match &*field.name {
            name if name.starts_with("partition") && !name.ends_with("bytes") || name == "index" => {
                self.element.unwrap_or(0) as i64
            }
            "broker_ids" | "replicas" | "producer_id_filters" => 1 + self.element.unwrap_or(0) as i64,
            "first_offset" | "last_offset" if group_of(self.key).is_some() => {
                self.element.unwrap_or(0) as i64
            }
            "member_epoch" | "share_session_epoch" if group_of(self.key).is_some() => self.epoch.into(),
            "rebalance_timeout_ms" if group_of(self.key).is_some() => 60_000,
            "max_records" | "batch_size" | "acknowledge_types" => 1,
            // A topic, a read, and `PREFIXED` or `MATCH`.
            "resource_type" | "resource_type_filter" | "resource_types" | "pattern_type_filter" => 2,
            "operation" | "permission_type" => 3,
            "resource_pattern_type" => 4,
            "acks" | "mechanism" => 1,
            "num_partitions" | "replication_factor" => -1,
            "count" => 2,
            "iterations" => 4096,
            "partition_max_bytes" => 1 << 20,
            "timeout_ms" | "session_timeout_ms" | "transaction_timeout_ms" => 60_000,
            _ => field.default.as_ref().map_or(0, |default| default.parse().unwrap()),
        }
    }

    fn usual_id(&self, field: &Field) -> Uuid {
        // These APIs take a name or an id.
        if field.name != "topic_id" || matches!(self.key, ApiKey::Metadata | ApiKey::DeleteTopics) {
            return Uuid::ZERO;
        }
        self.element.map_or(self.topic_id, |at| Uuid((at as u128 + 1).to_be_bytes()))
    }

    fn usual_string(&self, field: &Field) -> Option<String> {
        let name = match self.element {
            Some(at) if self.shape == Shape::Denied => format!("{DENIED}{}-{at}", self.serial),
            Some(at) => format!("{ALLOWED}{}-{at}", self.serial),
            None => ALLOWED.to_owned(),
        };
        Some(match (self.key, &*field.name) {
            _ if self.shape == Shape::Flood => String::new(),
            // A static member of a new group joins at once.
            (ApiKey::JoinGroup, "group_id" | "group_instance_id") => format!("{ALLOWED}{}", self.serial),
            // What one case leaves in a group must not add to the cost of the next.
            (key, "group_id") if self.epoch == 0 && creates_group(key) => format!("{ALLOWED}{}", self.serial),
            (key, "group_id" | "group_ids") if self.element.is_none() => {
                group_of(key).unwrap_or(ALLOWED).to_owned()
            }
            (_, "instance_id" | "server_assignor" | "subscribed_topic_regex") => return None,
            (ApiKey::Produce, "transactional_id") | (_, "cluster_id" | "group_instance_id") => return None,
            (ApiKey::JoinGroup | ApiKey::OffsetCommit | ApiKey::TxnOffsetCommit, "member_id") => {
                String::new()
            }
            (ApiKey::CreateTopics, "name") if self.element.is_none() && self.is_config(field) => {
                LIST_SETTING.to_owned()
            }
            (ApiKey::CreateTopics, "name") if self.element.is_none() => format!("{ALLOWED}{}", self.serial),
            (ApiKey::AlterConfigs | ApiKey::IncrementalAlterConfigs, "name") if self.element.is_none() => {
                LIST_SETTING.to_owned()
            }
            (_, "value") => "0:1".to_owned(),
            // Not the user of the test, whose ACLs must stay as they are.
            (_, "principal" | "principal_filter") => "User:other".to_owned(),
            (_, "principal_type" | "owner_principal_type") => "User".to_owned(),
            (_, "owner_principal_name") => USER.to_owned(),
            (_, "host" | "host_filter") => "*".to_owned(),
            (_, "entity_type") => "user".to_owned(),
            (ApiKey::AlterClientQuotas, "key") if self.element.is_none() => "producer_byte_rate".to_owned(),
            _ => name,
        })
    }

    fn is_config(&self, field: &Field) -> bool {
        let config = self.schema.find("CreatableTopicConfig").unwrap();
        config.fields.iter().any(|own| std::ptr::eq(own, field))
    }
}

fn creates_group(key: ApiKey) -> bool {
    group_of(key).is_some() && (key.name().ends_with("Heartbeat") || key == ApiKey::AlterShareGroupOffsets)
}

/// Returns whether a field must be empty in the request that joins a group or opens a share session.
fn needs_epoch(key: ApiKey, field: &str) -> bool {
    let names = ["topic_partitions", "acknowledgement_batches", "forgotten_topics_data"];
    group_of(key).is_some() && (names.contains(&field) || field.ends_with("_tasks"))
}

fn fields(body: &Struct, version: i16) -> impl Iterator<Item = &Field> {
    body.fields.iter().filter(move |field| field.versions.contains(version))
}

/// A field with one way to enlarge it.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Case<'a> {
    path: Vec<&'a str>,
    shape: Shape,
    /// For an array, the string fields around and in it. Topics by name and by id are different cases.
    names: Vec<&'a str>,
}

/// The cases of `body` in `version`. It lies at `path`, below the string fields `above`.
fn cases<'a>(
    schema: &'a Schema,
    body: &'a Struct,
    version: i16,
    path: &[&'a str],
    above: &[&'a str],
) -> Vec<Case<'a>> {
    let strings = |body: &'a Struct| -> Vec<&'a str> {
        fields(body, version).filter(|field| field.kind == Type::String).map(|field| &*field.name).collect()
    };
    let above = [above, &strings(body)].concat();
    let mut found = Vec::new();
    for field in fields(body, version) {
        let path = [path, &[&field.name]].concat();
        let element = if let Type::Array(element) = &field.kind { element } else { &field.kind };
        let inner = if let Type::Struct(name) = element { schema.find(name) } else { None };
        let mut names = Vec::new();
        let shapes = match &field.kind {
            Type::String if field.name == "value" => vec![Shape::Long, Shape::List, Shape::Oversized],
            Type::String | Type::Bytes | Type::Records => vec![Shape::Long],
            Type::I16 | Type::I32 | Type::I64 => vec![Shape::Maximum],
            Type::Array(_) => {
                names = [above.clone(), inner.map(strings).unwrap_or_default()].concat();
                let is_named = *element == Type::String || names.len() > above.len();
                let mut shapes = vec![Shape::Distinct, Shape::Repeated, Shape::Flood];
                shapes.extend((is_named && path.len() == 1).then_some(Shape::Denied));
                shapes.extend((!above.is_empty()).then_some(Shape::UnderLongNames));
                shapes
            }
            _ => Vec::new(),
        };
        found.extend(shapes.into_iter().map(|shape| Case {
            path: path.clone(),
            shape,
            names: names.clone(),
        }));
        found.extend(inner.into_iter().flat_map(|inner| cases(schema, inner, version, &path, &above)));
    }
    found
}

fn schemas() -> BTreeMap<i16, Schema> {
    let files = std::fs::read_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/../protocol/schemas")).unwrap();
    let paths = files.map(|file| file.unwrap().path()).filter(|path| path.extension().unwrap() == "schema");
    let schemas = paths.map(|path| schema::parse("", &std::fs::read_to_string(path).unwrap()).unwrap());
    schemas.filter_map(|schema| Some((schema.api.as_ref()?.0, schema))).collect()
}

fn send(target: &mut Target, mut builder: Builder<'_>, request: &Struct) -> Cost {
    let mut connection = Connection::open(target.address(), USER);
    let (key, member_epoch) = (builder.key, join(&mut connection, builder.key));
    if key == ApiKey::ShareAcknowledge || builder.path.iter().any(|field| needs_epoch(key, field)) {
        builder.epoch =
            if creates_group(key) { member_epoch } else { open_session(&mut connection, target.topic_id) };
    }
    if key == ApiKey::ShareFetch {
        // Gives the request a record to acquire, without which it would wait.
        if builder.epoch == 0 {
            open_session(&mut connection, target.topic_id);
        }
        target.produce(ALLOWED);
    }
    let frame = frame(key, builder.version, |w| builder.write_struct(w, request));
    target.measure(frame.len(), || {
        connection.send(&frame);
        move || connection.receive().map(|response| response.len())
    })
}

/// Tests every API whose key is `part` modulo [`PARTS`].
fn test_apis(part: i16) {
    let (mut target, mut judge, schemas) = (Target::start(), Judge::default(), schemas());
    let served = target.admin.call(0, &ApiVersionsRequest::default()).api_keys;
    let mut serial = 0;
    for api in served.iter().filter(|api| api.api_key % PARTS == part) {
        let (key, schema) = (ApiKey::from_code(api.api_key).unwrap(), &schemas[&api.api_key]);
        let request = schema.blocks.iter().find(|block| block.role == Role::Request).unwrap();
        let mut tested = BTreeSet::new();
        // Each case runs in the newest version that has it.
        for version in (api.min_version.max(request.versions.first)..=api.max_version).rev() {
            let mut cases = cases(schema, &request.body, version, &[], &[]);
            cases.retain(|case| tested.insert(case.clone()));
            for Case { path, shape, .. } in cases {
                let name = format!("{} v{version} {} {shape:?}", key.name(), path.join("."));
                let mut send = |scale| {
                    serial += 1;
                    let (path, topic_id) = (&path[..], target.topic_id);
                    let builder = Builder {
                        schema,
                        key,
                        version,
                        topic_id,
                        serial,
                        epoch: 0,
                        path,
                        shape,
                        scale,
                        element: None,
                    };
                    let cost = send(&mut target, builder, &request.body);
                    // Otherwise the request is malformed, and the case proves nothing.
                    let is_accepted = cost.response_bytes.is_some();
                    assert!(
                        is_accepted || scale > 1 || matches!(shape, Shape::Flood | Shape::Oversized),
                        "{name} was not accepted"
                    );
                    (cost, builder.count())
                };
                match shape {
                    Shape::Flood | Shape::Oversized | Shape::Maximum => judge.cheap(&name, || send(1).0),
                    _ => judge.growth(&name, send),
                }
                if matches!(key, ApiKey::Metadata | ApiKey::CreateTopics | ApiKey::DeleteTopics) {
                    target.reset();
                }
            }
        }
    }
    target.assert_no_panic();
    judge.finish(200);
}

/// The APIs are spread over this many nodes, which are tested in parallel.
const PARTS: i16 = 2;

#[test]
fn apis_with_even_keys_have_bounded_cost() {
    test_apis(0);
}

#[test]
fn apis_with_odd_keys_have_bounded_cost() {
    test_apis(1);
}
