//! `node ok-to-stop`, and the count and the question that precede a command that gives up data.

use std::fmt::{self, Write as _};
use std::io::IsTerminal as _;

use anyhow::ensure;
use control::Operation;
use control::topology::losses::{DataLoss, OkToStop, StopVerdict};
use control::transport::client::ClientError;
use types::NodeId;

use super::CallArgs;
use crate::meta::confirmed;
use crate::output::{self, Render};

impl CallArgs {
    /// Fails unless the machine may stop.
    pub(super) fn ok_to_stop(self, id: Option<NodeId>) -> anyhow::Result<()> {
        let call = if id.is_some() { self } else { self.on_one_machine() };
        ensure!(call.run_for_reply(OkToStop { id })?.ok_to_stop, "the cluster needs this machine");
        Ok(())
    }

    /// Prints the result of `count` on standard error, asks if there is a terminal, and sends `request`.
    pub(super) fn give_up(
        self,
        count: impl Operation<Reply = DataLoss>,
        request: impl Operation<Reply: Render>,
    ) -> anyhow::Result<()> {
        output::progress("Counting the objects that depend on it.");
        let (text, is_harmless) = match self.ask(&count) {
            Ok(loss) => (loss.in_words(), loss.is_harmless()),
            // An older server cannot count, and an operator must still be able to ban a machine.
            Err(error) if error.is::<ClientError>() => {
                (format!("The objects could not be counted: {error}."), false)
            }
            Err(error) => return Err(error),
        };
        output::progress(&text);
        let must_ask = !is_harmless && std::io::stdin().is_terminal();
        ensure!(
            !must_ask || confirmed("Go on without the data that is stored there?")?,
            "nothing was changed"
        );
        self.run(request)
    }
}

impl Render for StopVerdict {
    fn render(&self, out: &mut String) -> fmt::Result {
        if self.ok_to_stop {
            return writeln!(out, "The machine may stop: the others serve all reads and writes.");
        }
        writeln!(out, "Do not stop the machine now:")?;
        self.reasons.iter().try_for_each(|reason| writeln!(out, "  * {reason}"))
    }
}
