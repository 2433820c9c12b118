//! Decodes the batches of the log, so that no damage goes unreported.

use chronik_records::{Batch, Batches, Record, Records};

/// Verifies a batch's CRC, and decompresses its records.
pub(crate) fn verified_records<'a>(
    batch: &Batch<'a>,
    max_decompressed: usize,
) -> Result<Records<'a>, String> {
    batch.verify_crc().map_err(|error| error.to_string())?;
    batch.records(max_decompressed).map_err(|error| format!("{error} (max.decompressed.bytes)"))
}

/// Visits the data records that can be read. Returns why the first of the others cannot.
///
/// # Errors
/// That of `visit`.
pub(crate) fn visit_records<E>(
    bytes: &[u8],
    max_decompressed: usize,
    mut visit: impl FnMut(&Record<'_>) -> Result<(), E>,
) -> Result<Option<String>, E> {
    let mut problem = None;
    for batch in Batches::new(bytes) {
        let batch = match batch {
            Ok(batch) => batch,
            Err(error) => return Ok(problem.or(Some(error.to_string()))),
        };
        match verified_records(&batch, max_decompressed) {
            Err(error) => problem = problem.or(Some(error)),
            Ok(_) if batch.header().attributes.is_control() => {}
            Ok(records) => {
                for record in &records {
                    match record {
                        Ok(record) => visit(&record)?,
                        Err(error) => problem = problem.or(Some(error.to_string())),
                    }
                }
            }
        }
    }
    Ok(problem)
}
