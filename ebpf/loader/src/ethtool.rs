//! Settings of a network card that prevent native XDP, as `ethtool` shows them.

use std::{
    io,
    os::{fd::AsRawFd as _, unix::net::UnixDatagram},
};

const SIOCETHTOOL: libc::c_ulong = 0x8946;
// Commands and string sets of linux/ethtool.h.
const GET_DRIVER: u32 = 0x03;
const GET_STRINGS: u32 = 0x1b;
const GET_FEATURES: u32 = 0x3a;
const GET_CHANNELS: u32 = 0x3c;
const FEATURE_NAMES: u32 = 4;
const NAME_BYTES: usize = 32;
/// Maximum number of features. The kernel stores them as bits of 64-bit words, and uses one word.
const MAX_FEATURES: usize = 256;

/// The settings that affect native XDP.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Settings {
    /// The driver's name; empty if it is unknown.
    pub(crate) driver: String,
    /// Large receive offload.
    pub(crate) lro: Feature,
    /// Merging by the rules of GRO, in hardware.
    pub(crate) hardware_gro: Feature,
    /// The channels in use; zeros if they are unknown.
    pub(crate) channels: Channels,
    /// The most that the card has.
    pub(crate) max_channels: Channels,
}

/// The state of an offload.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Feature {
    #[default]
    Off,
    On,
    /// On, and `ethtool` cannot switch it off.
    Fixed,
}

/// Numbers of channels.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Channels {
    pub(crate) receive: u32,
    pub(crate) transmit: u32,
    pub(crate) combined: u32,
}

/// Reads the settings of an interface, as far as its driver supports that. It needs no privileges.
pub(crate) fn settings(interface: &str) -> Settings {
    // Any socket will do.
    let Ok(socket) = UnixDatagram::unbound() else {
        return Settings::default();
    };
    let active = features(&socket, interface).unwrap_or_default();
    let state = |name: &str| {
        let found = active.iter().find(|(feature, _)| feature == name);
        found.map_or(Feature::Off, |(_, state)| *state)
    };
    let [max_channels, channels] = channels(&socket, interface).unwrap_or_default();
    Settings {
        driver: driver(&socket, interface).unwrap_or_default(),
        lro: state("rx-lro"),
        hardware_gro: state("rx-gro-hw"),
        channels,
        max_channels,
    }
}

fn driver(socket: &UnixDatagram, interface: &str) -> io::Result<String> {
    // `struct ethtool_drvinfo` begins with the command and the name.
    let mut info = [0_u32; 49];
    info[0] = GET_DRIVER;
    ask(socket, interface, &mut info)?;
    let bytes = info[1..].iter().flat_map(|word| word.to_ne_bytes());
    let name = Vec::from_iter(bytes.take(NAME_BYTES).take_while(|byte| *byte != 0));
    Ok(String::from_utf8_lossy(&name).into_owned())
}

/// Returns the active features.
fn features(socket: &UnixDatagram, interface: &str) -> io::Result<Vec<(String, Feature)>> {
    // The buffer holds the command, the string set, the number of strings, and the strings.
    let mut names = vec![0_u32; 3 + MAX_FEATURES * NAME_BYTES / 4];
    names[..2].copy_from_slice(&[GET_STRINGS, FEATURE_NAMES]);
    ask(socket, interface, &mut names)?;
    // The buffer holds the command, the number of words, and four words for each block: changeable, requested,
    // active, never changed.
    let words = MAX_FEATURES / 32;
    let mut states = vec![0_u32; 2 + 4 * words];
    states[..2].copy_from_slice(&[GET_FEATURES, words as u32]);
    ask(socket, interface, &mut states)?;
    let count = (names[2] as usize).min(MAX_FEATURES);
    let bytes: Vec<u8> = names[3..]
        .iter()
        .flat_map(|word| word.to_ne_bytes())
        .collect();
    let has = |feature: usize, word: usize| {
        states[2 + 4 * (feature / 32) + word] >> (feature % 32) & 1 == 1
    };
    let state = |feature| {
        if has(feature, 0) {
            Feature::On
        } else {
            Feature::Fixed
        }
    };
    let name = |feature: usize| {
        let name = &bytes[feature * NAME_BYTES..][..NAME_BYTES];
        let end = name.iter().position(|byte| *byte == 0);
        String::from_utf8_lossy(&name[..end.unwrap_or(NAME_BYTES)]).into_owned()
    };
    let active = (0..count).filter(|feature| has(*feature, 2));
    Ok(active
        .map(|feature| (name(feature), state(feature)))
        .collect())
}

/// Returns the most channels, and those in use.
fn channels(socket: &UnixDatagram, interface: &str) -> io::Result<[Channels; 2]> {
    // `struct ethtool_channels`: the command, four maxima, and the present numbers of receive, transmit, other
    // and combined queues.
    let mut channels = [0_u32; 9];
    channels[0] = GET_CHANNELS;
    ask(socket, interface, &mut channels)?;
    Ok([1, 5].map(|first| Channels {
        receive: channels[first],
        transmit: channels[first + 1],
        combined: channels[first + 3],
    }))
}

/// Passes a structure that begins with a command to the driver, which fills it in.
fn ask(socket: &UnixDatagram, interface: &str, data: &mut [u32]) -> io::Result<()> {
    #[repr(C)]
    struct Request {
        name: [u8; libc::IF_NAMESIZE],
        data: *mut u32,
        reserved: [u64; 2],
    }
    let mut request = Request {
        name: [0; libc::IF_NAMESIZE],
        data: data.as_mut_ptr(),
        reserved: [0; 2],
    };
    // The last byte stays zero.
    for (place, byte) in request.name[..libc::IF_NAMESIZE - 1]
        .iter_mut()
        .zip(interface.bytes())
    {
        *place = byte;
    }
    // SAFETY: the request is at least as long as an `ifreq`, and `data` has room for the results of the
    // commands above.
    let result = unsafe { libc::ioctl(socket.as_raw_fd(), SIOCETHTOOL as _, &raw mut request) };
    if result < 0 {
        return Err(io::Error::last_os_error());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn loopback_has_features_and_no_queues() {
        let socket = UnixDatagram::unbound().unwrap();
        let active = features(&socket, "lo").unwrap();
        assert!(
            active.contains(&("loopback".to_owned(), Feature::Fixed)),
            "{active:?}"
        );
        assert_eq!(settings("lo"), Settings::default());
        assert!(features(&socket, "weir-none").is_err());
    }
}
