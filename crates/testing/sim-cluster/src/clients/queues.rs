//! The clients of SQS. A message arrives until it is deleted, and never afterwards. It does not arrive twice within its
//! visibility timeout.

use std::collections::BTreeMap;
use std::time::Duration;

use registers::{Content, What};
use serde_json::{Value, json};

use super::{Answer, Clients, Served};
use crate::ledger::{Moment, RegisterKind};
use crate::site::Server;
use crate::{Checked, Finding};

const QUEUE: &str = "queue";
const VISIBILITY_TIME: Duration = Duration::from_secs(4);

/// A received message.
struct Delivery {
    content: Content,
    receipt: Value,
}

fn name(content: Content) -> String {
    content.0.to_string()
}

impl Clients {
    async fn sqs(&self, server: &Server, operation: &str, mut input: Value) -> Checked<Answer> {
        if let Some(url) = self.queue_url.get() {
            input["QueueUrl"] = url.clone();
        }
        self.call(server, "sqs", format!("AmazonSQS.{operation}"), input, &[]).await
    }

    pub(super) async fn create_queue(&self, server: &Server) -> Checked<Served> {
        let created = self.sqs(server, "CreateQueue", json!({"QueueName": QUEUE})).await?.success();
        Ok(created.map(|reply| drop(self.queue_url.set(reply.json()["QueueUrl"].clone()))))
    }

    pub(super) async fn send_message(&self, server: &Server) -> Checked {
        let content = Content(self.ledger.serial());
        let began = self.ledger.now();
        let answer = self.sqs(server, "SendMessage", json!({"MessageBody": name(content)})).await?;
        self.record(RegisterKind::Message, &name(content), began, What::Put(content), &answer);
        Ok(())
    }

    async fn receive(&self, server: &Server) -> Checked<Result<Vec<Delivery>, String>> {
        let began = self.ledger.now();
        let input =
            json!({"MaxNumberOfMessages": 10, "VisibilityTimeout": VISIBILITY_TIME.as_secs()});
        let reply = match self.sqs(server, "ReceiveMessage", input).await?.success() {
            Ok(response) => response.json(),
            Err(why) => return Ok(Err(why)),
        };
        let delivery = |message: &Value| {
            let body = message["Body"].as_str().and_then(|body| body.parse().ok());
            let content = Content(body.unwrap_or_default());
            self.check_hidden(content, began)?;
            self.ledger.done(
                RegisterKind::Message,
                &name(content),
                began,
                What::Saw(Some(content)),
            );
            Ok(Delivery { content, receipt: message["ReceiptHandle"].clone() })
        };
        let messages = reply["Messages"].as_array().into_iter().flatten();
        messages.map(delivery).collect::<Checked<_>>().map(Ok)
    }

    /// Fails if the receive that `began` then and an earlier one have both got the message within one visibility timeout.
    fn check_hidden(&self, content: Content, began: Moment) -> Checked {
        // The server counts whole milliseconds.
        let timeout = (VISIBILITY_TIME - Duration::from_millis(2)).as_micros() as u64;
        let history = self.ledger.history(RegisterKind::Message, &name(content));
        let last = history.iter().rfind(|event| matches!(event.what, What::Saw(Some(_))));
        match last.map(|last| self.ledger.now() - began.min(last.began)) {
            Some(span) if span < timeout && !self.site.had_wrong_clock.get() => {
                let evidence = format!("message {} arrived twice within {span} us", content.0);
                Err(Finding::new("a received message is hidden", evidence))
            }
            _ => Ok(()),
        }
    }

    /// Deletes most of what it receives, as a consumer that sometimes fails.
    pub(super) async fn consume_messages(&self, server: &Server) -> Checked {
        let deliveries = self.receive(server).await?.unwrap_or_default();
        for Delivery { content, receipt } in deliveries {
            if self.site.dice.happens(0.7) {
                let began = self.ledger.now();
                let answer =
                    self.sqs(server, "DeleteMessage", json!({"ReceiptHandle": receipt})).await?;
                self.record(
                    RegisterKind::Message,
                    &name(content),
                    began,
                    What::Delete(None),
                    &answer,
                );
            }
        }
        Ok(())
    }

    /// A message that does not arrive after its visibility timeout counts as absent.
    pub(super) async fn audit_queue(&self, server: &Server) -> Checked<Served> {
        self.site.sleep(VISIBILITY_TIME + Duration::from_secs(1)).await;
        let began = self.ledger.now();
        let input = json!({"AttributeNames": ["ApproximateNumberOfMessagesNotVisible"]});
        let are_some_hidden = match self.sqs(server, "GetQueueAttributes", input).await?.success() {
            Ok(reply) => reply.json()["Attributes"]["ApproximateNumberOfMessagesNotVisible"] != "0",
            Err(why) => return Ok(Err(why)),
        };
        let mut messages = BTreeMap::new();
        loop {
            let known = messages.len();
            match self.receive(server).await? {
                Ok(deliveries) => {
                    messages.extend(deliveries.iter().map(|it| (name(it.content), it.content)))
                }
                Err(why) => return Ok(Err(why)),
            }
            if messages.len() == known {
                break;
            }
        }
        // A clock that was ahead has hidden its messages for that much longer, so their fate is unknown.
        if !(are_some_hidden && self.site.had_wrong_clock.get()) {
            self.ledger.listed(RegisterKind::Message, began, &messages);
        }
        Ok(Ok(()))
    }
}
