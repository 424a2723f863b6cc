//! Reads a mapping file. Like statsd_exporter, it ignores unknown keys.

use std::{collections::BTreeMap, rc::Rc, sync::Arc, time::Duration};

use regex_lite::RegexBuilder;
use weir_model::time::go_duration;

use super::rules::{MetricType, Observer, Pattern, Rule, Rules, Style, escaped};
use crate::{
    files::yaml::{self, Field, Node, Remark, Scalar, Value},
    metrics::{prometheus::RESPONSE_TIME, times::USUAL_BOUNDS},
};

/// Maximum number of rules. A file with more is not used.
const MAX_RULES: usize = 10_000;
/// Maximum size of a compiled regular expression. The rule of a larger one is skipped.
const MAX_REGEX_BYTES: usize = 128 << 10;

const DEFAULT_HELP: &str = "A metric of the rate limit service.";
const DEFAULT_QUANTILES: [f64; 3] = [0.5, 0.9, 0.99];
const DEFAULT_MAX_AGE: Duration = Duration::from_mins(10);

type Result<T> = std::result::Result<T, Remark>;

/// Returns the rules that can be applied, and adds a warning for each of the others. `in_milliseconds`
/// is the unit of the usual histogram of response times.
pub(super) fn parse(
    text: &str,
    in_milliseconds: bool,
    warnings: &mut Vec<Remark>,
) -> Result<Rules> {
    let root = yaml::parse(text, warnings)?;
    let root = Map::of(root.as_deref())?;
    let section = Map::of(root.get("defaults"))?;
    let defaults = Inherited::default().overridden_by(section)?;
    let entries = list(root.get("mappings"))?;
    if let Some(entry) = entries.get(MAX_RULES) {
        return Err(remark(
            entry,
            format!("the file has more than {MAX_RULES} rules"),
        ));
    }
    let mut rules = Vec::new();
    for entry in entries {
        match rule(entry, &defaults, in_milliseconds) {
            Ok(rule) => rules.push(rule),
            Err(mut error) => {
                error.message += "; the rule is skipped";
                warnings.push(error);
            }
        }
    }
    let maps = entries.iter().flat_map(|entry| Map::of(Some(entry)));
    let mut lifetimes = maps.chain([section]).filter_map(|map| map.get("ttl"));
    if let Some(ttl) = lifetimes.find(|ttl| !matches!(duration(ttl), Ok(Duration::ZERO))) {
        warnings.push(remark(
            ttl,
            "`ttl` has no effect: idle series stay, and their number is bounded".to_owned(),
        ));
    }
    let specific_first = section.read("glob_disable_ordering", flag)?;
    Ok(Rules::new(
        rules,
        specific_first == Some(true),
        defaults.style(Map::default(), 1.0)?,
    ))
}

fn rule(entry: &Node, defaults: &Inherited, in_milliseconds: bool) -> Result<Rule> {
    const TYPES: [(&str, MetricType); 4] = [
        ("counter", MetricType::Counter),
        ("gauge", MetricType::Gauge),
        ("observer", MetricType::Timer),
        ("timer", MetricType::Timer),
    ];
    let map = Map::of(Some(entry))?;
    let required = |key| {
        map.get(key)
            .ok_or_else(|| remark(entry, format!("`{key}` is missing")))
    };
    let inherited = defaults.clone().overridden_by(map)?;
    let pattern = if inherited.is_regex { regex } else { glob };
    let name = text(required("name")?)?;
    // Older files of Envoy Gateway describe the usual histogram without its scale.
    let is_usual = name == RESPONSE_TIME
        && inherited.is_histogram
        && inherited.bounds == Inherited::default().bounds;
    let is_seconds = is_usual && !in_milliseconds;
    Ok(Rule {
        pattern: pattern(required("match")?)?,
        metric_type: map.choice("match_metric_type", &TYPES)?,
        drops: map.choice("action", &[("map", false), ("drop", true)])? == Some(true),
        name: name.to_owned(),
        labels: labels(Map::of(map.get("labels"))?)?,
        style: Arc::new(inherited.style(map, if is_seconds { 1e-3 } else { 1.0 })?),
    })
}

fn glob(node: &Node) -> Result<Pattern> {
    let parts: Vec<String> = text(node)?.split('.').map(str::to_owned).collect();
    let is_word = |part: &str| !part.is_empty() && !part.contains(['*', '\\', '(']);
    if !parts.iter().all(|part| part == "*" || is_word(part)) {
        return Err(unexpected(
            node,
            "words or `*` between dots, or `match_type: regex`",
        ));
    }
    Ok(Pattern::Glob(parts))
}

fn regex(node: &Node) -> Result<Pattern> {
    let regex = RegexBuilder::new(text(node)?)
        .size_limit(MAX_REGEX_BYTES)
        .build();
    regex
        .map(Pattern::Regex)
        .map_err(|error| remark(node, format!("cannot use the regular expression: {error}")))
}

fn labels(map: Map<'_>) -> Result<BTreeMap<String, String>> {
    let labels = map.0.iter().map(|Field { key, value, .. }| {
        let name = text(key)?;
        if name.is_empty() || name.starts_with("__") || name != escaped(name) {
            return Err(unexpected(key, "the name of a label, such as `api_key`"));
        }
        Ok((name.to_owned(), text(value)?.to_owned()))
    });
    labels.collect()
}

/// The settings that a rule takes from `defaults` unless it has its own.
#[derive(Clone)]
struct Inherited {
    is_regex: bool,
    is_histogram: bool,
    bounds: Vec<f64>,
    quantiles: Vec<f64>,
    max_age: Duration,
}

impl Default for Inherited {
    fn default() -> Self {
        Self {
            is_regex: false,
            is_histogram: false,
            bounds: USUAL_BOUNDS.map(|bound| bound as f64 / 1e6).into(),
            quantiles: DEFAULT_QUANTILES.into(),
            max_age: DEFAULT_MAX_AGE,
        }
    }
}

impl Inherited {
    fn overridden_by(self, map: Map<'_>) -> Result<Self> {
        let is_regex = map.choice("match_type", &[("glob", false), ("regex", true)])?;
        let is_histogram = |key| map.choice(key, &[("summary", false), ("histogram", true)]);
        let is_histogram = is_histogram("observer_type")?.or(is_histogram("timer_type")?);
        let histogram = Map::of(map.get("histogram_options"))?;
        let summary = Map::of(map.get("summary_options"))?;
        let bounds = ascending(histogram.get("buckets").or(map.get("buckets")), number)?;
        let quantiles = ascending(summary.get("quantiles").or(map.get("quantiles")), quantile)?;
        let max_age = summary.read("max_age", duration)?;
        Ok(Self {
            is_regex: is_regex.unwrap_or(self.is_regex),
            is_histogram: is_histogram.unwrap_or(self.is_histogram),
            bounds: bounds.unwrap_or(self.bounds),
            quantiles: quantiles.unwrap_or(self.quantiles),
            max_age: max_age.filter(|age| !age.is_zero()).unwrap_or(self.max_age),
        })
    }

    fn style(self, rule: Map<'_>, default_scale: f64) -> Result<Style> {
        let help = rule.read("help", text)?.unwrap_or(DEFAULT_HELP);
        Ok(Style {
            help: help.replace('\\', r"\\").replace('\n', r"\n"),
            scale: rule.read("scale", scale)?.unwrap_or(default_scale),
            observer: if self.is_histogram {
                Observer::Histogram(self.bounds)
            } else {
                Observer::Summary {
                    quantiles: self.quantiles,
                    max_age: self.max_age,
                }
            },
        })
    }
}

/// The fields of a map. An absent map has none.
#[derive(Clone, Copy, Default)]
struct Map<'n>(&'n [Field]);

impl<'n> Map<'n> {
    fn of(node: Option<&'n Node>) -> Result<Self> {
        node.map_or(Ok(Self::default()), |node| match &node.value {
            Value::Map(fields) => Ok(Self(fields)),
            _ => Err(unexpected(node, "a map")),
        })
    }

    /// Returns the last value of a key, unless it is empty.
    fn get(self, key: &str) -> Option<&'n Node> {
        let is = |node, wanted| text(node).is_ok_and(|text| text == wanted);
        let field = self.0.iter().rfind(|field| is(&field.key, key))?;
        (!is(&field.value, "")).then_some(&field.value)
    }

    fn read<T>(self, key: &str, read: impl FnOnce(&'n Node) -> Result<T>) -> Result<Option<T>> {
        self.get(key).map(read).transpose()
    }

    fn choice<T: Copy>(self, key: &str, choices: &[(&str, T)]) -> Result<Option<T>> {
        self.read(key, |node| {
            let given = text(node)?;
            let found = choices.iter().find(|(name, _)| *name == given);
            found.map(|(_, value)| *value).ok_or_else(|| {
                let names: Vec<&str> = choices.iter().map(|(name, _)| *name).collect();
                unexpected(node, &names.join(" or "))
            })
        })
    }
}

fn list(node: Option<&Node>) -> Result<&[Rc<Node>]> {
    node.map_or(Ok(&[]), |node| match &node.value {
        Value::List(items) => Ok(items),
        _ => Err(unexpected(node, "a list")),
    })
}

/// Returns the distinct finite numbers of a list, if there are any.
fn ascending(node: Option<&Node>, read: fn(&Node) -> Result<f64>) -> Result<Option<Vec<f64>>> {
    let mut numbers = list(node)?
        .iter()
        .map(|item| read(item))
        .collect::<Result<Vec<_>>>()?;
    numbers.retain(|number| number.is_finite());
    numbers.sort_by(f64::total_cmp);
    numbers.dedup();
    Ok((!numbers.is_empty()).then_some(numbers))
}

fn text(node: &Node) -> Result<&str> {
    match &node.value {
        Value::Scalar(_, Scalar::Null) => Ok(""),
        Value::Scalar(text, _) => Ok(text),
        _ => Err(unexpected(node, "text")),
    }
}

fn flag(node: &Node) -> Result<bool> {
    match node.value {
        Value::Scalar(_, Scalar::Boolean(flag)) => Ok(flag),
        _ => Err(unexpected(node, "true or false")),
    }
}

fn number(node: &Node) -> Result<f64> {
    match node.value {
        Value::Scalar(_, Scalar::Integer(number)) => Ok(number as f64),
        Value::Scalar(_, Scalar::Float(number)) => Ok(number),
        _ => Err(unexpected(node, "a number")),
    }
}

fn scale(node: &Node) -> Result<f64> {
    let scale = Some(number(node)?).filter(|scale| scale.is_finite() && *scale > 0.0);
    scale.ok_or_else(|| unexpected(node, "a number above zero"))
}

fn quantile(node: &Node) -> Result<f64> {
    let quantile = Map::of(Some(node))?.read("quantile", number)?;
    let quantile = quantile.filter(|quantile| (0.0..=1.0).contains(quantile));
    quantile.ok_or_else(|| remark(node, "expected a `quantile` from 0 to 1".to_owned()))
}

fn duration(node: &Node) -> Result<Duration> {
    go_duration(text(node)?).ok_or_else(|| unexpected(node, "a duration such as 10m"))
}

fn unexpected(node: &Node, expected: &str) -> Remark {
    remark(
        node,
        format!("found {}, expected {expected}", node.described()),
    )
}

const fn remark(node: &Node, message: String) -> Remark {
    Remark {
        position: node.position,
        message,
    }
}
