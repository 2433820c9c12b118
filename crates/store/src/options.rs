//! Builds a store from the node's settings.
//!
//! A builder of `object_store` that has no keys requests them from the cloud's instance metadata service. So each
//! function here passes keys, or calls [`StoreOptions::require_instance_role`].

use std::path::{Path, PathBuf};
use std::time::Duration;
use std::{env, fmt, io};

use object_store::aws::{AmazonS3Builder, Checksum};
use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use object_store::gcp::GoogleCloudStorageBuilder;
use object_store::local::LocalFileSystem;
use object_store::{BackoffConfig, RetryConfig};

use crate::backend::Backend;
use crate::credentials::{AwsKeys, Environment, KeyFile, file_error, read_text};
use crate::directory::{DirectoryMark, StoreDirectory};
use crate::http::{ConnectionPool, proxies};
use crate::location::{Cloud, Location, is_name, parse_endpoint};
use crate::sas::SasDeleter;

/// Callers retry for longer, and report the failure meanwhile.
const RETRIES: RetryConfig = RetryConfig {
    max_retries: 3,
    retry_timeout: Duration::from_secs(10),
    backoff: BackoffConfig {
        init_backoff: Duration::from_millis(100),
        max_backoff: Duration::from_secs(2),
        base: 2.0,
    },
};

/// The variables through which EKS and ECS assign a role.
const AWS_ROLE_VARIABLES: &[&str] = &[
    "AWS_WEB_IDENTITY_TOKEN_FILE",
    "AWS_ROLE_ARN",
    "AWS_ROLE_SESSION_NAME",
    "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI",
    "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE",
];

/// The variables through which AKS assigns a workload identity.
const AZURE_ROLE_VARIABLES: &[&str] =
    &["AZURE_CLIENT_ID", "AZURE_TENANT_ID", "AZURE_FEDERATED_TOKEN_FILE", "AZURE_AUTHORITY_HOST"];

/// The node's settings for the object store. A `file://` store uses only the URL and the marks.
#[derive(Clone, Default)]
pub struct StoreOptions {
    /// `remote.storage.url`: `file:///path`, `s3://bucket/prefix`, `gs://bucket/prefix` or `az://container/prefix`.
    /// The path is literal, without percent-encoding.
    pub url: String,
    /// `remote.storage.endpoint`: the service's HTTP or HTTPS URL, if it is not the cloud's default.
    pub endpoint: Option<String>,
    /// `remote.storage.region`: the S3 region. Defaults to `AWS_REGION`, `AWS_DEFAULT_REGION` or `us-east-1`.
    pub region: Option<String>,
    /// `remote.storage.credentials.file`, which is reloaded when it changes:
    ///
    /// | store | content |
    /// |---|---|
    /// | S3 | `name=value` lines: `aws_access_key_id`, `aws_secret_access_key`, optionally `aws_session_token` |
    /// | Google Cloud Storage | a service account key in JSON |
    /// | Azure | `name=value` lines: `azure_storage_account_name`, and `azure_storage_account_key` or `azure_storage_sas_token` |
    ///
    /// Without a file, S3 uses the environment variables of the same names in upper case.
    pub credentials_file: Option<PathBuf>,
    /// `remote.storage.ca.file`: the trusted CAs, besides those of the operating system.
    pub ca_file: Option<PathBuf>,
    /// `remote.storage.instance.role`: whether, without keys, to request the credentials of the instance or pod from
    /// the cloud. Azure still needs the account name in the credentials file.
    pub instance_role: bool,
    /// `remote.storage.proxy`: the URL of an HTTP proxy, or `environment` for the usual variables.
    pub proxy: Option<String>,
    /// `remote.storage.kms.key.id`: the key for S3's server-side encryption (SSE-KMS).
    pub kms_key_id: Option<String>,
    /// `remote.storage.virtual.hosted`: whether an S3 bucket is part of the host name.
    pub virtual_hosted: bool,
    /// The marks that the node has left in `file://` stores. While the directory lacks its own, every request fails.
    pub marks: Vec<DirectoryMark>,
}

/// Omits the URLs, which may contain credentials until [`open`](crate::open) has validated them.
impl fmt::Debug for StoreOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("StoreOptions")
            .field("region", &self.region)
            .field("credentials_file", &self.credentials_file)
            .field("ca_file", &self.ca_file)
            .field("instance_role", &self.instance_role)
            .finish_non_exhaustive()
    }
}

/// What a bucket's errors have shown it to require.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct BucketNeeds {
    /// Object Lock rejects writes without a checksum.
    pub(crate) checksums: bool,
    pub(crate) single_deletes: bool,
}

impl BucketNeeds {
    pub(crate) fn with(self, other: Self) -> Self {
        Self {
            checksums: self.checksums || other.checksums,
            single_deletes: self.single_deletes || other.single_deletes,
        }
    }
}

pub(crate) fn process_environment(name: &str) -> Option<String> {
    env::var(name).ok().map(|value| value.trim().to_owned()).filter(|value| !value.is_empty())
}

impl StoreOptions {
    pub(crate) fn build(&self, environment: Environment, needs: BucketNeeds) -> Result<Backend, String> {
        let location = Location::parse(&self.url)?;
        if self.kms_key_id.is_some() && !matches!(location, Location::Bucket { cloud: Cloud::S3, .. }) {
            return Err("remote.storage.kms.key.id applies only to s3://: remove it, and set the bucket's default key".to_owned());
        }
        match location {
            Location::Directory(path) => directory(&path, &self.marks).map_err(|error| {
                format!(
                    "remote.storage.url \"{}\" is not a usable directory: {error}. Check the path and its permissions",
                    self.url
                )
            }),
            Location::Bucket { cloud, name, prefix } => {
                let endpoint = self.endpoint.as_deref().map(parse_endpoint).transpose()?;
                let backend = match cloud {
                    Cloud::S3 => self.s3(name, endpoint, environment, needs),
                    Cloud::Google => self.google(name, endpoint, environment, needs),
                    Cloud::Azure => self.azure(name, endpoint, environment),
                };
                Ok(Backend { prefix, ..backend? })
            }
        }
    }

    fn s3(
        &self,
        bucket: String,
        endpoint: Option<&str>,
        environment: Environment,
        needs: BucketNeeds,
    ) -> Result<Backend, String> {
        let mut builder = AmazonS3Builder::new()
            .with_bucket_name(&bucket)
            .with_retry(RETRIES)
            .with_virtual_hosted_style_request(self.virtual_hosted)
            .with_disable_bulk_delete(needs.single_deletes);
        if let Some(endpoint) = endpoint {
            let host = format!("://{bucket}.");
            let adds_bucket = self.virtual_hosted && !endpoint.contains(&host);
            let endpoint = endpoint.replacen("://", &host, adds_bucket.into());
            parse_endpoint(&endpoint)
                .map_err(|_| "remote.storage.virtual.hosted needs a host name in remote.storage.endpoint")?;
            builder = builder.with_endpoint(endpoint).with_allow_http(true);
        }
        if needs.checksums {
            builder = builder.with_checksum_algorithm(Checksum::SHA256);
        }
        if let Some(key) = &self.kms_key_id {
            builder = builder.with_sse_kms_encryption(key);
        }
        let variable = |name| Some((name, environment(name)?));
        let region = self.region.clone().map(|region| ("remote.storage.region", region));
        if let Some((source, region)) =
            region.or_else(|| variable("AWS_REGION")).or_else(|| variable("AWS_DEFAULT_REGION"))
        {
            if !is_name(&region) {
                return Err(format!("{source} \"{region}\" is invalid: use a name such as eu-west-1"));
            }
            builder = builder.with_region(region);
        }
        let mut secrets = Vec::new();
        if let Some(keys) = AwsKeys::find(self.credentials_file.as_deref(), environment)? {
            builder = builder.with_access_key_id(&keys.id).with_secret_access_key(&keys.secret);
            if let Some(token) = &keys.token {
                builder = builder.with_token(token);
            }
            secrets.extend(keys.token.into_iter().chain([keys.secret, keys.id]));
        } else {
            self.require_instance_role(
                "set remote.storage.credentials.file, or AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY",
            )?;
            for (key, value) in role_settings(AWS_ROLE_VARIABLES, environment) {
                builder = builder.with_config(key, value);
            }
        }
        let store = builder.with_http_connector(self.pool(endpoint, environment)?).build();
        Ok(Backend { secrets: secrets.into(), ..Backend::new(store.map_err(|error| self.unusable(&error))?) })
    }

    fn google(
        &self,
        bucket: String,
        endpoint: Option<&str>,
        environment: Environment,
        needs: BucketNeeds,
    ) -> Result<Backend, String> {
        let mut builder = GoogleCloudStorageBuilder::new()
            .with_disable_bulk_delete(needs.single_deletes)
            .with_bucket_name(bucket)
            .with_retry(RETRIES);
        if let Some(endpoint) = endpoint {
            builder = builder.with_base_url(endpoint);
        }
        match &self.credentials_file {
            Some(path) => builder = builder.with_service_account_key(read_text(path)?),
            None => {
                self.require_instance_role("set remote.storage.credentials.file to a service account key")?
            }
        }
        let store = builder.with_http_connector(self.pool(endpoint, environment)?).build();
        // The JSON parser's error may quote the file.
        store.map(Backend::new).map_err(|error| match &self.credentials_file {
            Some(path) => file_error(
                path,
                "is not a service account key: use the JSON file with private_key, private_key_id and client_email",
            ),
            None => self.unusable(&error),
        })
    }

    fn azure(
        &self,
        container: String,
        endpoint: Option<&str>,
        environment: Environment,
    ) -> Result<Backend, String> {
        const NAME: &str = "azure_storage_account_name";
        const KEY: &str = "azure_storage_account_key";
        const SAS: &str = "azure_storage_sas_token";
        let path = self.credentials_file.as_deref().ok_or_else(|| {
            self.no_credentials(&format!(
                "set remote.storage.credentials.file to a file with {NAME} and {KEY}"
            ))
        })?;
        let file = KeyFile::read(path)?;
        let account = file.required(NAME)?;
        if !is_name(&account) {
            return Err(file_error(path, &format!("has an invalid {NAME}: use only letters and digits")));
        }
        let mut builder = MicrosoftAzureBuilder::new()
            .with_account(&account)
            .with_container_name(&container)
            .with_retry(RETRIES);
        if let Some(endpoint) = endpoint {
            builder = builder.with_endpoint(endpoint.to_owned()).with_allow_http(true);
        }
        let (key, pool, mut sas_deleter) = (file.optional(KEY)?, self.pool(endpoint, environment)?, None);
        if let Some(key) = &key {
            builder = builder.with_access_key(key);
        } else if let Some(token) = file.optional(SAS)? {
            if !token.contains("sig=") || token.contains("://") {
                return Err(file_error(
                    path,
                    &format!("has an invalid {SAS}: use the part of the SAS URL after the \"?\""),
                ));
            }
            let service =
                endpoint.map_or_else(|| format!("https://{account}.blob.core.windows.net"), str::to_owned);
            let container = format!("{service}/{container}?{}", token.trim_start_matches('?')).parse().ok();
            sas_deleter =
                container.map(|container| SasDeleter { client: pool.client.clone(), container }.into());
            builder = builder.with_config(AzureConfigKey::SasKey, token);
        } else {
            self.require_instance_role(&format!("add {KEY} or {SAS} to remote.storage.credentials.file"))?;
            for (key, value) in role_settings(AZURE_ROLE_VARIABLES, environment) {
                builder = builder.with_config(key, value);
            }
        }
        // The base64 decoder's error quotes a character of the key.
        let store = builder.with_http_connector(pool).build().map_err(|error| match key {
            Some(_) => file_error(path, &format!("has an {KEY} that is not base64: copy the value again")),
            None => self.unusable(&error),
        })?;
        Ok(Backend { secrets: key.into_iter().collect(), sas_deleter, ..Backend::new(store) })
    }

    fn pool(&self, endpoint: Option<&str>, environment: Environment) -> Result<ConnectionPool, String> {
        let is_plaintext = endpoint.is_some_and(|endpoint| endpoint.starts_with("http://"));
        ConnectionPool::new(
            self.ca_file.as_deref(),
            !is_plaintext || self.instance_role,
            proxies(self.proxy.as_deref(), environment)?,
        )
    }

    fn require_instance_role(&self, remedy: &str) -> Result<(), String> {
        if self.instance_role {
            return Ok(());
        }
        Err(self.no_credentials(&format!(
            "{remedy}. To use the role of the instance or pod instead, set remote.storage.instance.role=true"
        )))
    }

    fn no_credentials(&self, remedy: &str) -> String {
        format!("remote.storage.url \"{}\" needs credentials: {remedy}", self.url)
    }

    fn unusable(&self, error: &object_store::Error) -> String {
        format!("remote.storage.url \"{}\" cannot be used: {error}", self.url)
    }
}

/// Returns the variables among `names` that are set, as a builder's settings.
fn role_settings<K: std::str::FromStr>(names: &[&str], environment: Environment) -> Vec<(K, String)> {
    names
        .iter()
        .filter_map(|name| Some((name.to_ascii_lowercase().parse().ok()?, environment(name)?)))
        .collect()
}

fn directory(path: &Path, marks: &[DirectoryMark]) -> io::Result<Backend> {
    let directory = Some(StoreDirectory::open(path, marks)?);
    let store = LocalFileSystem::new_with_prefix(path)?.with_fsync(true).with_automatic_cleanup(true);
    Ok(Backend { directory, ..Backend::new(store) })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn build_s3(variables: &[(&str, &str)]) -> Result<Backend, String> {
        let endpoint = Some("http://127.0.0.1:1".to_owned());
        let options = StoreOptions { url: "s3://bucket".to_owned(), endpoint, ..StoreOptions::default() };
        options.build(
            &|name| variables.iter().find(|(key, _)| *key == name).map(|(_, value)| (*value).into()),
            BucketNeeds::default(),
        )
    }

    #[test]
    fn s3_needs_both_keys_from_the_environment() {
        let (id, secret) = (("AWS_ACCESS_KEY_ID", "id"), ("AWS_SECRET_ACCESS_KEY", "secret"));
        let backend = build_s3(&[id, secret, ("AWS_SESSION_TOKEN", "token")]).unwrap();
        assert_eq!(*backend.secrets, ["token", "secret", "id"]);
        assert!(build_s3(&[id, secret, ("AWS_REGION", "a b")]).err().unwrap().contains("AWS_REGION"));
        assert!(build_s3(&[id]).err().unwrap().contains("set both"));
        assert!(build_s3(&[secret, (id.0, "a\nb")]).err().unwrap().contains("printable ASCII"));
        assert!(build_s3(&[]).err().unwrap().contains("remote.storage.instance.role=true"));
    }

    #[test]
    fn the_builders_know_every_role_variable() {
        let set = |_: &str| Some(String::new());
        let aws = role_settings::<object_store::aws::AmazonS3ConfigKey>(AWS_ROLE_VARIABLES, &set);
        let azure = role_settings::<object_store::azure::AzureConfigKey>(AZURE_ROLE_VARIABLES, &set);
        assert_eq!((aws.len(), azure.len()), (AWS_ROLE_VARIABLES.len(), AZURE_ROLE_VARIABLES.len()));
    }
}
