//! Hides the metadata from other local users once it holds a link's credentials. Without a link, their backup jobs keep
//! working.

use std::io::ErrorKind;
use std::sync::Arc;
use std::time::Duration;

use crate::context::LinkContext;

/// A node gets a new directory when it becomes a voter, or discards its metadata.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub(crate) async fn protect_credentials(context: Arc<LinkContext>) {
    let mut has_warned = false;
    loop {
        context.metadata.quorum().wait_for(|image| image.links().next().is_some()).await;
        for name in ["meta", "raft"] {
            let node = context.node.clone();
            let restrict = move || node.host.disk().restrict_to_owner(&node.data_path.join(name));
            if let Ok(Err(error)) = chronik_tasks::spawn_blocking(restrict).await
                && error.kind() != ErrorKind::NotFound
                && !std::mem::replace(&mut has_warned, true)
            {
                tracing::warn!(directory = name, %error, "other users may be able to read the links' credentials; set this directory of data.dir to mode 0700");
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}
