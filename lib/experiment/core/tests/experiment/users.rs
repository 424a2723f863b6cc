//! Made-up users: a few send most requests, and each has its own odds of errors.

use fastrand::Rng;

/// Number of users from which experiments draw theirs.
pub(crate) const POPULATION: usize = 1 << 18;

/// The requests of a user, and the errors among them.
#[derive(Clone, Copy)]
pub(crate) struct User {
    pub(crate) requests: u16,
    /// The errors in the warm-up, in the first arm, and in the new arm.
    pub(crate) errors: [u16; 3],
}

/// Returns users whose odds of errors the new arm changes by `treat`.
pub(crate) fn population(treat: impl Fn(f64) -> f64) -> Vec<User> {
    population_of(0, treat)
}

/// Returns such users from another seed.
pub(crate) fn population_of(seed: u64, treat: impl Fn(f64) -> f64) -> Vec<User> {
    let mut random = Rng::with_seed(seed);
    let user = |_| {
        let (requests, odds) = (requests(&mut random, 2_000), odds(&mut random));
        let mut errors = [0; 3];
        for _ in 0..requests {
            // Both arms share the draw, so that they differ by the treatment alone.
            let (before, now) = (random.f64(), random.f64());
            errors[0] += u16::from(before < odds);
            errors[1] += u16::from(now < odds);
            errors[2] += u16::from(now < treat(odds));
        }
        User { requests, errors }
    };
    (0..POPULATION).map(user).collect()
}

/// Returns the new arm's true difference in the share of errors.
pub(crate) fn true_effect(users: &[User]) -> f64 {
    let sum = |of: fn(&User) -> u16| users.iter().map(|user| f64::from(of(user))).sum::<f64>();
    (sum(|user| user.errors[2]) - sum(|user| user.errors[1])) / sum(|user| user.requests)
}

/// Draws 1 + 3 · Lomax(1.5).
pub(crate) fn requests(random: &mut Rng, most: u16) -> u16 {
    let lomax = (1.0 - random.f64()).powf(-1.0 / 1.5) - 1.0;
    ((1.0 + 3.0 * lomax) as u16).min(most)
}

/// Draws from Beta(0.4, 19.6), whose mean is 2 %, by Jöhnk's method.
fn odds(random: &mut Rng) -> f64 {
    loop {
        let [x, y] = [0.4, 19.6].map(|shape| random.f64().powf(1.0 / shape));
        if x + y <= 1.0 {
            return x / (x + y);
        }
    }
}

/// Draws a standard normal number, by the method of Box and Muller.
pub(crate) fn normal(random: &mut Rng) -> f64 {
    (-2.0 * (1.0 - random.f64()).ln()).sqrt() * (std::f64::consts::TAU * random.f64()).cos()
}
