//! `delay-proxy PORT MICROSECONDS` forwards to a loopback port, with that delay each way. It prints
//! its own port, and exits when its input is closed.
//!
//! One thread serves all connections, and sleeps on a `timerfd`: the timers of async runtimes count
//! whole milliseconds, and spinning would take a core from the clients. Writes block, which suits
//! only small messages.

use std::collections::{HashMap, VecDeque};
use std::error::Error;
use std::io::{self, Read, Write};
use std::net::{Ipv4Addr, Shutdown, TcpListener, TcpStream};
use std::os::fd::{AsFd, OwnedFd};
use std::rc::Rc;
use std::time::{Duration, Instant};

use rustix::buffer::spare_capacity;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};
use rustix::io::retry_on_intr;
use rustix::time::{self, Itimerspec, TimerfdClockId, TimerfdFlags, TimerfdTimerFlags};

// Ids of events. Those of routes follow.
const INPUT: u64 = 0;
const LISTENER: u64 = 1;
const TIMER: u64 = 2;

type Result<T = ()> = std::result::Result<T, Box<dyn Error>>;

/// One direction of a connection.
struct Route {
    from: Rc<TcpStream>,
    to: Rc<TcpStream>,
}

struct Chunk {
    due: Instant,
    to: Rc<TcpStream>,
    /// Empty at the end of the stream.
    data: Vec<u8>,
}

struct Proxy {
    delay: Duration,
    epoll: OwnedFd,
    timer: OwnedFd,
    routes: HashMap<u64, Route>,
    last_id: u64,
    /// Ordered by `due`, since all have the same delay.
    in_flight: VecDeque<Chunk>,
}

impl Proxy {
    fn watch(&self, source: impl AsFd, id: u64) -> Result {
        let id = EventData::new_u64(id);
        Ok(epoll::add(&self.epoll, source, id, EventFlags::IN)?)
    }

    fn link(&mut self, client: TcpStream, server: TcpStream) -> Result {
        let (client, server) = (Rc::new(client), Rc::new(server));
        for (from, to) in [(client.clone(), server.clone()), (server, client)] {
            to.set_nodelay(true)?;
            self.last_id += 1;
            self.watch(&from, self.last_id)?;
            self.routes.insert(self.last_id, Route { from, to });
        }
        Ok(())
    }

    fn receive(&mut self, id: u64, buffer: &mut [u8]) -> Result {
        let route = &self.routes[&id];
        let due = Instant::now() + self.delay;
        let length = route.from.as_ref().read(buffer).unwrap_or(0);
        let (to, data) = (route.to.clone(), buffer[..length].to_vec());
        self.in_flight.push_back(Chunk { due, to, data });
        if length == 0 {
            epoll::delete(&self.epoll, &route.from)?;
            self.routes.remove(&id);
        }
        Ok(())
    }

    /// Sends what is due, and returns the time until the next chunk is.
    fn deliver(&mut self) -> Option<Duration> {
        while let Some(Chunk { due, to, data }) = self.in_flight.front() {
            let left = due.saturating_duration_since(Instant::now());
            if !left.is_zero() {
                return Some(left);
            }
            if data.is_empty() || to.as_ref().write_all(data).is_err() {
                let _ = to.shutdown(Shutdown::Both);
            }
            self.in_flight.pop_front();
        }
        None
    }

    /// Also clears an expiry, so the timer never has to be read.
    fn set_timer(&self, after: Option<Duration>) -> Result {
        let once = Itimerspec {
            it_interval: Duration::ZERO.try_into()?,
            it_value: after.unwrap_or_default().try_into()?,
        };
        time::timerfd_settime(&self.timer, TimerfdTimerFlags::empty(), &once)?;
        Ok(())
    }
}

fn main() -> Result {
    let arguments: Vec<String> = std::env::args().collect();
    let [_, port, delay] = &arguments[..] else {
        return Err("usage: delay-proxy PORT MICROSECONDS".into());
    };
    let server = (Ipv4Addr::LOCALHOST, port.parse()?);
    let mut proxy = Proxy {
        delay: Duration::from_micros(delay.parse()?),
        epoll: epoll::create(CreateFlags::empty())?,
        timer: time::timerfd_create(TimerfdClockId::Monotonic, TimerfdFlags::empty())?,
        routes: HashMap::new(),
        last_id: TIMER,
        in_flight: VecDeque::new(),
    };
    let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0))?;
    proxy.watch(io::stdin(), INPUT)?;
    proxy.watch(&listener, LISTENER)?;
    proxy.watch(&proxy.timer, TIMER)?;
    println!("{}", listener.local_addr()?.port());

    let (mut events, mut buffer) = (Vec::with_capacity(64), vec![0; 1 << 16]);
    loop {
        retry_on_intr(|| epoll::wait(&proxy.epoll, spare_capacity(&mut events), None))?;
        for event in events.drain(..) {
            match event.data.u64() {
                INPUT => return Ok(()),
                LISTENER => proxy.link(listener.accept()?.0, TcpStream::connect(server)?)?,
                TIMER => {}
                id => proxy.receive(id, &mut buffer)?,
            }
        }
        let next = proxy.deliver();
        proxy.set_timer(next)?;
    }
}
