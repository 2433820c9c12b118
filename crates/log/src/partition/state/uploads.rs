//! What a log knows of its records in tiered storage, which local retention and compaction must not get ahead of.

/// Each field is an exclusive offset.
#[derive(Default)]
pub(crate) struct UploadProgress {
    /// The end of the committed uploads.
    uploaded: i64,
    /// The end of those that were found readable after they expired locally. At most `uploaded`.
    confirmed: i64,
    /// The end of the expired records that await that check.
    expired: Option<i64>,
}

impl UploadProgress {
    pub(crate) fn uploaded(&self) -> i64 {
        self.uploaded
    }

    pub(crate) fn confirmed(&self) -> i64 {
        self.confirmed
    }

    pub(crate) fn set_uploaded(&mut self, offset: i64) {
        (self.uploaded, self.confirmed) = (offset, self.confirmed.min(offset));
    }

    pub(crate) fn set_expired(&mut self, end: Option<i64>) {
        self.expired = end;
    }

    pub(crate) fn take_expired(&mut self) -> Option<i64> {
        self.expired.take()
    }

    /// Returns whether more records are confirmed than before.
    pub(crate) fn confirm(&mut self, end: i64) -> bool {
        let before = self.confirmed;
        self.confirmed = end.min(self.uploaded).max(before);
        self.confirmed > before
    }
}
