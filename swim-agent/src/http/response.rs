//! HTTP responses, and the headers of each kind of page.

use hyper::StatusCode;
use hyper::header::{ALLOW, HeaderValue};

pub(crate) type Response = hyper::Response<String>;
type Header = (&'static str, &'static str);

pub(super) fn ok(headers: &[Header], body: impl Into<String>) -> Response {
    let mut response = Response::new(body.into());
    for (name, value) in headers {
        response.headers_mut().insert(*name, HeaderValue::from_static(value));
    }
    response
}

/// `reason` may contain text from the request, so the headers tell browsers that the body is plain text.
pub(super) fn error(status: StatusCode, reason: &str) -> Response {
    let text = if reason.is_empty() { format!("{status}\n") } else { format!("{status}: {reason}\n") };
    let mut response = ok(&[PLAIN_TEXT, NO_SNIFFING], text);
    *response.status_mut() = status;
    response
}

pub(super) fn not_allowed(allowed: &'static str) -> Response {
    let mut response = error(StatusCode::METHOD_NOT_ALLOWED, "");
    response.headers_mut().insert(ALLOW, HeaderValue::from_static(allowed));
    response
}

pub(super) const HTML: &[Header] = &[
    ("content-type", "text/html; charset=utf-8"),
    ("content-security-policy", POLICY),
    ("referrer-policy", "no-referrer"),
    NO_CACHE,
    NO_SNIFFING,
];
pub(super) const TEXT: &[Header] = &[PLAIN_TEXT, NO_CACHE, NO_SNIFFING];
pub(super) const CSS: &[Header] = &[("content-type", "text/css; charset=utf-8"), NO_CACHE, NO_SNIFFING];
pub(super) const JAVASCRIPT: &[Header] = &[("content-type", "text/javascript; charset=utf-8"), NO_CACHE, NO_SNIFFING];
/// Prometheus refuses lists of targets with any other content type.
pub(super) const JSON: &[Header] = &[("content-type", "application/json"), NO_CACHE, NO_SNIFFING];
pub(super) const TEXT_FORMAT: &[Header] = &[("content-type", "text/plain; version=0.0.4; charset=utf-8")];

const PLAIN_TEXT: Header = ("content-type", "text/plain; charset=utf-8");
/// Keeps browsers from caching a page. Otherwise, they could still show the old version of the page after an upgrade.
const NO_CACHE: Header = ("cache-control", "no-store");
/// Tells browsers to trust the content type. Otherwise, they may guess from the contents that plain text is a page or a
/// script, and run it.
const NO_SNIFFING: Header = ("x-content-type-options", "nosniff");
/// Lets the page load scripts, styles and data only from the agent, images only from `data:` URLs, and nothing else,
/// such as fonts. It also forbids scripts and styles that are written into the page itself, because a member's name
/// could contain a script.
const POLICY: &str = "default-src 'none'; connect-src 'self'; img-src data:; script-src 'self'; style-src 'self'; \
                      base-uri 'none'; form-action 'none'; frame-ancestors 'none'";
