//! Results that other projects publish in their tests: confseq and GrowthBook (MIT), Optimizely's ssrm
//! (Apache-2.0). The job-training data are `nsw_mixtape` of the package causaldata (MIT).

use std::f64::consts::PI;

use weir_experiment::statistics::{
    corrections::{benjamini_hochberg, holm},
    distribution::{normal, student_critical, student_p},
    estimate::{Estimate, Ratio, slope},
    mismatch::log_evidence,
    sequential::Boundary,
};

/// The published results take no planned sizes into account.
const EQUAL: [f64; 2] = [1.0; 2];
/// The critical value of the normal distribution at the level 0.05.
const Z_975: f64 = 1.959_964;

/// Compares with a published number, to one unit of its last digit.
#[track_caller]
fn agrees(found: f64, published: &str) {
    let decimals = published
        .split_once('.')
        .map_or(0, |(_, decimals)| decimals.len());
    let distance = (found - published.parse::<f64>().expect("a number")).abs();
    assert!(
        distance <= 0.1_f64.powi(decimals as i32),
        "{found}, expected {published}"
    );
}

#[track_caller]
fn interval_agrees(estimate: Estimate, margin: f64, [value, low, high]: [&str; 3]) {
    agrees(estimate.difference, value);
    agrees(estimate.difference - margin, low);
    agrees(estimate.difference + margin, high);
}

/// Returns columns of `rows` numbers that have the published sums. The first column is all ones.
///
/// `sums[i]` has the sum of the next column, and of its products with the columns up to itself. The columns
/// combine orthonormal cosines with the Cholesky factor of those sums.
fn columns(rows: usize, sums: &[&[f64]]) -> Vec<Vec<f64>> {
    let count = rows as f64;
    let mut factor = vec![vec![count.sqrt()]];
    for products in sums {
        let mut own: Vec<f64> = Vec::new();
        for (column, product) in products.iter().enumerate() {
            let other = factor.get(column).unwrap_or(&own);
            let rest = product - own.iter().zip(other).map(|(a, b)| a * b).sum::<f64>();
            own.push(
                factor
                    .get(column)
                    .map_or(rest.sqrt(), |other| rest / other[column]),
            );
        }
        factor.push(own);
    }
    let cosine = |order: usize, row: usize| {
        let scale = (if order == 0 { 1.0 } else { 2.0 } / count).sqrt();
        scale * (PI * order as f64 * (row as f64 + 0.5) / count).cos()
    };
    let cell = |weights: &[f64], row| {
        (0..)
            .zip(weights)
            .map(|(order, weight)| weight * cosine(order, row))
            .sum()
    };
    factor
        .iter()
        .map(|weights| (0..rows).map(|row| cell(weights, row)).collect())
        .collect()
}

fn ratio(numerators: &[f64], denominators: &[f64]) -> Ratio {
    Ratio::new(numerators, denominators).expect("a denominator")
}

fn mean(rows: usize, sum: f64, squares: f64) -> Ratio {
    let columns = columns(rows, &[&[sum, squares]]);
    ratio(&columns[1], &columns[0])
}

fn means_of_gbstats(rows_a: usize) -> [Ratio; 2] {
    [
        mean(rows_a, 1396.87, 52377.9767),
        mean(3461, 2422.7, 134698.29),
    ]
}

#[test]
fn normal_mixtures() {
    let bound = |boundary: Boundary| 100.0 * boundary.margin(0.01, boundary.tuning(0.01));
    agrees(bound(Boundary::TwoSided(0.05)), "30.35209");
    agrees(bound(Boundary::OneSided(0.05)), "27.79");
    agrees(100.0 / Boundary::TwoSided(0.05).tuning(1.0), "12.60056");
    agrees(Boundary::TwoSided(0.01).tuning(1.0), "11.534");
    agrees(Boundary::OneSided(0.05).tuning(1.0), "6.329");
}

#[test]
fn relative_interval_at_every_look() {
    let (estimate, boundary) = (
        Estimate::relative(&means_of_gbstats(3000)),
        Boundary::TwoSided(0.05),
    );
    let margin = boundary.margin(
        estimate.variance,
        boundary.tuning(estimate.variance * 6.461),
    );
    interval_agrees(estimate, margin, ["0.50336", "-0.55844", "1.56516"]);
}

#[test]
fn welch() {
    let [a, b] = means_of_gbstats(3407);
    let (of_a, of_b) = (a.variance(), b.variance());
    let freedom = ((of_a + of_b).powi(2) / (of_a.powi(2) / 3406.0 + of_b.powi(2) / 3460.0)) as u32;
    let estimate = Estimate::absolute(&[a, b], EQUAL);
    let margin = student_critical(0.05, freedom) * estimate.error();
    interval_agrees(estimate, margin, ["0.29", "0.04538", "0.53462"]);
    agrees(student_p(estimate.score(), freedom), "0.02016");
    agrees(student_critical(0.04, 254), "2.064");
}

#[test]
fn ratio_with_covariate() {
    // Numerator and denominator, then both before the experiment.
    let a: [&[f64]; 4] = [
        &[485.112236689623, 2715.484666118136],
        &[679.9093275844917, 3602.146836776702, 4939.424001640236],
        &[
            192.59138069991536,
            1113.6215759318352,
            1460.3181079276983,
            460.076026390857,
        ],
        &[
            290.1398399750233,
            1559.2878434944676,
            2130.9404074446747,
            634.239482353647,
            920.9461385038898,
        ],
    ];
    let b: [&[f64]; 4] = [
        &[514.7757826608777, 2994.897482705013],
        &[705.4090874383759, 3918.1561431600717, 5291.36604146392],
        &[
            206.94157227402536,
            1237.0953021125997,
            1604.0759503266522,
            514.2903702246757,
        ],
        &[
            302.54389139107326,
            1701.0287270040265,
            2292.081739775257,
            698.4173425817908,
            994.4506208125663,
        ],
    ];
    let arms = [a, b].map(|sums| columns(100, &sums));
    let [now, earlier] = [1, 3].map(|at| arms.each_ref().map(|arm| ratio(&arm[at], &arm[at + 1])));
    agrees(slope(&now, &earlier), "0.82900");
    let adjusted = Estimate::adjusted(&now, &earlier, EQUAL);
    // The published interval is relative, and divides by 99 in place of 98.
    let relative = Estimate {
        difference: adjusted.difference / now[0].value,
        variance: adjusted.variance * 98.0 / 99.0 / now[0].value.powi(2),
    };
    let margin = student_critical(0.05, 198) * relative.error();
    interval_agrees(relative, margin, ["-0.0007", "-0.00841", "0.00700"]);
    agrees(student_p(relative.score(), 198), "0.8577");
}

#[test]
fn job_training() {
    // The earnings of 1978 and of 1975, without training and with it.
    let arms = [
        columns(
            260,
            &[
                &[1184248.291256, 13182781881.937],
                &[329396.343781, 1886286753.714, 2911096137.394],
            ],
        ),
        columns(
            185,
            &[
                &[1174591.547882, 18846517440.539],
                &[283430.232918, 2147040930.221, 2341128819.217],
            ],
        ),
    ];
    let [now, earlier] = [1, 2].map(|at| arms.each_ref().map(|arm| ratio(&arm[at], &arm[0])));
    let (plain, adjusted) = (
        Estimate::absolute(&now, EQUAL),
        Estimate::adjusted(&now, &earlier, EQUAL),
    );
    agrees(plain.difference, "1794.34");
    agrees(plain.error(), "671.00");
    agrees(plain.score(), "2.674");
    agrees(slope(&now, &earlier), "0.17129");
    agrees(adjusted.difference, "1748.92");
    agrees(adjusted.error(), "670.65");
}

#[test]
fn sequential_mismatch() {
    agrees(
        log_evidence(&[60, 63, 32], &[0.4, 0.4, 0.2], &[1.0; 3]),
        "-4.18381",
    );
}

#[test]
fn corrections() {
    let check = |found: Vec<f64>, published: &str| {
        assert_eq!(found.len(), published.split(' ').count());
        found
            .into_iter()
            .zip(published.split(' '))
            .for_each(|(found, published)| agrees(found, published));
    };
    check(
        holm(&[0.01, 0.04, 0.03, 0.005, 0.55, 0.6]),
        "0.0500 0.1200 0.1200 0.0300 1.0000 1.0000",
    );
    check(
        benjamini_hochberg(&[0.898, 0.138, 0.007, 0.964, 0.538, 0.006, 0.138]),
        "0.9640 0.2415 0.0245 0.9640 0.7532 0.0245 0.2415",
    );
}

#[test]
fn likely_better() {
    let arms = [mean(100, 49.0, 49.0), mean(100, 51.0, 51.0)];
    // The published variance of a proportion divides by 100 in place of 99.
    let likely = |estimate: Estimate| normal(estimate.score() / 0.99_f64.sqrt());
    agrees(likely(Estimate::relative(&arms)), "0.60918");
    agrees(likely(Estimate::absolute(&arms, EQUAL)), "0.61137");
}

/// 400,000 users in three arms, with a mean of 10 and a variance of 3,910.
#[test]
fn power_of_a_relative_difference() {
    const USERS: usize = 400_000 / 3;
    let arm = |value: f64| {
        let sum = value * USERS as f64;
        mean(USERS, sum, sum * value + 3_910.0 * (USERS - 1) as f64)
    };
    let power = |effect: f64| {
        let score = Estimate::relative(&[arm(10.0), arm(10.0 * (1.0 + effect))]).score();
        normal(score - Z_975) + normal(-score - Z_975)
    };
    agrees(power(0.05), "0.52144");
    agrees(power(0.07027), "0.8000");
}

/// For two arms, χ² is the square of a normal number.
#[test]
fn mismatch_at_a_fixed_size() {
    for (first, second, share, published) in [
        (1_000.0, 1_200.0, 0.5, "0.000020079"),
        (135.0, 115.0, 0.5, "0.205903211"),
        (310.0, 98.0, 0.75, "0.647434186"),
    ] {
        let all: f64 = first + second;
        let score = (first - all * share) / (all * share * (1.0 - share)).sqrt();
        agrees(2.0 * normal(-score.abs()), published);
    }
}
