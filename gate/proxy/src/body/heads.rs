//! The number of heads that a client has sent in HTTP/2.
//!
//! h2 refuses a malformed or oversized head by itself, and does not tell. The gate finds such requests by counting
//! the heads in the frames (RFC 9113, section 4.1), of which it reads only the first nine bytes.

/// The length of the text that precedes the first frame.
const PREFACE_BYTES: usize = 24;
/// The length of the start of a frame.
const START_BYTES: usize = 9;
const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 4;

pub(crate) struct Heads {
    /// The number of streams that the client has opened.
    pub(crate) begun: u64,
    /// The number of those whose whole head has arrived.
    pub(crate) complete: u64,
    last_stream: u32,
    /// The start of the next frame, as far as it has arrived.
    start: [u8; START_BYTES],
    start_bytes: usize,
    /// The bytes that precede that frame.
    skipped_bytes: usize,
    /// True if they are the end of a block of headers.
    ends_block: bool,
}

impl Default for Heads {
    fn default() -> Self {
        Self {
            begun: 0,
            complete: 0,
            last_stream: 0,
            start: [0; START_BYTES],
            start_bytes: 0,
            skipped_bytes: PREFACE_BYTES,
            ends_block: false,
        }
    }
}

impl Heads {
    /// Takes the next bytes of the connection.
    pub(crate) fn read(&mut self, mut bytes: &[u8]) {
        loop {
            let Some(rest) = bytes.get(self.skipped_bytes..) else {
                self.skipped_bytes -= bytes.len();
                return;
            };
            self.skipped_bytes = 0;
            if self.ends_block {
                self.complete = self.begun;
            }
            let taken;
            (taken, bytes) = rest.split_at(rest.len().min(START_BYTES - self.start_bytes));
            self.start[self.start_bytes..][..taken.len()].copy_from_slice(taken);
            self.start_bytes += taken.len();
            if self.start_bytes < START_BYTES {
                return;
            }
            self.begin_frame();
        }
    }

    fn begin_frame(&mut self) {
        let [high, middle, low, kind, flags, stream @ ..] = self.start;
        let stream = u32::from_be_bytes(stream) & (u32::MAX >> 1);
        // Trailers come on a stream that is open already.
        if kind == HEADERS && stream > self.last_stream {
            self.last_stream = stream;
            self.begun += 1;
        }
        self.ends_block = matches!(kind, HEADERS | CONTINUATION) && flags & END_HEADERS != 0;
        self.skipped_bytes = u32::from_be_bytes([0, high, middle, low]) as usize;
        self.start_bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_head_counts_from_its_last_byte_on_however_the_bytes_are_split() {
        for seed in 0..200 {
            let mut random = fastrand::Rng::with_seed(seed);
            let (mut bytes, mut ends) = (vec![HEADERS; PREFACE_BYTES], Vec::new());
            for stream in (1_u32..40).step_by(2) {
                let head: &[_] = match random.bool() {
                    true => &[(HEADERS, END_HEADERS)],
                    false => &[(HEADERS, 1), (CONTINUATION, 0), (CONTINUATION, END_HEADERS)],
                };
                let data_and_trailers = [(0, END_HEADERS), (HEADERS, END_HEADERS)];
                for (index, &(kind, flags)) in head.iter().chain(&data_and_trailers).enumerate() {
                    let length = random.u32(..2) * random.u32(..300);
                    bytes.extend(&length.to_be_bytes()[1..]);
                    bytes.extend([kind, flags].into_iter().chain(stream.to_be_bytes()));
                    bytes.extend((0..length).map(|_| random.u8(..10)));
                    ends.extend((index + 1 == head.len()).then_some(bytes.len()));
                }
            }
            let (mut heads, mut at) = (Heads::default(), 0);
            while at < bytes.len() {
                let longest = 1 << random.u32(..10);
                let end = bytes.len().min(at + random.usize(..=longest));
                heads.read(&bytes[at..end]);
                at = end;
                let expected = ends.iter().filter(|&&end| end <= at).count();
                assert_eq!(heads.complete, expected as u64, "seed {seed}");
            }
        }
    }
}
