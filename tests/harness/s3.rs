//! A bucket on a real S3 server, behind a proxy that counts and injects faults. Everything listens on loopback.

mod proxy;
mod rules;
mod server;

use std::process::Command;
use std::sync::LazyLock;

use logmesh_bucket::{Access, Bucket, Keys};
use tokio::runtime::{Builder, Runtime};

use self::proxy::Proxy;
pub use self::proxy::{Fault, Request, Traffic};
pub use self::rules::{Class, Lock};
pub use self::server::is_seaweedfs;
use self::server::{KEY_ID, SECRET};
use super::{Certificate, binary};

/// An empty bucket of its own for a test. Dropping it deletes its large objects.
pub struct S3 {
    name: String,
    proxy: Proxy,
    /// Bypasses the proxy.
    direct: Bucket,
}

impl S3 {
    /// Creates a bucket. The first call installs and starts the server, which ends with the tests.
    pub fn start() -> Self {
        Self::create(None)
    }

    /// Like [`S3::start`], with TLS at the proxy.
    pub fn start_secure(certificate: &Certificate) -> Self {
        Self::create(Some(certificate))
    }

    fn create(certificate: Option<&Certificate>) -> Self {
        let (address, name) = server::new_bucket();
        let location = format!("s3://{name}").parse().expect("the name is valid");
        let direct = Bucket::open(&location, &access(format!("http://{address}"))).expect("there are keys");
        Self { proxy: Proxy::start(address, certificate.map(Certificate::server)), name, direct }
    }

    /// Returns `s3://BUCKET/PREFIX`.
    pub fn location(&self, prefix: &str) -> String {
        format!("s3://{}/{prefix}", self.name)
    }

    /// Returns the address of the proxy.
    pub fn endpoint(&self) -> &str {
        self.proxy.url()
    }

    /// Returns the keys and the endpoint as environment variables, for nodes and commands.
    pub fn variables(&self) -> [(&'static str, &str); 3] {
        [("AWS_ACCESS_KEY_ID", KEY_ID), ("AWS_SECRET_ACCESS_KEY", SECRET), ("AWS_ENDPOINT_URL", self.endpoint())]
    }

    /// Returns the keys and the endpoint for [`Bucket::open`].
    pub fn access(&self) -> Access {
        access(self.endpoint().into())
    }

    /// Returns the command `logmesh` with [`S3::variables`], and without the settings of this process.
    pub fn logmesh(&self) -> Command {
        let mut command = Command::new(binary());
        super::node::without_settings(&mut command);
        command.envs(self.variables());
        command
    }

    /// Panics if a text, such as a log, contains one of the keys.
    pub fn assert_no_keys(&self, text: &str) {
        assert!(!text.contains(KEY_ID) && !text.contains(SECRET), "a key appears in: {text}");
    }

    /// Sets the fault for all further requests.
    pub fn set_fault(&self, fault: Fault) {
        self.proxy.set_fault(fault);
    }

    /// Moves the objects below a directory to a storage class, as a lifecycle rule does. An upload moves an object back.
    pub fn move_to(&self, prefix: &str, class: Class) {
        let keys = self.keys(prefix);
        self.proxy.change_rules(|rules| rules.classes.extend(keys.into_iter().map(|key| (key, class))));
    }

    /// Lets the bucket report a rule for replication, with a header of Google Cloud Storage.
    pub fn hide_copies(&self) {
        self.proxy.change_rules(|rules| rules.hides_copies = true);
    }

    /// Turns on Object Lock.
    pub fn lock(&self, lock: Lock) {
        self.proxy.change_rules(|rules| rules.lock = Some(lock));
    }

    /// Returns the requests that have reached the proxy, including refused ones.
    pub fn traffic(&self) -> Traffic {
        self.proxy.traffic(false)
    }

    /// Like [`S3::traffic`], and starts counting again.
    pub fn take_traffic(&self) -> Traffic {
        self.proxy.traffic(true)
    }

    /// Returns the whole keys below a directory. Like the following functions, it bypasses the proxy.
    pub fn keys(&self, prefix: &str) -> Vec<String> {
        wait(self.direct.list(prefix)).expect("the server lists").into_iter().map(|listed| listed.name).collect()
    }

    /// Reads an object.
    pub fn get(&self, key: &str) -> Vec<u8> {
        wait(self.direct.get(key)).expect("the object exists").into()
    }

    /// Writes or replaces an object.
    pub fn put(&self, key: &str, bytes: &[u8]) {
        wait(self.direct.put(key, bytes.to_vec().into())).expect("the server stores");
    }

    /// Deletes an object.
    pub fn delete(&self, key: &str) {
        wait(self.direct.delete(key)).expect("the server deletes");
    }
}

impl Drop for S3 {
    fn drop(&mut self) {
        let direct = self.direct.with_patience(logmesh_bucket::Patience::QUICK);
        for listed in wait(direct.list("")).unwrap_or_default().iter().filter(|listed| listed.bytes > 100_000) {
            let _ = wait(direct.delete(&listed.name));
        }
    }
}

/// Runs an operation of a [`Bucket`] to its end.
pub fn wait<T>(operation: impl Future<Output = T>) -> T {
    static RUNTIME: LazyLock<Runtime> =
        LazyLock::new(|| Builder::new_multi_thread().worker_threads(1).enable_all().build().expect("threads start"));
    RUNTIME.block_on(operation)
}

fn access(endpoint: String) -> Access {
    Access { endpoint: Some(endpoint), keys: Some(Keys::new(KEY_ID, SECRET)), ..Access::default() }
}
