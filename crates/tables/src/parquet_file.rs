//! Writes one data file, and describes it for a manifest.
//!
//! The `iceberg` crate's own writer omits a row group's truncated bounds from those of its file, so that readers would
//! skip rows that match.

use std::collections::HashMap;

use arrow_array::RecordBatch;
use chronik_base::Capacity;
use iceberg::spec::{
    DataContentType, DataFile, DataFileBuilder, DataFileFormat, Datum, PrimitiveType, Schema, Struct,
};
use parquet::arrow::arrow_writer::ArrowWriterOptions;
use parquet::arrow::{ArrowSchemaConverter, ArrowWriter};
use parquet::basic::{Compression, Type as PhysicalType, ZstdLevel};
use parquet::file::metadata::ColumnChunkMetaData;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::statistics::Statistics;

use crate::bucket::{FileName, Folder, TableFiles};
use crate::error::{Result, TableError};

/// The size of a file's rows in memory, beyond which it gets no more. A merge may have to hold as much.
pub(crate) const FILE_ROW_BYTES: Capacity<u64> = Capacity::new(256 << 20, 20_000);
/// The encoded size of the files that a committer has open.
pub(crate) const OPEN_FILE_BYTES: Capacity<u64> = Capacity::new(48 << 20, 40_000);
/// The system columns whose values rarely repeat, so that a dictionary would only cost time.
const UNIQUE_COLUMNS: [&str; 3] = ["_kafka_offset", "_kafka_key", "_kafka_value"];
/// Parquet allocates 70 KiB for the dictionary of each column of numbers, so only the first ones have one.
const NUMBER_DICTIONARIES_MAX: usize = 48;
/// Manifests have statistics for this many columns, and bounds of at most this size.
const STATISTICS_COLUMNS_MAX: usize = 100;
const BOUND_BYTES_MAX: usize = 32;

/// What the name of a data file says about its content, so that planning a merge needs no read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct FileShape {
    /// The checksum of its schema. Only files with the same one are merged.
    pub(crate) schema: u32,
    /// The size of its rows in memory.
    pub(crate) row_bytes: u64,
}

impl FileShape {
    pub(crate) fn of(url: &str) -> Option<Self> {
        let ending = FileName::parse(url)?.ending.strip_prefix('-')?.strip_suffix(".parquet")?;
        let (schema, row_bytes) = ending.split_once('-')?;
        Some(Self { schema: u32::from_str_radix(schema, 16).ok()?, row_bytes: row_bytes.parse().ok()? })
    }

    pub(crate) fn empty(schema: &Schema) -> Result<Self> {
        Ok(Self { schema: crc32c::crc32c(&serde_json::to_vec(schema.as_struct())?), row_bytes: 0 })
    }
}

/// Where data files go.
#[derive(Clone, Copy)]
pub(crate) struct FileTarget<'a> {
    pub(crate) files: &'a TableFiles,
    pub(crate) folder: Folder,
    pub(crate) generation: u64,
    pub(crate) spec_id: i32,
}

/// A data file in memory. It has one row group, whose statistics are thus those of the file.
pub(crate) struct ParquetFile {
    writer: ArrowWriter<Vec<u8>>,
    pub(crate) shape: FileShape,
}

impl ParquetFile {
    pub(crate) fn new(schema: arrow_schema::SchemaRef, shape: FileShape) -> Result<Self> {
        let mut properties = WriterProperties::builder()
            .set_compression(Compression::ZSTD(ZstdLevel::try_new(1)?))
            .set_max_row_group_row_count(None)
            .set_statistics_enabled(EnabledStatistics::Chunk)
            .set_statistics_truncate_length(Some(BOUND_BYTES_MAX));
        for unique in UNIQUE_COLUMNS {
            properties = properties.set_column_dictionary_enabled(unique.into(), false);
        }
        let parquet_schema = ArrowSchemaConverter::new().convert(&schema)?;
        let columns = parquet_schema.columns();
        let numbers = columns.iter().filter(|column| column.physical_type() != PhysicalType::BYTE_ARRAY);
        for column in numbers.skip(NUMBER_DICTIONARIES_MAX) {
            properties = properties.set_column_dictionary_enabled(column.path().clone(), false);
        }
        // Parquet's bounds exclude NaN, and engines then skip a file when they look for that.
        for column in columns {
            if matches!(column.physical_type(), PhysicalType::FLOAT | PhysicalType::DOUBLE) {
                properties =
                    properties.set_column_statistics_enabled(column.path().clone(), EnabledStatistics::None);
            }
        }
        let options =
            ArrowWriterOptions::new().with_properties(properties.build()).with_skip_arrow_metadata(true);
        Ok(Self { writer: ArrowWriter::try_new_with_options(Vec::new(), schema, options)?, shape })
    }

    pub(crate) fn write(&mut self, batch: &RecordBatch) -> Result<()> {
        Ok(self.writer.write(batch)?)
    }

    pub(crate) fn memory_bytes(&self) -> u64 {
        self.writer.memory_size() as u64
    }

    /// Uploads the file. `schema` has its columns, perhaps widened.
    pub(crate) async fn store(
        mut self,
        target: FileTarget<'_>,
        schema: &Schema,
        partition: Struct,
    ) -> Result<DataFile> {
        let metadata = self.writer.finish()?;
        let bytes = std::mem::take(self.writer.inner_mut());
        drop(self.writer);
        let ending = format!("-{:08x}-{}.parquet", self.shape.schema, self.shape.row_bytes);
        let url = target.files.new_url(target.folder, target.generation, &ending);
        let mut statistics = FileStatistics::default();
        if let [group] = metadata.row_groups() {
            let flat = group.columns().iter().filter(|column| column.column_descr().max_rep_level() == 0);
            flat.take(STATISTICS_COLUMNS_MAX).for_each(|column| statistics.add(schema, column));
        }
        let file = DataFileBuilder::default()
            .content(DataContentType::Data)
            .file_format(DataFileFormat::Parquet)
            .file_path(url.clone())
            .partition(partition)
            .partition_spec_id(target.spec_id)
            .record_count(metadata.file_metadata().num_rows().unsigned_abs())
            .file_size_in_bytes(bytes.len() as u64)
            .value_counts(statistics.values)
            .null_value_counts(statistics.nulls)
            .lower_bounds(statistics.lower)
            .upper_bounds(statistics.upper)
            .build()
            .map_err(|error| TableError::Failed(format!("failed to describe a data file: {error}")))?;
        target.files.put(&url, bytes.into()).await?;
        Ok(file)
    }
}

/// By field id.
#[derive(Default)]
struct FileStatistics {
    values: HashMap<i32, u64>,
    nulls: HashMap<i32, u64>,
    lower: HashMap<i32, Datum>,
    upper: HashMap<i32, Datum>,
}

impl FileStatistics {
    fn add(&mut self, schema: &Schema, column: &ColumnChunkMetaData) {
        let info = column.column_descr().self_type().get_basic_info();
        let field = info.has_id().then(|| schema.field_by_id(info.id())).flatten();
        let Some((field, statistics)) = field.zip(column.statistics()) else { return };
        self.values.insert(field.id, column.num_values().unsigned_abs());
        self.nulls.extend(statistics.null_count_opt().map(|nulls| (field.id, nulls)));
        if let Some([lower, upper]) =
            field.field_type.as_primitive_type().and_then(|kind| bounds(kind, statistics))
        {
            self.lower.insert(field.id, lower);
            self.upper.insert(field.id, upper);
        }
    }
}

fn bounds(kind: &PrimitiveType, statistics: &Statistics) -> Option<[Datum; 2]> {
    let [lower, upper] = match statistics {
        Statistics::Int32(of) => [of.min_opt()?, of.max_opt()?].map(|value| integer(kind, (*value).into())),
        Statistics::Int64(of) => [of.min_opt()?, of.max_opt()?].map(|value| integer(kind, *value)),
        Statistics::ByteArray(of) if *kind == PrimitiveType::String => {
            [of.min_opt()?, of.max_opt()?].map(|value| {
                value.as_utf8().ok().filter(|text| text.len() <= BOUND_BYTES_MAX).map(Datum::string)
            })
        }
        _ => return None,
    };
    Some([lower?, upper?])
}

fn integer(kind: &PrimitiveType, value: i64) -> Option<Datum> {
    Some(match kind {
        PrimitiveType::Int => Datum::int(i32::try_from(value).ok()?),
        PrimitiveType::Date => Datum::date(i32::try_from(value).ok()?),
        PrimitiveType::Long => Datum::long(value),
        PrimitiveType::Timestamp => Datum::timestamp_micros(value),
        PrimitiveType::Timestamptz => Datum::timestamptz_micros(value),
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use arrow_array::{ArrayRef, Int64Array};

    use super::*;

    #[test]
    fn a_row_of_many_numbers_leaves_room_for_more() {
        let column = |at: i64| (format!("c{at}"), Arc::new(Int64Array::from(vec![at])) as ArrayRef);
        let batch = RecordBatch::try_from_iter((0..1_000).map(column)).unwrap();
        let mut file = ParquetFile::new(batch.schema(), FileShape { schema: 0, row_bytes: 0 }).unwrap();
        file.write(&batch).unwrap();
        assert!(file.memory_bytes() < 6 << 20, "{}", file.memory_bytes());
    }
}
