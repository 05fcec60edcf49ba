//! Asks the gate what the visitor may do, so that a page offers nothing else.
//!
//! An offer grants nothing, because the face decides each request. So the answer in doubt is yes.

use std::collections::BTreeMap;

use serde::Serialize;

use crate::problem::Problem;
use crate::visit::Visit;

/// A visitor who may do one of these with any table can use the section.
const TABLE_ACTIONS: [&str; 8] = [
    "dynamodb:ListTables",
    "dynamodb:ListBackups",
    "dynamodb:CreateTable",
    "dynamodb:DescribeTable",
    "dynamodb:GetItem",
    "dynamodb:PutItem",
    "dynamodb:Query",
    "dynamodb:Scan",
];
const QUEUE_ACTIONS: [&str; 7] = [
    "sqs:ListQueues",
    "sqs:CreateQueue",
    "sqs:GetQueueAttributes",
    "sqs:SendMessage",
    "sqs:ReceiveMessage",
    "sqs:PurgeQueue",
    "sqs:DeleteQueue",
];

/// The entries of the menu that depend on policies. Everyone gets Buckets, which a bucket's own policy may open, and
/// Access, which explains denials.
#[derive(Clone, Copy, Serialize)]
pub(crate) struct MenuOffers {
    tables: bool,
    queues: bool,
    usage: bool,
}

impl MenuOffers {
    pub(crate) const ALL: Self = Self { tables: true, queues: true, usage: true };
}

impl Visit {
    /// Whether a page offers `action` on the resource `arn`.
    ///
    /// * An `arn` that ends with `*` asks about any one resource that begins like it.
    /// * A condition on the request or on the object counts as met. One on the visitor or its address is tested.
    /// * A site that takes no writes offers none.
    ///
    /// It fails only without a login.
    pub(crate) async fn may(&self, action: &str, arn: &str) -> Result<bool, Problem> {
        self.may_any(&[action], arn).await
    }

    /// [`Self::may`] for several actions with one look-up. The keys lack the service, so a template writes `may.PutObject`.
    pub(crate) async fn may_each<'a>(
        &self,
        actions: &[&'a str],
        arn: &str,
    ) -> Result<BTreeMap<&'a str, bool>, Problem> {
        let answers = self.prospects(actions, arn).await?;
        let names = actions.iter().map(|action| action.rsplit(':').next().unwrap_or(action));
        Ok(names.zip(answers).collect())
    }

    /// Whether [`Self::may`] holds for at least one of `actions`.
    pub(crate) async fn may_any(&self, actions: &[&str], arn: &str) -> Result<bool, Problem> {
        Ok(self.prospects(actions, arn).await?.contains(&true))
    }

    pub(crate) async fn menu_offers(&self) -> Result<MenuOffers, Problem> {
        let region = self.config.control.gate.region();
        let any_queue = format!("arn:aws:sqs:{region}:{}:*", self.login()?.who.account);
        let (tables, queues, usage) = futures::try_join!(
            self.may_any(&TABLE_ACTIONS, "*"),
            self.may_any(&QUEUE_ACTIONS, &any_queue),
            self.may("ce:GetCostAndUsage", "*"),
        )?;
        Ok(MenuOffers { tables, queues, usage: usage || self.is_operator() })
    }

    async fn prospects(&self, actions: &[&str], arn: &str) -> Result<Vec<bool>, Problem> {
        let principal = self.login()?.key.principal();
        let context = self.context();
        let client = front::client_keys(&self.head.headers);
        let gate = &self.config.control.gate;
        let answers = gate.prospects(&principal, &context, client, actions, arn).await;
        // The request itself then reports the missing bucket or the outage.
        Ok(answers.unwrap_or_else(|_| vec![true; actions.len()]))
    }
}
