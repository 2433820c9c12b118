//! An object store that delays, fails, hangs and loses responses.

use super::*;

fn get_object(
    objects: &BTreeMap<String, Bytes>,
    key: String,
    range: Option<Range<u64>>,
) -> StoreResult<Bytes> {
    let bytes = objects.get(&key).ok_or(StoreError::NotFound(key))?;
    Ok(range.map_or_else(|| bytes.clone(), |range| bytes.slice(range.start as usize..range.end as usize)))
}

type StoreResult<T> = Result<T, StoreError>;

/// The objects at one instant, without delays or faults.
pub struct StoreSnapshot(pub BTreeMap<String, Bytes>);

impl ObjectStore for StoreSnapshot {
    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<StoreResult<Bytes>> {
        Box::pin(std::future::ready(get_object(&self.0, key, range)))
    }

    fn create(&self, _: String, _: Vec<Bytes>) -> BoxFuture<StoreResult<()>> {
        panic!("a reader creates an object")
    }

    fn copy(&self, _: String, _: String) -> BoxFuture<StoreResult<()>> {
        panic!("a reader copies an object")
    }

    fn delete(&self, _: Vec<String>) -> BoxFuture<StoreResult<()>> {
        panic!("a reader deletes objects")
    }

    fn list(&self, _: String, _: Option<String>, _: usize) -> BoxFuture<StoreResult<Vec<String>>> {
        panic!("a reader lists objects")
    }
}

impl Simulation {
    /// Sends a request that outlives its caller. `None` is a timeout: the request was lost, its response was lost, or
    /// it takes effect later.
    pub fn request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Model) -> T + Send + 'static,
    ) -> BoxFuture<Option<T>> {
        let (ticks, fault) = {
            let model = &mut *self.model.lock();
            let fault = model.random.chance(model.fault_percent).then(|| model.random.below(5));
            (1 + model.random.below(3), fault)
        };
        let (hang, simulation) = (10 + self.below(200), self.clone());
        let (respond, response) = oneshot::channel();
        self.spawn(async move {
            simulation.sleep(ticks, 0).await;
            let apply = || effect(&mut simulation.model.lock());
            match fault {
                None => drop(respond.send(apply())),
                Some(0) => {}
                Some(1) => drop(apply()),
                Some(2) => {
                    drop(respond);
                    simulation.sleep(hang, 0).await;
                    apply();
                }
                Some(3) => {
                    simulation.sleep(hang, 0).await;
                    drop(respond.send(apply()));
                }
                Some(_) => {
                    let result = apply();
                    simulation.sleep(hang, 0).await;
                    drop(respond.send(result));
                }
            }
        });
        Box::pin(async { response.await.ok() })
    }

    fn store_request<T: Send + 'static>(
        &self,
        effect: impl FnOnce(&mut Model) -> StoreResult<T> + Send + 'static,
    ) -> BoxFuture<StoreResult<T>> {
        self.model.lock().store_requests += 1;
        let response = self.request(|model| (!model.is_store_down).then(|| effect(model)));
        Box::pin(async {
            response.await.flatten().unwrap_or(Err(StoreError::Failed("timed out".to_owned())))
        })
    }
}

impl ObjectStore for Simulation {
    fn create(&self, key: String, parts: Vec<Bytes>) -> BoxFuture<StoreResult<()>> {
        self.store_request(move |model| {
            let bytes = Bytes::from(parts.concat());
            model.largest_object = model.largest_object.max(bytes.len() as u64);
            let stored = model.objects.entry(key.clone()).or_insert(bytes.clone());
            if *stored == bytes { Ok(()) } else { Err(StoreError::Exists(key)) }
        })
    }

    fn get(&self, key: String, range: Option<Range<u64>>) -> BoxFuture<StoreResult<Bytes>> {
        self.store_request(|model| get_object(&model.objects, key, range))
    }

    fn copy(&self, from: String, to: String) -> BoxFuture<StoreResult<()>> {
        self.store_request(|model| {
            get_object(&model.objects, from, None).map(|bytes| drop(model.objects.insert(to, bytes)))
        })
    }

    fn delete(&self, mut keys: Vec<String>) -> BoxFuture<StoreResult<()>> {
        keys.sort();
        self.store_request(move |model| {
            let is_partial = model.random.chance(model.fault_percent);
            for key in keys.iter().step_by(if is_partial { 2 } else { 1 }) {
                model.deleted.extend(model.objects.remove_entry(key));
            }
            model.check_listed_objects_exist();
            if is_partial { Err(StoreError::Failed("some objects remain".to_owned())) } else { Ok(()) }
        })
    }

    fn list(
        &self,
        directory: String,
        after: Option<String>,
        limit: usize,
    ) -> BoxFuture<StoreResult<Vec<String>>> {
        let directory = directory + "/";
        self.store_request(move |model| {
            let is_listed = |key: &&String| key.starts_with(&directory) && Some(*key) > after.as_ref();
            Ok(model.objects.keys().filter(is_listed).take(limit).cloned().collect())
        })
    }
}
