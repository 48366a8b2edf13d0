//! The wheel's pytest plugin keeps every test away from the developer's own endpoint, and leaves no server behind.

use anyhow::ensure;
use kms_harness::calls::SETTLED;
use kms_harness::interop::python;
use kms_harness::programs::shell;
use kms_harness::scratch::Scratch;
use kms_harness::summary::skipped;
use kms_harness::wait::until;
use std::fs;
use std::net::{TcpListener, TcpStream};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/..");

/// The wheel has empty programs, because compressing the real ones is slow. The plugin finds `kmsd` on the PATH.
const INSTALL: &str = "touch kmsd kmsctl
    wheel=$(python -B $repository/packaging/make_wheel.py . 1.0 2.17 .)
    python -m pip install --quiet --no-index --disable-pip-version-check --target site $wheel";

/// Both files create their client when they are imported.
const CONFTEST: &str = "import boto3\nearly = boto3.client('kms')\n";
const TESTS: &str = "
import boto3, conftest, os, pathlib, signal
kms = boto3.client('kms')

def test_deletion(concord_kms):
    kms.schedule_key_deletion(KeyId=conftest.early.create_key()['KeyMetadata']['KeyId'])

def test_kill(concord_kms):
    pathlib.Path('endpoint').write_text(kms.meta.endpoint_url)
    os.kill(os.getpid(), signal.SIGKILL)

def test_own_settings():
    assert kms.meta.endpoint_url == os.environ['AWS_ENDPOINT_URL']
";

#[tokio::test(flavor = "multi_thread")]
#[ignore = "long tier"]
async fn client_from_an_import_reaches_the_server_or_its_test_fails() -> anyhow::Result<()> {
    if python().is_none() {
        skipped("the pytest plugin", "CONCORD_PYTHON is not set");
        return Ok(());
    }
    let mut scratch = Scratch::new("pytest")?;
    let folder = scratch.path();
    shell(folder, &format!("repository={REPOSITORY:?}\n{INSTALL}")).await?;
    fs::write(folder.join("conftest.py"), CONFTEST)?;
    fs::write(folder.join("test_it.py"), TESTS)?;

    // This listener stands for the developer's real endpoint.
    let real = TcpListener::bind("127.0.0.1:0")?;
    let settings = format!(
        "export PYTHONPATH=$PWD/site AWS_ENDPOINT_URL=http://{} AWS_DEFAULT_REGION=us-east-1 AWS_ACCESS_KEY_ID=real \
         AWS_SECRET_ACCESS_KEY=real",
        real.local_addr()?
    );
    let pytest = async |arguments: &str| {
        let script = format!("{settings}\npython -B -m pytest -p no:cacheprovider {arguments} 2>&1 || true");
        shell(folder, &script).await
    };

    let printed = pytest("test_it.py -k 'not kill'").await?;
    assert!(printed.contains("Set concord_kms = true"), "{printed}");
    assert!(printed.contains("1 passed, 1 deselected, 1 error"), "{printed}");

    let printed = pytest(&format!("{REPOSITORY:?}/examples/pytest")).await?;
    assert!(printed.contains("2 passed"), "{printed}");

    let printed = pytest("--concord-kms -v test_it.py").await?;
    assert!(printed.contains("test_deletion PASSED"), "{printed}");
    let endpoint = fs::read_to_string(folder.join("endpoint"))?.replace("http://", "");
    until("the killed session's server to stop", SETTLED, || async {
        ensure!(TcpStream::connect(&endpoint).is_err(), "it still listens");
        Ok(())
    })
    .await?;

    real.set_nonblocking(true)?;
    assert!(real.accept().is_err(), "a test has called the real endpoint");
    scratch.passed();
    Ok(())
}
