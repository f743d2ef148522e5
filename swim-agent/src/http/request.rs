//! HTTP requests, and the parameters in their targets, which are encoded like HTML forms.

use std::borrow::Cow;

use hyper::header::HOST;
use hyper::http::request::Parts;
use percent_encoding::percent_decode_str;

/// A request without its body, which no page reads.
#[derive(Debug)]
pub(crate) struct Request(Parts);

impl Request {
    pub(super) fn new<B>(request: hyper::Request<B>) -> Self {
        Self(request.into_parts().0)
    }

    pub(super) fn method(&self) -> &str {
        self.0.method.as_str()
    }

    /// The value of `Host`. Empty if the header is missing: RFC 9112 demands it, but health checks in shell scripts
    /// often omit it.
    pub(crate) fn host(&self) -> Cow<'_, str> {
        self.0.headers.get(HOST).map(|host| String::from_utf8_lossy(host.as_bytes())).unwrap_or_default()
    }

    /// The decoded path, such as `/members`.
    pub(super) fn path(&self) -> Cow<'_, str> {
        percent_decode_str(self.0.uri.path()).decode_utf8_lossy()
    }

    /// The parameters of the request. All their names must be among `known`: a filter with a misspelt name would
    /// otherwise select every member.
    pub(super) fn parameters(&self, known: &[&str]) -> Result<Parameters, String> {
        let query = self.0.uri.query().unwrap_or_default();
        // form_urlencoded would replace the bytes that are not UTF-8, and the filter would silently select nobody.
        if let Some(parameter) = query.split('&').find(|it| percent_decode_str(it).decode_utf8().is_err()) {
            return Err(format!("{parameter:?} is not UTF-8 with percent-encoding; '%' itself is written %25"));
        }
        let parameters = Vec::from_iter(form_urlencoded::parse(query.as_bytes()).into_owned());
        match parameters.iter().find(|(name, _)| !known.contains(&name.as_str())) {
            Some((name, _)) => Err(format!("unknown parameter {name:?}; valid parameters: {}", known.join(", "))),
            None => Ok(Parameters(parameters)),
        }
    }
}

/// The decoded parameters, in the order in which the request has them.
#[derive(Debug)]
pub(super) struct Parameters(Vec<(String, String)>);

impl Parameters {
    /// All values of the parameter `name`.
    pub(super) fn all(&self, name: &str) -> impl Iterator<Item = &str> {
        self.0.iter().filter(move |(given, _)| given == name).map(|(_, value)| value.as_str())
    }

    /// The last value of the parameter `name`, which replaces earlier ones, as for command-line flags. Empty if the
    /// parameter is missing.
    pub(super) fn text(&self, name: &str) -> &str {
        self.all(name).last().unwrap_or_default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parameters(query: &str) -> Result<Parameters, String> {
        Request::new(hyper::Request::get(format!("/?{query}")).body(()).unwrap()).parameters(&["name", "tag"])
    }

    #[test]
    fn bad_parameters_are_named() {
        for (query, named) in [
            ("%ff=x", "\"%ff=x\""),
            ("tag=a&name=caf%e9", "\"name=caf%e9\""),
            ("name=a&tags=role=web", "unknown parameter \"tags\"; valid parameters: name, tag"),
            ("%0d%0aA:b", "unknown parameter \"\\r\\nA:b\""),
        ] {
            let refusal = parameters(query).unwrap_err();
            assert!(refusal.contains(named), "{query}: {refusal}");
        }
    }

    #[test]
    fn the_last_value_counts() {
        let parameters = parameters("name=a&name=b").unwrap();
        assert_eq!((parameters.text("name"), parameters.text("tag")), ("b", ""));
        assert_eq!(parameters.all("name").collect::<Vec<_>>(), ["a", "b"]);
    }

    /// A missing `Host` is trusted on loopback, so one that is not ASCII must not count as missing.
    #[test]
    fn an_odd_host_is_not_a_missing_one() {
        let request = hyper::Request::get("/").header(HOST, &b"\xff.example"[..]).body(()).unwrap();
        assert_eq!(Request::new(request).host(), "\u{fffd}.example");
    }
}
