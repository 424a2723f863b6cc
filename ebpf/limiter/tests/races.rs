//! Races between two CPUs: one packet is decided in the middle of another's decision, at every
//! memory access.
//! Guarantee 1.

use std::{
    cell::{Cell, RefCell},
    rc::Rc,
};

use weir_abi::{Reason, Rule};
use weir_bucket::{Memory, SharedMemory};

use crate::support::{Host, Random, START, any, from4, keyed, table::Table, udp};

/// Memory that can run another action before each access.
struct Interrupted;

type Interrupt = Box<dyn Fn()>;

thread_local! {
    static ACCESSES: Cell<u32> = const { Cell::new(0) };
    /// The accesses to interrupt, in ascending order.
    static AT: RefCell<Vec<u32>> = const { RefCell::new(Vec::new()) };
    static INTERRUPT: RefCell<Option<Rc<Interrupt>>> = const { RefCell::new(None) };
}

impl Interrupted {
    fn access() {
        let number = ACCESSES.get();
        ACCESSES.set(number + 1);
        let is_due = AT.with_borrow_mut(|at| {
            let is_due = at.first() == Some(&number);
            if is_due {
                at.remove(0);
            }
            is_due
        });
        if !is_due {
            return;
        }
        // The other action is not interrupted itself, and its accesses do not count.
        let interrupt = INTERRUPT.take().unwrap();
        let later = AT.take();
        interrupt();
        ACCESSES.set(number + 1);
        AT.set(later);
        INTERRUPT.set(Some(interrupt));
    }

    /// Runs `act` and interrupts it with `interrupt` at these accesses. Returns the number of
    /// accesses.
    fn run(at: &[u32], interrupt: Interrupt, act: impl FnOnce()) -> u32 {
        ACCESSES.set(0);
        AT.set(at.to_vec());
        INTERRUPT.set(Some(Rc::new(interrupt)));
        act();
        AT.take();
        INTERRUPT.take();
        ACCESSES.get()
    }
}

impl Memory for Interrupted {
    unsafe fn load(word: *const u64) -> u64 {
        Self::access();
        // SAFETY: guaranteed by the caller.
        unsafe { SharedMemory::load(word) }
    }

    unsafe fn store(word: *mut u64, value: u64) {
        Self::access();
        // SAFETY: guaranteed by the caller.
        unsafe { SharedMemory::store(word, value) };
    }

    unsafe fn compare_exchange(word: *mut u64, current: u64, new: u64) -> u64 {
        Self::access();
        // SAFETY: guaranteed by the caller.
        unsafe { SharedMemory::compare_exchange(word, current, new) }
    }
}

const INTERVAL: u64 = 1_000_000;
const BURST: u64 = 4;

type SharedHost = Rc<Host<Interrupted>>;

fn by(source: u8) -> Vec<u8> {
    from4(udp(53), [10, 0, 0, source])
}

/// A table of two lines, which every key may use.
fn two_lines(rules: impl IntoIterator<Item = (Rule, u64)>) -> Host<Interrupted> {
    let mut host = Host::with_memory(rules);
    host.keys = Table::new(2, START);
    host
}

fn one_limit() -> Host<Interrupted> {
    two_lines([(keyed(INTERVAL, BURST), 0)])
}

/// Returns the number of packets that each source may still send at one time.
fn drained(host: &Host<Interrupted>, sources: &[u8]) -> Vec<u64> {
    let left = sources
        .iter()
        .map(|source| host.passed(&by(*source), 40) as u64);
    left.collect()
}

/// Decides about a packet of the first source, and interrupts it at every access in turn with
/// packets of the second source. Each source must have been admitted `allowed` packets in total.
fn at_every_access(
    prepared: impl Fn() -> Host<Interrupted>,
    first: u8,
    second: u8,
    packets: usize,
    allowed: u64,
) {
    let mut at = 0;
    loop {
        let host: SharedHost = Rc::new(prepared());
        let passed = Rc::new(Cell::new([0_u64; 2]));
        let meanwhile = (Rc::clone(&host), Rc::clone(&passed));
        let interrupt = Box::new(move || {
            let [one, other] = meanwhile.1.get();
            let more = meanwhile.0.passed(&by(second), packets) as u64;
            meanwhile.1.set([one, other + more]);
        });
        let accesses = Interrupted::run(&[at], interrupt, || {
            let admitted = host.decide(&by(first)).passes();
            let [one, other] = passed.get();
            passed.set([one + u64::from(admitted), other]);
        });
        let [one, other] = passed.get();
        let left = drained(&host, &[first, second]);
        if first == second {
            assert_eq!(one + other + left[0], allowed, "at access {at}");
        } else {
            let all = [one + left[0], other + left[1]];
            assert_eq!(all, [allowed; 2], "at access {at}");
        }
        if at >= accesses {
            // The shortest decision reads a slot and charges it.
            assert!(accesses >= 2, "{accesses}");
            return;
        }
        at += 1;
    }
}

#[test]
fn two_packets_of_a_new_key_are_both_charged() {
    at_every_access(one_limit, 1, 1, 1, BURST);
    at_every_access(one_limit, 1, 1, 2, BURST);
}

#[test]
fn two_new_keys_do_not_take_each_others_slot() {
    at_every_access(one_limit, 1, 2, 1, BURST);
    at_every_access(one_limit, 1, 2, BURST as usize, BURST);
}

#[test]
fn two_packets_of_a_known_key_are_both_charged() {
    let known = || {
        let host = one_limit();
        assert_eq!(host.passed(&by(1), 1), 1);
        host
    };
    at_every_access(known, 1, 1, 1, BURST - 1);
}

/// The other CPU may empty either bucket between check and charge.
#[test]
fn two_cpus_cannot_overspend_the_buckets_of_a_hot_key() {
    const LEASED: u64 = 3;
    for packets in 1..=4 {
        for behind in [None, Some((any(), 1_000))] {
            let hot = || {
                let rules = [(keyed(INTERVAL, BURST), 0)];
                let mut host = two_lines(rules.into_iter().chain(behind));
                host.make_hot(0, [10, 0, 0, 1], LEASED);
                host
            };
            at_every_access(hot, 1, 1, packets, LEASED + BURST);
            let alone = || {
                let mut host = hot();
                host.rules[0].hot_alone = 1;
                host
            };
            at_every_access(alone, 1, 1, packets, LEASED);
        }
    }
}

/// The table is full except for the idle slot of the first source. A new key takes that slot while
/// the source checks it.
#[test]
fn an_idle_key_does_not_reclaim_its_reused_slot() {
    let full = || {
        let mut host = one_limit();
        assert_eq!(host.passed(&by(1), 1), 1);
        for source in 101..116 {
            assert_eq!(host.passed(&by(source), 40) as u64, BURST);
        }
        host.now += INTERVAL;
        host
    };
    // The new key has its own debt, whichever is first.
    let mut at = 0;
    loop {
        let host: SharedHost = Rc::new(full());
        let meanwhile = Rc::clone(&host);
        let passed = Rc::new(Cell::new(0));
        let counted = Rc::clone(&passed);
        let interrupt = Box::new(move || {
            counted.set(meanwhile.passed(&by(2), 40) as u64);
        });
        let accesses = Interrupted::run(&[at], interrupt, || {
            host.decide(&by(1));
        });
        // The two of them have one slot, and one burst.
        let left = host.passed(&by(2), 40) as u64;
        assert!(passed.get() + left <= BURST, "at access {at}");
        if at >= accesses {
            return;
        }
        at += 1;
    }
}

/// The slot of an idle key is taken by another key, which spends its whole burst at once.
#[test]
fn the_debt_of_a_new_key_does_not_count_against_the_slots_old_owner() {
    for newcomer in 2..12 {
        let mut at = 0;
        loop {
            let mut host = one_limit();
            assert_eq!(host.passed(&by(1), 1), 1);
            host.now += INTERVAL;
            let host: SharedHost = Rc::new(host);
            let meanwhile = Rc::clone(&host);
            let interrupt = Box::new(move || {
                meanwhile.passed(&by(newcomer), 40);
            });
            let accesses = Interrupted::run(&[at], interrupt, || {
                assert_eq!(host.decide(&by(1)), Reason::Admitted, "at access {at}");
            });
            if at >= accesses {
                break;
            }
            at += 1;
        }
    }
}

#[test]
fn one_of_two_keys_gets_the_last_slot() {
    let nearly_full = || {
        let host = one_limit();
        for source in 101..116 {
            assert_eq!(host.passed(&by(source), 40) as u64, BURST);
        }
        host
    };
    let mut at = 0;
    loop {
        let host: SharedHost = Rc::new(nearly_full());
        let meanwhile = Rc::clone(&host);
        let interrupt = Box::new(move || {
            meanwhile.passed(&by(2), 1);
        });
        let accesses = Interrupted::run(&[at], interrupt, || {
            host.decide(&by(1));
        });
        // The second one shares an empty bucket, or that of the first.
        let [one, two] = [host.passed(&by(1), 40), host.passed(&by(2), 40)];
        assert!(
            one + two < 2 * BURST as usize - 1,
            "at access {at}: {one} {two}"
        );
        if at >= accesses {
            return;
        }
        at += 1;
    }
}

#[test]
fn races_for_a_key_and_an_aggregate_limit() {
    let limits = || two_lines([(keyed(INTERVAL, BURST), 0), (any(), 3)]);
    let mut at = 0;
    loop {
        let host: SharedHost = Rc::new(limits());
        let meanwhile = Rc::clone(&host);
        let interrupt = Box::new(move || {
            meanwhile.passed(&by(1), 1);
        });
        let accesses = Interrupted::run(&[at], interrupt, || {
            host.decide(&by(1));
        });
        host.passed(&by(1), 10);
        let [key, aggregate] = [host.counted(0), host.counted(1)];
        assert_eq!(key.passed, aggregate.passed);
        // All missing tokens were charged in vain.
        let vain = aggregate.charged_in_vain;
        assert_eq!(aggregate.passed.packets + vain, 3, "at access {at}");
        assert_eq!(key.charged_in_vain + key.contended.packets, 0);
        if at >= accesses {
            return;
        }
        at += 1;
    }
}

/// The other CPU's packet takes the key's last token between check and charge.
#[test]
fn charges_before_a_lost_race_are_counted_and_not_refunded() {
    let limits = || two_lines([(keyed(INTERVAL, 1), 0), (any(), 10)]);
    let mut at = 0;
    let mut lost = 0;
    loop {
        let host: SharedHost = Rc::new(limits());
        let meanwhile = Rc::clone(&host);
        let interrupt = Box::new(move || {
            meanwhile.decide(&by(1));
        });
        let accesses = Interrupted::run(&[at], interrupt, || {
            host.decide(&by(1));
        });
        let vain = host.counted(1).charged_in_vain;
        lost += vain;
        assert_eq!(host.counted(0).passed.packets, 1, "at access {at}");
        assert_eq!(host.counted(0).charged_in_vain, 0);
        // Nine, or eight, of the aggregate's ten are left.
        let others = (2..30).filter(|other| host.decide(&by(*other)).passes());
        assert_eq!(others.count() as u64, 9 - vain, "at access {at}");
        if at >= accesses {
            break;
        }
        at += 1;
    }
    assert!(lost > 0, "no race was lost");
}

#[test]
fn a_constantly_changing_bucket_drops_packets_as_contended() {
    // Another CPU's packet is charged at each access, so this one gives up after some attempts.
    let host: SharedHost = Rc::new(Host::with_memory([(any(), 1 << 20)]));
    let meanwhile = Rc::clone(&host);
    let interrupt = Box::new(move || {
        assert!(meanwhile.decide(&by(2)).passes());
    });
    let every: Vec<u32> = (0..10_000).collect();
    Interrupted::run(&every, interrupt, || {
        assert_eq!(host.decide(&by(1)), Reason::Contended);
    });
    let counted = host.counted(0);
    assert_eq!(counted.contended.packets, 1);
    assert_eq!(
        counted.over_limit.packets + counted.refused_elsewhere.packets,
        0
    );
    let totals = host.totals();
    assert_eq!(totals.by_reason[Reason::Contended as usize].packets, 1);
}

/// With many packets and interruptions, and overflowing tables, no source gets more than its burst,
/// and each packet is counted once.
#[test]
fn interruptions_never_give_a_source_more_than_its_burst() {
    let other = Rule {
        key_seed: 5,
        ..keyed(INTERVAL, 2 * BURST)
    };
    let key = (keyed(INTERVAL, BURST), 0);
    for seed in 0..200 {
        interrupted_at_random(seed, &[key]);
        interrupted_at_random(seed, &[(other, 0), key, (any(), 1 << 20)]);
        interrupted_at_random(seed, &[key, (any(), 60)]);
    }
}

fn interrupted_at_random(seed: u64, rules: &[(Rule, u64)]) {
    let random = Rc::new(RefCell::new(Random(seed)));
    let sources = 2 + random.borrow_mut().below(22);
    let host: SharedHost = Rc::new(two_lines(rules.iter().copied()));
    let passed = Rc::new(RefCell::new(vec![0_u64; 32]));
    let packet = {
        let (host, passed) = (Rc::clone(&host), Rc::clone(&passed));
        let random = Rc::clone(&random);
        move || {
            let source = random.borrow_mut().below(sources) as u8;
            let admitted = host.decide(&by(source)).passes();
            passed.borrow_mut()[usize::from(source)] += u64::from(admitted);
        }
    };
    for _ in 0..100 {
        let mut at: Vec<u32> = (0..3)
            .map(|_| random.borrow_mut().below(80) as u32)
            .collect();
        at.sort_unstable();
        at.dedup();
        Interrupted::run(&at, Box::new(packet.clone()), &packet);
    }
    let most = *passed.borrow().iter().max().unwrap();
    assert!(most <= BURST, "seed {seed}: {most} of {BURST}");
    let totals = host.totals();
    let reasons: u64 = totals.by_reason.iter().map(|tally| tally.packets).sum();
    assert_eq!(totals.received.packets, reasons, "seed {seed}");
    for (slot, (_, tokens)) in rules.iter().enumerate() {
        let counted = host.counted(slot);
        assert_eq!(counted.would_drop.packets, 0, "seed {seed}, slot {slot}");
        if *tokens != 0 {
            let spent = counted.passed.packets + counted.charged_in_vain;
            assert!(spent <= *tokens, "seed {seed}, slot {slot}: {spent}");
        }
    }
}
