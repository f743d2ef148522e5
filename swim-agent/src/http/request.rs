//! HTTP requests: the request line (RFC 9112, section 3), and the parameters in the target, which are encoded like HTML
//! forms.

/// The parts of a request on which the answer depends.
///
/// Only the header `Host` is read. It may be missing, although RFC 9112 demands it, because health checks in shell
/// scripts often omit it. Each connection carries one request, so a malformed header cannot smuggle in another.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Request {
    method: String,
    path: String,
    /// The part of the target after the question mark, not yet decoded.
    query: String,
    host: String,
}

impl Request {
    /// Reads the head of a request. The error is the status with which to answer.
    pub(super) fn parse(head: &[u8]) -> Result<Self, &'static str> {
        let line = head.split(|byte| *byte == b'\n').next().unwrap_or_default();
        let line = core::str::from_utf8(line).map_err(|_| BAD_REQUEST)?;
        let [method, target, version] = *line.split(' ').collect::<Vec<_>>() else { return Err(BAD_REQUEST) };
        if !is_token(method.as_bytes()) || target.is_empty() || target.contains(|c: char| c.is_ascii_control()) {
            return Err(BAD_REQUEST);
        }
        match version.strip_prefix("HTTP/").map(str::as_bytes) {
            Some([b'1', b'.', b'0'..=b'9', ..]) => {}
            Some([b'0' | b'2'..=b'9', ..]) => return Err("505 HTTP Version Not Supported"),
            _ => return Err(BAD_REQUEST),
        }
        let (path, query) = split(target);
        Ok(Self {
            method: method.to_owned(),
            // A path that cannot be decoded stays unchanged. No page has such a path, so the answer is 404.
            path: percent_decoded(path).unwrap_or_else(|| path.to_owned()),
            query: query.to_owned(),
            host: host(&String::from_utf8_lossy(head)).unwrap_or_default().to_owned(),
        })
    }

    pub(super) fn method(&self) -> &str {
        &self.method
    }

    /// The value of `Host`. Empty if the header is missing.
    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    /// The decoded path, such as `/members`.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// The parameters of the request. All their names must be among `known`: a filter with a misspelt name would
    /// otherwise select every member.
    pub(super) fn parameters(&self, known: &[&str]) -> Result<Parameters, String> {
        let mut parameters = Vec::new();
        for parameter in self.query.split('&').filter(|parameter| !parameter.is_empty()) {
            let (name, value) = parameter.split_once('=').unwrap_or((parameter, ""));
            let decoded = |text: &str| {
                let refusal = || format!("{parameter:?} is not UTF-8 with percent-encoding; '%' itself is written %25");
                percent_decoded(&text.replace('+', " ")).ok_or_else(refusal)
            };
            let name = decoded(name)?;
            if !known.contains(&name.as_str()) {
                return Err(format!("unknown parameter {name:?}; there are {}", known.join(", ")));
            }
            parameters.push((name, decoded(value)?));
        }
        Ok(Parameters(parameters))
    }
}

fn host(head: &str) -> Option<&str> {
    let headers = head.lines().skip(1).take_while(|line| !line.is_empty());
    let mut fields = headers.filter_map(|line| line.split_once(':'));
    fields.find(|(name, _)| name.eq_ignore_ascii_case("host")).map(|(_, value)| value.trim())
}

/// Whether `text` can be a method (RFC 9110, section 5.6.2).
fn is_token(text: &[u8]) -> bool {
    !text.is_empty() && text.iter().all(|byte| byte.is_ascii_alphanumeric() || b"!#$%&'*+-.^_`|~".contains(byte))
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

/// Splits a request's target into path and query. The target is a whole URL if the client thinks that we are a proxy;
/// servers must accept that (RFC 9112, section 3.2.2).
fn split(target: &str) -> (&str, &str) {
    let whole = target
        .split_once("://")
        .filter(|(scheme, _)| ["http", "https"].iter().any(|known| scheme.eq_ignore_ascii_case(known)));
    let Some((_, rest)) = whole else { return target.split_once('?').unwrap_or((target, "")) };
    let target = &rest[rest.find(['/', '?']).unwrap_or(rest.len())..];
    match target.split_once('?').unwrap_or((target, "")) {
        ("", query) => ("/", query),
        (path, query) => (path, query),
    }
}

/// Decodes percent-encoded bytes, such as `%2F`. Returns `None` if a `%` is not followed by two hexadecimal digits, or
/// if the result is not UTF-8.
fn percent_decoded(text: &str) -> Option<String> {
    let digit = |byte: u8| char::from(byte).to_digit(16).and_then(|digit| u8::try_from(digit).ok());
    let mut decoded = Vec::with_capacity(text.len());
    let mut bytes = text.bytes();
    while let Some(byte) = bytes.next() {
        decoded.push(match byte {
            b'%' => digit(bytes.next()?)? << 4 | digit(bytes.next()?)?,
            byte => byte,
        });
    }
    String::from_utf8(decoded).ok()
}

const BAD_REQUEST: &str = "400 Bad Request";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets() {
        #[rustfmt::skip]
        let table = [
            // target                                  path           query
            ("/members",                              "/members",     ""),
            ("/members?name=a?b",                     "/members",     "name=a?b"),
            ("/%6dembers",                            "/members",     ""),
            ("/%",                                    "/%",           ""),
            ("/%ff",                                  "/%ff",         ""),
            ("/members?name=http://a/b",              "/members",     "name=http://a/b"),
            // Clients that use a proxy send the whole URL.
            ("http://127.0.0.1:9100/members?name=a",  "/members",     "name=a"),
            ("HTTP://[::1]:9100/metrics",             "/metrics",     ""),
            ("https://a.example",                     "/",            ""),
            ("http://a.example?name=/",               "/",            "name=/"),
            ("ftp://a.example/members",               "ftp://a.example/members", ""),
            ("*",                                     "*",            ""),
        ];
        for (target, path, query) in table {
            let request = Request::parse(format!("GET {target} HTTP/1.0\r\n\r\n").as_bytes()).unwrap();
            assert_eq!((request.path(), request.query.as_str()), (path, query), "{target}");
        }
    }

    fn parameters(query: &str) -> Result<Vec<(String, String)>, String> {
        let request = Request::parse(format!("GET /?{query} HTTP/1.0").as_bytes()).unwrap();
        request.parameters(&["name", "tag"]).map(|parameters| parameters.0)
    }

    #[test]
    fn encodings() {
        #[rustfmt::skip]
        let table: [(&str, &[(&str, &str)]); 8] = [
            ("",                             &[]),
            ("&name=a&&tag=b=c&",            &[("name", "a"), ("tag", "b=c")]),
            ("name",                         &[("name", "")]),
            ("tag=role%3Dweb%7Cdb",          &[("tag", "role=web|db")]),
            ("tag=role=web|db",              &[("tag", "role=web|db")]),
            ("name=a+b%20c%2B%25%26",        &[("name", "a b c+%&")]),
            ("n%61me=%E6%97%A5",             &[("name", "日")]),
            ("name=日",                      &[("name", "日")]),
        ];
        for (query, expected) in table {
            let expected = expected.iter().map(|(name, value)| ((*name).to_owned(), (*value).to_owned())).collect();
            assert_eq!(parameters(query), Ok(expected), "{query}");
        }
    }

    #[test]
    fn bad_parameters_are_named() {
        for (query, named) in [
            ("name=100%", "\"name=100%\""),
            ("name=%4", "\"name=%4\""),
            ("name=%zz", "\"name=%zz\""),
            ("name=%+1", "\"name=%+1\""),
            ("%ff=x", "\"%ff=x\""),
            ("name=%ff", "\"name=%ff\""),
            ("name=a&tags=role=web", "unknown parameter \"tags\"; there are name, tag"),
            ("%0d%0aA:b", "unknown parameter \"\\r\\nA:b\""),
        ] {
            let refusal = parameters(query).unwrap_err();
            assert!(refusal.contains(named), "{query}: {refusal}");
        }
    }

    #[test]
    fn the_last_value_counts() {
        let request = Request::parse(b"GET /?name=a&name=b HTTP/1.0").unwrap();
        let parameters = request.parameters(&["name", "tag"]).unwrap();
        assert_eq!((parameters.text("name"), parameters.text("tag")), ("b", ""));
        assert_eq!(parameters.all("name").collect::<Vec<_>>(), ["a", "b"]);
    }
}
