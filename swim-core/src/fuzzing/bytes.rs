//! Reads values from the input of a fuzz target.

use alloc::vec::Vec;
use core::net::{IpAddr, Ipv4Addr};

/// Takes values from the front of the input. When the input is used up, numbers are zero and byte strings are empty.
#[derive(Clone, Copy, Debug)]
pub(super) struct Bytes<'a>(pub(super) &'a [u8]);

impl<'a> Bytes<'a> {
    pub(super) fn byte(&mut self) -> Option<u8> {
        let (first, rest) = self.0.split_first()?;
        self.0 = rest;
        Some(*first)
    }

    pub(super) fn u8(&mut self) -> u8 {
        self.byte().unwrap_or(0)
    }

    pub(super) fn u16(&mut self) -> u16 {
        u16::from_le_bytes([self.u8(), self.u8()])
    }

    pub(super) fn u32(&mut self) -> u32 {
        u32::from(self.u16()) | u32::from(self.u16()) << 16
    }

    pub(super) fn u64(&mut self) -> u64 {
        u64::from(self.u32()) | u64::from(self.u32()) << 32
    }

    pub(super) fn flag(&mut self) -> bool {
        self.u8() & 1 == 1
    }

    pub(super) fn take(&mut self, len: usize) -> &'a [u8] {
        let (taken, rest) = self.0.split_at(len.min(self.0.len()));
        self.0 = rest;
        taken
    }

    /// Reads a length byte and returns that many bytes.
    pub(super) fn short(&mut self) -> &'a [u8] {
        let len = self.u8();
        self.take(len.into())
    }

    /// Reads a length of two bytes and returns that many bytes.
    pub(super) fn long(&mut self) -> &'a [u8] {
        let len = self.u16();
        self.take(len.into())
    }

    /// Like [`short`](Self::short), but for text. It is empty if the bytes are not UTF-8.
    pub(super) fn text(&mut self) -> &'a str {
        core::str::from_utf8(self.short()).unwrap_or_default()
    }

    /// Reads a flag and, if that is set, a value.
    pub(super) fn option<T>(&mut self, read: impl FnOnce(&mut Self) -> T) -> Option<T> {
        self.flag().then(|| read(self))
    }

    /// Reads a count below 8, and that many values.
    pub(super) fn list<T>(&mut self, mut read: impl FnMut(&mut Self) -> T) -> Vec<T> {
        (0..self.u8() % 8).map(|_| read(self)).collect()
    }

    /// Reads an IP address from the input: `None`, an IPv4 address, an IPv4-mapped IPv6 address, or any IPv6 address.
    pub(super) fn ip(&mut self) -> Option<IpAddr> {
        match self.u8() % 4 {
            0 => None,
            1 => Some(Ipv4Addr::from(self.u32()).into()),
            2 => Some(Ipv4Addr::from(self.u32()).to_ipv6_mapped().into()),
            _ => {
                let mut octets = [0; 16];
                let taken = self.take(16);
                octets[..taken.len()].copy_from_slice(taken);
                Some(octets.into())
            }
        }
    }
}
