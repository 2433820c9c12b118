//! Client metrics (KIP-714).

mod subscription;

pub(crate) use subscription::Subscription;
