//! The three kinds of sinks behind one door, which gives each call a deadline.

mod bucket;
mod database_url;
mod postgres;
mod webhook;

use std::time::Duration;

use futures::future::BoxFuture;
use kv::Kv;
use runtime::{off_the_runtime, timeout};
use types::AccountId;
use usage::model::Hour;

use self::bucket::BucketSink;
use self::database_url::DatabaseUrl;
use self::postgres::PostgresSink;
use self::webhook::WebhookSink;
use crate::dataset::{Dataset, Row};
use crate::encode::json_page;
use crate::error::SinkError;
use crate::handle::Reports;
use crate::record::{FileFormat, Report, SinkKind, SinkSecret};
use crate::rows::DATASETS;

/// For a connection, a test or a page. Two of them fit into a request to the admin listener.
const CALL_DEADLINE: Duration = Duration::from_secs(25);
const FILE_DEADLINE: Duration = Duration::from_secs(300);

/// A sink that takes rows as JSON arrays.
#[async_trait::async_trait]
trait PageSink: Send + Sync {
    async fn send_page(&self, dataset: &Dataset, rows: &str) -> Result<(), SinkError>;
}

pub(crate) struct OpenSink<'a> {
    reports: &'a Reports,
    receiver: Receiver<'a>,
}

enum Receiver<'a> {
    Files(BucketSink<'a>),
    Pages(Box<dyn PageSink>),
}

/// The sink that an operator's URL names, and its address without secrets.
pub(crate) async fn identify(
    kv: &dyn Kv,
    secret: &SinkSecret,
    format: Option<FileFormat>,
    owner: AccountId,
) -> Result<(SinkKind, String), SinkError> {
    let refused = |why| Err(SinkError::Unusable(why));
    match secret.url.split_once("://").unwrap_or_default() {
        ("s3", _) if secret.credential.is_some() => {
            refused("a bucket of this cluster needs no secret")
        }
        ("s3", path) => {
            let target = bucket::find(kv, path, format.unwrap_or_default(), owner).await?;
            let address = format!("s3://{}/{}", target.bucket, target.prefix);
            Ok((SinkKind::Bucket(target), address))
        }
        _ if format.is_some() => refused("--format is only for a bucket: s3://BUCKET/PREFIX"),
        ("postgres" | "postgresql", _) => {
            Ok((SinkKind::Postgres, DatabaseUrl::parse(secret)?.address()))
        }
        ("https" | "http", _) => {
            Ok((SinkKind::Webhook, secret.url.parse::<outbound::TargetUrl>()?.endpoint().origin()))
        }
        _ => refused(
            "a sink is s3://BUCKET/PREFIX, postgres://USER@HOST/DATABASE or https://HOST/PATH",
        ),
    }
}

impl<'a> OpenSink<'a> {
    pub(crate) async fn open(
        reports: &'a Reports,
        report: &'a Report,
        secret: &SinkSecret,
    ) -> Result<Self, SinkError> {
        let receiver = match &report.sink {
            SinkKind::Bucket(target) => Receiver::Files(BucketSink { reports, target }),
            SinkKind::Postgres => {
                let opening = Box::pin(PostgresSink::open(
                    &reports.outbound,
                    secret,
                    &*reports.runtime.clock,
                ));
                Receiver::Pages(Box::new(within(reports, CALL_DEADLINE, opening).await?))
            }
            SinkKind::Webhook => {
                let client = reports.outbound.clone();
                Receiver::Pages(Box::new(WebhookSink::new(client, &report.name, secret)?))
            }
        };
        Ok(Self { reports, receiver })
    }

    /// Goes the whole way of a delivery, without rows.
    pub(crate) async fn test(&self) -> Result<(), SinkError> {
        let test = async {
            match &self.receiver {
                Receiver::Files(sink) => sink.put_schema().await,
                Receiver::Pages(sink) => {
                    for dataset in DATASETS {
                        sink.send_page(dataset, "[]").await?;
                    }
                    Ok(())
                }
            }
        };
        within(self.reports, CALL_DEADLINE, Box::pin(test)).await
    }

    pub(crate) async fn send(
        &self,
        dataset: &Dataset,
        hour: Hour,
        mut rows: &[Row],
    ) -> Result<(), SinkError> {
        match &self.receiver {
            Receiver::Files(_) if rows.is_empty() => Ok(()),
            Receiver::Files(sink) => {
                within(self.reports, FILE_DEADLINE, Box::pin(sink.put_hour(dataset, hour, rows)))
                    .await
            }
            Receiver::Pages(sink) => {
                while !rows.is_empty() {
                    let page = off_the_runtime(|| json_page(dataset, &mut rows));
                    within(self.reports, CALL_DEADLINE, sink.send_page(dataset, &page)).await?;
                }
                Ok(())
            }
        }
    }
}

async fn within<T>(
    reports: &Reports,
    limit: Duration,
    call: BoxFuture<'_, Result<T, SinkError>>,
) -> Result<T, SinkError> {
    let ended = timeout(&*reports.runtime.clock, limit, call).await;
    ended.unwrap_or(Err(SinkError::TimedOut(limit.as_secs())))
}
