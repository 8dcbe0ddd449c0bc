//! `quorumlite console`: serves the web console for a data directory.

use std::io::{self, Write};

use serde_json::json;

use crate::args::NodeArgs;
use crate::connect::NodeConnection;
use crate::failure::Failure;
use crate::system;

/// Prints the console's URL, and serves it until a shutdown signal arrives or the node is gone.
pub fn console(args: NodeArgs, port: u16, json: bool) -> Result<(), Failure> {
    let connection = NodeConnection::existing(&args.dir, &args.node)?;
    let serve = async {
        let console = connection.node.console(port).await?;
        let url = &console.url;
        if json {
            writeln!(io::stdout(), "{}", json!({ "url": url }))?
        } else {
            writeln!(io::stdout(), "{url}")?
        }
        Err::<(), Failure>(console.disconnected().await.into())
    };
    let served: Result<(), Failure> = connection.threads.block_on(async {
        let shutdown_signal = system::shutdown_signal()?;
        tokio::select! {
            failed = serve => failed,
            () = shutdown_signal => Ok(()),
        }
    });
    served.and(connection.close())
}
