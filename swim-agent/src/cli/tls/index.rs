//! The file `index.txt` of a CA, which only grows, by one line for each step:
//!
//! ```text
//! swim-tls 1 CLUSTER-NAME
//! issued SERIAL MEMBER
//! revoked SERIAL SECONDS-SINCE-1970
//! ```

use std::collections::BTreeMap;

#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Index {
    /// The name of the cluster with which the CA was made.
    pub(crate) cluster: String,
    /// The member of each serial number.
    pub(crate) issued: BTreeMap<u128, String>,
    /// When each serial number was revoked, in seconds since 1970.
    pub(crate) revoked: BTreeMap<u128, u64>,
}

impl Index {
    /// The error is the number of the first damaged line.
    pub(crate) fn parse(text: &str) -> Result<Self, usize> {
        let mut index = Self::default();
        for (number, line) in (1..).zip(text.trim_start_matches('\u{feff}').trim_end().split('\n')) {
            let serial = |text| u128::from_str_radix(text, 16).map_err(|_| number);
            match (number, line.split_whitespace().collect::<Vec<_>>().as_slice()) {
                (1, ["swim-tls", "1", cluster]) => index.cluster = (*cluster).into(),
                (2.., ["issued", hex, member]) => _ = index.issued.insert(serial(hex)?, (*member).into()),
                (2.., ["revoked", hex, time]) => {
                    index.revoked.insert(serial(hex)?, time.parse::<u32>().map_err(|_| number)?.into());
                }
                _ => return Err(number),
            }
        }
        Ok(index)
    }

    pub(crate) fn first_line(cluster: &str) -> String {
        format!("swim-tls 1 {cluster}\n")
    }

    pub(crate) fn issued_line(serial: u128, member: &str) -> String {
        format!("issued {serial:x} {member}\n")
    }

    pub(crate) fn revoked_line(serial: u128, time: u64) -> String {
        format!("revoked {serial:x} {time}\n")
    }
}
