//! Serves S3 on a listener, and static websites on that listener or their own.

use std::sync::Arc;

use front::{Limits, Listener, Pipeline, PipelineConfig};
use futures::FutureExt as _;
use futures::future::BoxFuture;

use crate::config::S3Config;
use crate::service::Service;
use crate::website::WebsiteFace;

/// What a client gets when there are too many connections.
const TOO_MANY: &[u8] = b"HTTP/1.1 503 Slow Down\r\nContent-Type: application/xml\r\nConnection: close\r\n\
Retry-After: 1\r\nContent-Length: 148\r\n\r\n<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n<Error><Code>SlowDown\
</Code><Message>Please reduce your request rate.</Message><Resource>/</Resource></Error>";

/// Most headers of a request: as many as user metadata can have, with names of two letters, and the usual ones.
const MAX_HEADERS: usize = types::limits::USER_METADATA_MAX_BYTES / 2 + front::HYPER_MAX_HEADERS;

/// The faces of the S3 listener and of the website listener, ready to serve.
pub struct S3Server {
    pipeline: Arc<Pipeline>,
    websites: Option<(Listener, Arc<Pipeline>)>,
    limits: Limits,
}

impl S3Server {
    /// Builds the pipelines. Install the metrics recorder first.
    pub fn new(mut config: S3Config) -> Self {
        let limits = Limits {
            max_connections: config.limits.max_connections,
            queues_excess: false,
            max_age: None,
            max_head_bytes: config.limits.max_head_bytes,
            max_headers: MAX_HEADERS,
            header_timeout: config.limits.header_timeout,
            write_idle: config.limits.write_idle,
            drain: config.limits.drain,
        };
        let pipeline = PipelineConfig {
            runtime: config.runtime.clone(),
            max_in_flight: config.limits.max_in_flight,
            admission_wait: config.limits.admission_wait,
            throttle: Some(config.engine.throttle().clone()),
            slow_request: config.limits.slow_request,
            trusted_proxies: config.trusted_proxies.clone(),
            audit: config.gate.audit_sink(),
            traffic: config.traffic.clone(),
        };
        let website_listener = config.website.listener.take();
        let other_faces = std::mem::take(&mut config.other_faces);
        let service = Service::new(config);
        let shared = service.shared.clone();
        let websites = website_listener.map(|listener| {
            // Anonymous requests get half of the places, and this listener has no others.
            let config =
                PipelineConfig { max_in_flight: 2 * pipeline.max_in_flight, ..pipeline.clone() };
            let face = WebsiteFace::on_own_listener(shared.clone());
            (listener, Arc::new(Pipeline::new(face, config)))
        });
        let mut pipeline = Pipeline::new(service, pipeline);
        // This face claims first: no API may answer on a website's host.
        if !shared.config.website.domains.is_empty() {
            pipeline = pipeline.with_face(WebsiteFace::on_s3_listener(shared));
        }
        let pipeline = Arc::new(other_faces.into_iter().fold(pipeline, Pipeline::with_boxed_face));
        Self { pipeline, websites, limits }
    }

    /// The pipeline of the S3 listener. Callers in this process share its admission, budgets and meters.
    pub fn pipeline(&self) -> Arc<Pipeline> {
        self.pipeline.clone()
    }

    /// Serves S3 on `listener` until `shutdown`, then drains: idle connections are closed at once, requests under way
    /// have [`crate::S3Limits::drain`] to end. The caller then flushes [`S3Config::bucket_logs`].
    pub async fn serve(self, listener: Listener, shutdown: BoxFuture<'static, ()>) {
        let (limits, shutdown) = (self.limits, shutdown.shared());
        let websites = self.websites.map(|(listener, pipeline)| {
            // Visitors have an admission of their own, and cannot take the connections of the API.
            let limits = Limits { max_connections: limits.max_connections.div_ceil(2), ..limits };
            pipeline.serve(listener, limits, TOO_MANY, shutdown.clone().boxed())
        });
        if let Ok(address) = listener.local_addr() {
            tracing::info!(%address, "serving S3");
        }
        let s3 = self.pipeline.serve(listener, limits, TOO_MANY, shutdown.boxed());
        futures::future::join_all([s3].into_iter().chain(websites)).await;
    }
}

#[cfg(test)]
mod tests {
    #[test]
    fn the_canned_refusal_says_its_length() {
        let text = std::str::from_utf8(super::TOO_MANY).expect("UTF-8");
        let (head, body) = text.split_once("\r\n\r\n").expect("a head");
        assert!(
            head.contains(&format!("Content-Length: {}\r\n", body.len()))
                || head.ends_with(&format!("Content-Length: {}", body.len())),
            "{}",
            body.len()
        );
    }
}
