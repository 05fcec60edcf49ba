//! Guards against web pages. A page in the operator's browser can send requests to this listener, and the endpoints without a token must not serve it.

use std::net::{IpAddr, SocketAddr};

use http::request::Parts;
use http::{StatusCode, header};

use crate::reply::Problem;

/// Refuses DNS rebinding on a loopback listener: a page can point its own name at the loopback address and then read the replies.
pub(crate) fn check_host(head: &Parts) -> Result<(), Problem> {
    if has_local_host(head) {
        return Ok(());
    }
    let message = "this listener is for this machine: ask for it as localhost or by its address";
    Err(Problem::new(StatusCode::MISDIRECTED_REQUEST, "misdirected_request", message))
}

/// Refuses a change that a page requests without a token. Browsers mark such requests with `Origin` or `Sec-Fetch-Site`.
pub(crate) fn check_not_from_page(head: &Parts) -> Result<(), Problem> {
    let by_page = head.headers.get_all("sec-fetch-site").iter().any(|site| site != "none");
    let message = if by_page || head.headers.contains_key(header::ORIGIN) {
        "web pages may not steer workers: use curl or another tool"
    } else if !has_local_host(head) {
        // After DNS rebinding a page has the same origin as the listener.
        "steer workers by the address of this listener, not by a name"
    } else {
        return Ok(());
    };
    Err(Problem::new(StatusCode::FORBIDDEN, "forbidden", message))
}

/// Whether the request has one `Host`, and that is an address or a loopback name.
fn has_local_host(head: &Parts) -> bool {
    let mut hosts = head.headers.get_all(header::HOST).iter();
    matches!((hosts.next(), hosts.next()), (Some(host), None) if host.to_str().is_ok_and(is_local_name))
}

fn is_local_name(host: &str) -> bool {
    let bracketed = host.strip_prefix('[').and_then(|host| host.strip_suffix(']'));
    if host.parse::<SocketAddr>().is_ok() || bracketed.unwrap_or(host).parse::<IpAddr>().is_ok() {
        return true;
    }
    let name = match host.split_once(':') {
        Some((name, port)) if port.bytes().all(|b| b.is_ascii_digit()) => name,
        Some(_) => return false,
        None => host,
    };
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    name == "localhost" || name.ends_with(".localhost")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn head(headers: &[(&str, &str)]) -> Parts {
        let request = headers
            .iter()
            .fold(http::Request::get("/"), |request, (name, value)| request.header(*name, *value));
        request.body(()).expect("a request").into_parts().0
    }

    #[test]
    fn only_addresses_and_loopback_names_are_local() {
        let passes = |host| check_host(&head(&[("host", host)])).is_ok();
        for host in [
            "127.0.0.1",
            "127.0.0.1:9001",
            "[::1]",
            "[::1]:9001",
            "localhost",
            "LocalHost:9001",
            "undercroft.localhost:9001",
            "10.0.0.1:80",
        ] {
            assert!(passes(host), "{host}");
        }
        for host in [
            "evil.example",
            "evil.example:9001",
            "127.0.0.1.evil.example",
            "localhost.evil.example",
            "[::1].evil.example",
            "localhost:evil",
            "x",
            "",
            ":9001",
        ] {
            assert!(!passes(host), "{host}");
        }
        assert!(check_host(&head(&[])).is_err());
    }

    #[test]
    fn pages_and_foreign_names_are_refused_and_tools_are_not() {
        let passes = |headers: &[(&str, &str)]| check_not_from_page(&head(headers)).is_ok();
        let local = ("host", "127.0.0.1:9001");
        assert!(passes(&[local]));
        assert!(passes(&[("host", "10.1.2.3:9001")]));
        assert!(passes(&[local, ("sec-fetch-site", "none")]));
        for bad in [
            &[local, ("origin", "http://evil.example")][..],
            &[local, ("origin", "null")],
            &[local, ("origin", "http://127.0.0.1:9001")],
            &[local, ("sec-fetch-site", "cross-site")],
            &[local, ("sec-fetch-site", "same-origin")],
            &[local, ("sec-fetch-site", "none"), ("sec-fetch-site", "cross-site")],
            &[("host", "evil.example:9001")],
            &[local, local],
            &[],
        ] {
            assert!(!passes(bad), "{bad:?}");
        }
    }
}
