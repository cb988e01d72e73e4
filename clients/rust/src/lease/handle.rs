//! Encodes a held lock as a string, in the format that the packages of all languages share.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use super::held::Lease;
use super::term::Term;
use crate::protocol::{Error, Holder, Settings, parse_number};
use crate::transport::{CALL_TIMEOUT, Lane, Route};

pub(crate) struct Handle {
    pub(crate) is_quorum: bool,
    pub(crate) holder: Holder,
    pub(crate) token: u64,
    pub(crate) cap: Option<Duration>,
}

impl Handle {
    pub(crate) fn parse(text: &str) -> Option<Self> {
        let fields: Vec<_> = text.splitn(10, '.').collect();
        let [
            "lock1",
            place @ ("s" | "q"),
            lease @ ("r" | "f"),
            key,
            owner,
            token,
            ttl,
            hold,
            cap,
        ] = fields[..]
        else {
            return None;
        };
        let time = |field| parse_number(field).map(Duration::from_millis);
        let ttl = time(ttl).filter(|ttl| !ttl.is_zero())?;
        Some(Self {
            is_quorum: place == "q",
            holder: Holder {
                key: from_hex(key)?,
                owner: from_hex(owner).filter(|owner| !owner.is_empty())?,
                settings: Settings {
                    ttl,
                    is_fixed: lease == "f",
                    follows_limit: false,
                    min_hold: time(hold).filter(|hold| *hold <= ttl)?,
                    max_hold: None,
                },
            },
            token: parse_number(token).filter(|token| *token > 0)?,
            cap: Some(time(cap)?).filter(|cap| !cap.is_zero()),
        })
    }

    /// Takes over the lock by renewing it. Restarting the lease avoids having to compare the clocks
    /// of the exporting and the resuming process.
    pub(crate) async fn resume(&self, route: Route) -> Result<Arc<Lease>, Error> {
        match (self.is_quorum, route.is_quorum()) {
            (true, false) => return Err(Error::Invalid("the handle is for a quorum")),
            (false, true) => return Err(Error::Invalid("the handle is not for a quorum")),
            _ => {}
        }
        let Holder {
            key,
            owner,
            settings,
        } = &self.holder;
        let renew = route.renew(key, owner, self.token, settings.ttl);
        let last = route.retry(key, Lane::Renewal, CALL_TIMEOUT, renew).await?;
        let validity = route
            .decode_renewal(last.reply, settings.ttl)?
            .ok_or(Error::Lost)?;
        let unanswered = (last.is_repeat && !self.is_quorum).then_some(settings.ttl);
        let cap = self.cap.into_iter().chain(unanswered).min();
        let term = Term::confirmed(*settings, last.sent, validity, cap);
        let lease = Lease::new(route, self.holder.clone(), self.token, term);
        lease.check()?;
        Ok(lease)
    }
}

impl fmt::Display for Handle {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Holder {
            key,
            owner,
            settings,
        } = &self.holder;
        let place = if self.is_quorum { 'q' } else { 's' };
        let lease = if settings.is_fixed { 'f' } else { 'r' };
        write!(formatter, "lock1.{place}.{lease}.")?;
        for text in [key, owner] {
            for byte in text.bytes() {
                write!(formatter, "{byte:02x}")?;
            }
            write!(formatter, ".")?;
        }
        write!(formatter, "{}", self.token)?;
        for time in [
            settings.ttl,
            settings.min_hold,
            self.cap.unwrap_or_default(),
        ] {
            write!(formatter, ".{}", time.as_millis())?;
        }
        Ok(())
    }
}

fn from_hex(text: &str) -> Option<String> {
    let digit = |digit: &u8| match digit {
        b'0'..=b'9' => Some(digit - b'0'),
        b'a'..=b'f' => Some(digit - b'a' + 10),
        _ => None,
    };
    let bytes = text
        .as_bytes()
        .chunks(2)
        .map(|pair| Some(digit(&pair[0])? * 16 + digit(pair.get(1)?)?));
    String::from_utf8(bytes.collect::<Option<_>>()?).ok()
}
