//! Decodes the batches of the log, so that no damage goes unreported.

use chronik_base::sync::{Mutex, MutexGuard};
use chronik_records::{Batch, Batches, Record, Records};

/// Requests decompress larger batches one at a time.
const CONCURRENT_BATCH_BYTES_MAX: usize = 2 << 20;
static LARGE_BATCH: Mutex<()> = Mutex::new(());

/// Verifies a batch's CRC, and decompresses its records.
fn verified_records<'a>(batch: &Batch<'a>, max_decompressed: usize) -> Result<Records<'a>, String> {
    batch.verify_crc().map_err(|error| error.to_string())?;
    batch.records(max_decompressed).map_err(|error| format!("{error} (max.decompressed.bytes)"))
}

/// Like [`verified_records`], for a request. Keep the guard of a large batch as long as its records.
pub(crate) fn records_in_turn<'a>(
    batch: &Batch<'a>,
    max_decompressed: usize,
) -> Result<(Option<MutexGuard<'static, ()>>, Records<'a>), String> {
    match verified_records(batch, max_decompressed.min(CONCURRENT_BATCH_BYTES_MAX)) {
        Ok(records) => Ok((None, records)),
        Err(_) => Ok((Some(LARGE_BATCH.lock()), verified_records(batch, max_decompressed)?)),
    }
}

/// Like [`visit_records`], for one batch of a request.
pub(crate) fn visit_in_turn<E>(
    batch: &Batch<'_>,
    max_decompressed: usize,
    visit: impl FnMut(&Record<'_>) -> Result<(), E>,
) -> Result<Option<String>, E> {
    match records_in_turn(batch, max_decompressed) {
        Ok((_turn, records)) => visit_data(batch, &records, visit),
        Err(error) => Ok(Some(error)),
    }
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
            Ok(records) => problem = problem.or(visit_data(&batch, &records, &mut visit)?),
        }
    }
    Ok(problem)
}

fn visit_data<E>(
    batch: &Batch<'_>,
    records: &Records<'_>,
    mut visit: impl FnMut(&Record<'_>) -> Result<(), E>,
) -> Result<Option<String>, E> {
    let mut problem = None;
    if !batch.header().attributes.is_control() {
        for record in records {
            match record {
                Ok(record) => visit(&record)?,
                Err(error) => problem = problem.or(Some(error.to_string())),
            }
        }
    }
    Ok(problem)
}
