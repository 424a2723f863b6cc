//! The kernel's maps of bans, by prefix.

use std::{collections::BTreeSet, io, net::IpAddr, sync::atomic::Ordering::Relaxed};

use aya::maps::{HashMap, LpmTrie, Map, MapData, MapError, lpm_trie::Key};
use weir_abi::{Ban, BanMap, BannedBits, BannedClient, Marks, maps};
use weir_model::{
    ban::{MAX_LENGTH_V6, MIN_LENGTH_V4, MIN_LENGTH_V6},
    prefix::Prefix,
};

use crate::{
    error::{DataplaneError, LoadError, map_error},
    index::{CountedMark, IndexMap},
    raw::MappedWords,
    typed::{Raw, typed},
};

/// The length of an IPv4 prefix that is one client.
const CLIENT_LENGTH_V4: u8 = 32;

const _: () = {
    assert!(Ban::OWN_LENGTHS_V4.start == MIN_LENGTH_V4 as u32);
    assert!(Ban::OWN_LENGTHS_V4.end == CLIENT_LENGTH_V4 as u32);
    assert!(Ban::OWN_LENGTHS_V6.start == MIN_LENGTH_V6 as u32);
    assert!(Ban::OWN_LENGTHS_V6.end == MAX_LENGTH_V6 as u32);
};

type Trie = LpmTrie<MapData, Raw<BannedBits>, Raw<Ban>>;

/// The three maps, the marks of their entries, and the filter before the first map.
pub(crate) struct BanMaps {
    clients: HashMap<MapData, Raw<BannedClient>, Raw<Ban>>,
    prefixes4: Trie,
    prefixes6: Trie,
    filter: MappedWords,
    /// The entries of `clients`, behind their bits in the filter. Exactly these bits are set.
    filtered: BTreeSet<(u32, BannedClient)>,
    /// The entries of both tries.
    prefixes: BTreeSet<Prefix>,
    client_mark: CountedMark,
    prefix_mark: CountedMark,
}

impl BanMaps {
    /// Opens the maps by name.
    pub(crate) fn open(
        open: impl Fn(&'static str) -> Result<Map, LoadError>,
        filter: MappedWords,
        index: &IndexMap,
    ) -> Result<Self, LoadError> {
        let trie = |name| typed(name, open(name)?);
        Ok(Self {
            clients: typed(maps::BANNED_CLIENTS, open(maps::BANNED_CLIENTS)?)?,
            prefixes4: trie(maps::BANNED_PREFIXES4)?,
            prefixes6: trie(maps::BANNED_PREFIXES6)?,
            filter,
            filtered: BTreeSet::new(),
            prefixes: BTreeSet::new(),
            client_mark: CountedMark::new(index.clone(), Marks::BANNED_CLIENT),
            prefix_mark: CountedMark::new(index.clone(), Marks::BANNED_PREFIX),
        })
    }

    /// Returns all entries, and derives the marks and the filter from them. Call it before the first write.
    pub(crate) fn read(&mut self) -> Result<Vec<(Prefix, Ban)>, DataplaneError> {
        let mut entries = Vec::new();
        let mut filter = vec![0; self.filter.len()];
        for entry in &self.clients {
            let (Raw(client), Raw(ban)) = entry.map_err(map_error(maps::BANNED_CLIENTS))?;
            let (word, mask) = place_of(client.filter_bit());
            filter[word] |= mask;
            self.filtered.insert((client.filter_bit(), client));
            let is_v4 = client.family == 4;
            let length = if is_v4 {
                CLIENT_LENGTH_V4
            } else {
                MAX_LENGTH_V6
            };
            entries.extend(prefix_of(is_v4, client.bits, length).map(|prefix| (prefix, ban)));
        }
        for (word, bits) in self.filter.iter().zip(filter) {
            word.store(bits, Relaxed);
        }
        for (name, trie, is_v4) in [
            (maps::BANNED_PREFIXES4, &self.prefixes4, true),
            (maps::BANNED_PREFIXES6, &self.prefixes6, false),
        ] {
            for entry in trie {
                let (key, Raw(ban)) = entry.map_err(map_error(name))?;
                let prefix = prefix_of(is_v4, key.data().0, key.prefix_len() as u8);
                entries.extend(prefix.map(|prefix| (prefix, ban)));
            }
        }
        let banned = entries.iter().map(|(prefix, _)| *prefix);
        let is_client = |prefix: &Prefix| map_of(*prefix) == BanMap::Clients;
        self.client_mark.replace(banned.clone().filter(is_client));
        self.prefixes = banned.filter(|prefix| !is_client(prefix)).collect();
        self.prefix_mark.replace(self.prefixes.iter().copied());
        Ok(entries)
    }

    /// Sets the entry of a prefix, or removes it.
    pub(crate) fn write(&mut self, prefix: Prefix, ban: Option<Ban>) -> Result<(), DataplaneError> {
        let (name, trie) = match map_of(prefix) {
            BanMap::Clients => return self.write_client(prefix, ban),
            BanMap::Prefixes4 => (maps::BANNED_PREFIXES4, &mut self.prefixes4),
            BanMap::Prefixes6 => (maps::BANNED_PREFIXES6, &mut self.prefixes6),
        };
        let key = Key::new(prefix.length().into(), Raw(bits_of(prefix.address())));
        let written = match ban {
            Some(ban) => trie.insert(&key, &Raw(ban), 0),
            None => trie.remove(&key).or_else(ignore_absence),
        };
        written.map_err(map_error(name))?;
        match ban {
            Some(_) if self.prefixes.insert(prefix) => self.prefix_mark.add(prefix),
            None if self.prefixes.remove(&prefix) => self.prefix_mark.remove(prefix),
            _ => {}
        }
        Ok(())
    }

    fn write_client(&mut self, prefix: Prefix, ban: Option<Ban>) -> Result<(), DataplaneError> {
        let address = prefix.address();
        let key = Raw(BannedClient {
            bits: bits_of(address),
            family: if address.is_ipv4() { 4 } else { 6 },
        });
        let written = match ban {
            Some(ban) => self.clients.insert(&key, &Raw(ban), 0),
            None => self.clients.remove(&key).or_else(ignore_absence),
        };
        written.map_err(map_error(maps::BANNED_CLIENTS))?;
        match (self.filtered.contains(&(key.0.filter_bit(), key.0)), ban) {
            (false, Some(_)) => self.client_mark.add(prefix),
            (true, None) => self.client_mark.remove(prefix),
            _ => {}
        }
        self.update_filter(key.0, ban.is_some());
        Ok(())
    }

    fn update_filter(&mut self, client: BannedClient, is_banned: bool) {
        let bit = client.filter_bit();
        let (word, mask) = place_of(bit);
        if is_banned {
            self.filtered.insert((bit, client));
            self.filter[word].fetch_or(mask, Relaxed);
            return;
        }
        self.filtered.remove(&(bit, client));
        let next = self.filtered.range((bit, BannedClient::default())..).next();
        if next.is_none_or(|(other, _)| *other != bit) {
            self.filter[word].fetch_and(!mask, Relaxed);
        }
    }
}

/// Returns the word of a bit in the filter, and its mask there.
const fn place_of(bit: u32) -> (usize, u64) {
    ((bit / u64::BITS) as usize, 1 << (bit % u64::BITS))
}

/// Returns the map for a prefix.
pub(crate) const fn map_of(prefix: Prefix) -> BanMap {
    match prefix.address() {
        IpAddr::V4(_) if prefix.length() < CLIENT_LENGTH_V4 => BanMap::Prefixes4,
        IpAddr::V6(_) if prefix.length() < MAX_LENGTH_V6 => BanMap::Prefixes6,
        _ => BanMap::Clients,
    }
}

/// Accepts the failed removal of an entry that was never written.
fn ignore_absence(error: MapError) -> Result<(), MapError> {
    match error {
        MapError::SyscallError(call) if call.io_error.kind() == io::ErrorKind::NotFound => Ok(()),
        error => Err(error),
    }
}

fn bits_of(address: IpAddr) -> BannedBits {
    let first = match address {
        IpAddr::V4(address) => u64::from(address.to_bits()) << u32::BITS,
        IpAddr::V6(address) => (address.to_bits() >> u64::BITS) as u64,
    };
    [(first >> u32::BITS) as u32, first as u32].map(u32::to_be)
}

fn prefix_of(is_v4: bool, bits: BannedBits, length: u8) -> Option<Prefix> {
    let [high, low] = bits.map(u32::from_be);
    let address = match is_v4 {
        true => IpAddr::V4(high.into()),
        false => IpAddr::V6((u128::from(high) << 96 | u128::from(low) << 64).into()),
    };
    Prefix::containing(address, length)
}
