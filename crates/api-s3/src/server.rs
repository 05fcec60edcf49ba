//! Serves S3 on a listener, and static websites on that listener or their own.

use std::io;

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

/// Serves S3 on `listener` until `shutdown`, then drains: idle connections are closed at once, requests under way
/// have [`crate::S3Limits::drain`] to end.
///
/// # Errors
/// When the listener is unusable from the start. Failures to accept a single connection are survived.
pub fn serve(
    listener: Listener,
    config: S3Config,
    shutdown: BoxFuture<'static, ()>,
) -> BoxFuture<'static, io::Result<()>> {
    Box::pin(serve_until(listener, config, shutdown))
}

/// Most headers of a request: as many as user metadata can have, with names of two letters, and the usual ones.
const MAX_HEADERS: usize = types::limits::USER_METADATA_MAX_BYTES / 2 + front::HYPER_MAX_HEADERS;

async fn serve_until(
    listener: Listener,
    mut config: S3Config,
    shutdown: BoxFuture<'static, ()>,
) -> io::Result<()> {
    let address = listener.local_addr()?;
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
    let bucket_logs = config.bucket_logs.clone();
    let website_listener = config.website.listener.take();
    let other_faces = std::mem::take(&mut config.other_faces);
    let service = Service::new(config);
    let (shared, shutdown) = (service.shared.clone(), shutdown.shared());
    let websites = website_listener.map(|listener| {
        // Visitors have an admission of their own, and cannot take the connections of the API.
        let limits = Limits { max_connections: limits.max_connections.div_ceil(2), ..limits };
        // Anonymous requests get half of the places, and this listener has no others.
        let config =
            PipelineConfig { max_in_flight: 2 * pipeline.max_in_flight, ..pipeline.clone() };
        let pipeline = Pipeline::new(WebsiteFace::on_own_listener(shared.clone()), config);
        pipeline.serve(listener, limits, TOO_MANY, shutdown.clone().boxed())
    });
    let mut pipeline = Pipeline::new(service, pipeline);
    // This face claims first: no API may answer on a website's host.
    if !shared.config.website.domains.is_empty() {
        pipeline = pipeline.with_face(WebsiteFace::on_s3_listener(shared));
    }
    let pipeline = other_faces.into_iter().fold(pipeline, Pipeline::with_boxed_face);
    tracing::info!(%address, "serving S3");
    let s3 = pipeline.serve(listener, limits, TOO_MANY, shutdown.boxed());
    futures::future::join_all([s3].into_iter().chain(websites)).await;
    if let Some(logs) = bucket_logs {
        logs.flush().await;
    }
    Ok(())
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
