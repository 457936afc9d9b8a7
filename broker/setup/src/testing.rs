//! Applies plans in unit tests.

use provision::{Executor, Host, Plan, RunOptions};
use runtime::process::block_on;

pub(crate) fn apply(host: &Host, plan: Plan) -> anyhow::Result<()> {
    let options = RunOptions {
        root: Some(host.root().into()),
        ..RunOptions::default()
    };
    block_on(async { Executor::new("test", &options).await?.finish(plan).await })
}
