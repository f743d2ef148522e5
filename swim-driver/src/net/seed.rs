//! The text of a seed: names and addresses, with or without ports.

use core::net::SocketAddr;

use crate::net::bind::from_socket;

/// The names and addresses of which a seed consists. They are separated by commas.
pub(crate) fn parts(seed: &str) -> impl Iterator<Item = &str> {
    seed.split(',').map(str::trim)
}

/// The addresses in a seed that need not be resolved.
pub(crate) fn literal_addresses(seed: &str, default_port: u16) -> Vec<SocketAddr> {
    let parsed = parts(seed).filter_map(|part| parse(part, default_port).ok());
    parsed.filter_map(|(host, port)| Some(from_socket(SocketAddr::new(host.parse().ok()?, port)))).collect()
}

/// Splits `[name/]host[:port]` into the host and the port, as memberlist does (`memberlist.go`, resolveAddr; `util.go`,
/// hasPort). The name is ignored, because members are joined by address.
pub(crate) fn parse(text: &str, default_port: u16) -> Result<(&str, u16), &'static str> {
    let rest = match text.split_once('/') {
        Some(("", _)) => return Err("empty node name before the slash"),
        Some((_, rest)) => rest,
        None => text,
    };

    let (host, port) = if let Some(bracketed) = rest.strip_prefix('[') {
        let (host, after) = bracketed.split_once(']').ok_or("missing ']' in address")?;
        match after.strip_prefix(':') {
            Some(port) => (host, Some(port)),
            None if after.is_empty() => (host, None),
            None => return Err("nothing but a port may follow ']'"),
        }
    } else {
        match rest.split_once(':') {
            // A string with more than one colon and without brackets is an IPv6 address without a port.
            Some((host, port)) if !port.contains(':') => (host, Some(port)),
            Some(_) | None => (rest, None),
        }
    };

    if host.is_empty() {
        return Err("no host in address");
    }
    if host.contains(['[', ']', '/']) || host.contains(char::is_whitespace) || host.contains('\0') {
        return Err("not a host name or address");
    }

    let port = match port {
        None => default_port,
        Some(port) if port.bytes().all(|byte| byte.is_ascii_digit()) => {
            port.parse().ok().filter(|port| *port != 0).ok_or("port must be 1 to 65535")?
        }
        Some(_) => return Err("port is not a number"),
    };
    Ok((host, port))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn seeds_are_read_as_serf_reads_them() {
        #[rustfmt::skip]
        let table = [
            ("host",                   Ok(("host", 7))),
            ("host:80",                Ok(("host", 80))),
            ("10.0.0.1",               Ok(("10.0.0.1", 7))),
            ("10.0.0.1:80",            Ok(("10.0.0.1", 80))),
            ("::1",                    Ok(("::1", 7))),
            ("fd00::1:80",             Ok(("fd00::1:80", 7))),
            ("[::1]",                  Ok(("::1", 7))),
            ("[::1]:80",               Ok(("::1", 80))),
            ("[fe80::1%eth0]:80",      Ok(("fe80::1%eth0", 80))),
            ("web-1/10.0.0.1:80",      Ok(("10.0.0.1", 80))),
            ("web-1/host",             Ok(("host", 7))),
            ("web-1/[::1]:80",         Ok(("::1", 80))),
            ("/host",                  Err("empty node name before the slash")),
            ("a/b/c",                  Err("not a host name or address")),
            ("",                       Err("no host in address")),
            (":80",                    Err("no host in address")),
            ("web-1/",                 Err("no host in address")),
            ("[]:80",                  Err("no host in address")),
            ("[::1",                   Err("missing ']' in address")),
            ("[::1]80",                Err("nothing but a port may follow ']'")),
            ("ho st",                  Err("not a host name or address")),
            ("host:",                  Err("port must be 1 to 65535")),
            ("host:0",                 Err("port must be 1 to 65535")),
            ("host:65536",             Err("port must be 1 to 65535")),
            ("host:http",              Err("port is not a number")),
            ("host:+80",               Err("port is not a number")),
        ];
        for (text, expected) in table {
            assert_eq!(parse(text, 7), expected, "{text:?}");
        }
    }
}
