//! The commands that ask for one decision, and the meaning of their replies.

use std::io::Write as _;

use anyhow::{Result, bail, ensure};

use super::connection::{Connection, Reply, encode};

/// The place of a key's number in a command. It has as many characters as the number.
const NUMBER: &str = "#######";
const MONTH_S: u32 = 30 * 86_400;
/// The time in which a bucket gains one token. A faster bucket would fill up, and its server would forget the key.
const TOKEN_S: u32 = 3_600;

/// Returns the requests file for [`Dialect::Take`].
pub(super) fn requests(quota: u32, promise: &str) -> String {
    format!(
        "version = 1
        [[action]]
        name = 'send'
        attributes = ['phone']
        [[limit]]
        name = 'messages'
        actions = ['send']
        per = ['phone']
        quota = '{quota} requests/month'
        promise = '{promise}'\n"
    )
}

/// A kind of command.
pub(super) enum Dialect {
    Take,
    ClThrottle,
    /// A counter without a limit or an end, which is the least that Redis can do for a call.
    Incr,
    Increx,
    /// The script of rate-limiter-flexible, which Redis has loaded under this hash.
    Script(String),
    Throttlecrab,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Verdict {
    Admitted {
        remaining: i64,
    },
    OverLimit,
    /// A strict limit has no owner at the moment.
    Unavailable,
}

impl Verdict {
    /// Reads the reply to `WEIR.TAKE`.
    pub(super) fn of_take(reply: &Reply<'_>) -> Result<Self> {
        Ok(match (reply.len(), reply.number(0)?, reply.text(4)?) {
            (6, 1, "") => Self::Admitted {
                remaining: reply.number(1)?,
            },
            (6, 0, "over_limit") => Self::OverLimit,
            (6, 0, "limit_unavailable") => Self::Unavailable,
            _ => bail!("{reply} is unexpected"),
        })
    }
}

/// A command that counts one hit on a numbered key.
pub(super) struct Call {
    dialect: Dialect,
    limit: i64,
    /// The encoded command before the key's number.
    head: String,
    /// The encoded command after it.
    tail: String,
}

impl Call {
    pub(super) fn new(dialect: Dialect, limit: u32) -> Self {
        let key = format!("+1555{NUMBER}");
        let line = match &dialect {
            Dialect::Take => format!("WEIR.TAKE send phone {key}"),
            Dialect::ClThrottle => format!("CL.THROTTLE {key} {} 1 {TOKEN_S}", limit - 1),
            Dialect::Incr => format!("INCR {key}"),
            Dialect::Increx => format!("INCREX {key} UBOUND {limit} EX {MONTH_S} ENX"),
            Dialect::Script(hash) => {
                format!("EVALSHA {hash} 1 {key} 1 {MONTH_S} {limit} {MONTH_S}")
            }
            Dialect::Throttlecrab => format!("THROTTLE {key} {limit} 1 {TOKEN_S}"),
        };
        let command = encode(&line.split(' ').collect::<Vec<_>>());
        let (head, tail) = command.split_once(NUMBER).expect("each command has a key");
        Self {
            dialect,
            limit: limit.into(),
            head: head.to_owned(),
            tail: tail.to_owned(),
        }
    }

    /// Appends the command for a key.
    pub(super) fn write(&self, key: usize, output: &mut Vec<u8>) -> Result<()> {
        let width = NUMBER.len();
        Ok(write!(output, "{}{key:0width$}{}", self.head, self.tail)?)
    }

    /// Makes a single call.
    pub(super) async fn make(&self, connection: &mut Connection, key: usize) -> Result<Verdict> {
        let mut command = Vec::new();
        self.write(key, &mut command)?;
        connection.send(&command).await?;
        self.verdict(&connection.receive().await?)
    }

    /// Reads a reply. It fails if the call was admitted without being counted.
    pub(super) fn verdict(&self, reply: &Reply<'_>) -> Result<Verdict> {
        let first = reply.number(0)?;
        let (is_admitted, remaining) = match (&self.dialect, reply.len()) {
            (Dialect::Take, _) => match Verdict::of_take(reply)? {
                Verdict::Admitted { remaining } => (true, remaining),
                refusal => return Ok(refusal),
            },
            (Dialect::ClThrottle, 5) => (first == 0, reply.number(2)?),
            (Dialect::Throttlecrab, 5) => (first == 1, reply.number(2)?),
            (Dialect::Increx, 2) => (reply.number(1)? == 1, self.limit - first),
            (Dialect::Incr, 1) | (Dialect::Script(_), 2) => {
                (first <= self.limit, self.limit - first)
            }
            _ => bail!("{reply} is unexpected"),
        };
        if !is_admitted {
            return Ok(Verdict::OverLimit);
        }
        ensure!(
            (0..self.limit).contains(&remaining),
            "{reply} shows no count"
        );
        Ok(Verdict::Admitted { remaining })
    }
}
