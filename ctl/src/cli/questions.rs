//! The arguments of `weir explain` and `weir limits reset`.

use std::{ffi::OsStr, net::IpAddr, path::PathBuf};

use clap::{
    Arg, Args, Command, Subcommand,
    builder::{StringValueParser, TypedValueParser},
    error::ErrorKind,
};
use tonic::codegen::http::{HeaderName, HeaderValue, Uri};
use weir_language::requests::is_application_name;

use crate::source::Source;

/// The methods that may be written in any case. Others have to be in upper case.
const COMMON_METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

const FORMS: &str = "expected an address, a method and a URL, or an action with each field as FIELD=VALUE:\n  \
                     weir explain 198.51.100.7\n  \
                     weir explain GET https://api.example.net/v1/orders\n  \
                     weir explain send-sms phone=+15550100";
const OPTIONS_OF_REQUESTS: &str = "--header, --body, --client, --customer and --plan need a URL; a call has fields such as \
                                   address=192.0.2.7 customer=acme plan=gold";

#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// The IPv4 or IPv6 address of a source of packets, the method of a request, or the name of an action.
    #[arg(value_name = "ADDRESS|METHOD|ACTION", value_parser = Confidential(subject))]
    subject: Subject,
    /// The URL of the request, or the fields of the action's call.
    #[arg(value_name = "URL|FIELD=VALUE")]
    details: Vec<String>,
    /// A header of the request, such as its credential.
    #[arg(long, short = 'H', value_name = "NAME: VALUE", value_parser = Confidential(header))]
    pub(crate) header: Vec<String>,
    /// A file with the body of the request, for limits that read it; - for standard input.
    #[arg(long, value_name = "FILE")]
    pub(crate) body: Option<Source>,
    /// The address of the request's client [default: 127.0.0.1].
    #[arg(long, value_name = "ADDRESS", value_parser = address)]
    pub(crate) client: Option<IpAddr>,
    /// Assume a valid credential of this customer, with all scopes.
    #[arg(long, value_name = "AUTH/NAME")]
    pub(crate) customer: Option<String>,
    /// The plan of that customer.
    #[arg(long, value_name = "PLAN", requires = "customer")]
    pub(crate) plan: Option<String>,
}

/// The first argument of `weir explain`.
#[derive(Clone, Debug)]
enum Subject {
    Source(IpAddr),
    /// The name of an action. Before a URL, a name such as `post` or `PURGE` is a method.
    Name(String),
}

/// The thing that `weir explain` is asked about.
pub(crate) enum Explained {
    Source(IpAddr),
    Request { method: String, url: String },
    Call { action: String, fields: Vec<String> },
}

impl Explain {
    /// Interprets the arguments together. An error repeats none of them, since they may contain a credential.
    pub(crate) fn explained(&self) -> Result<Explained, String> {
        let has_options = !self.header.is_empty()
            || self.body.is_some()
            || self.client.is_some()
            || self.customer.is_some();
        let request = |method: &str, text| {
            Ok(Explained::Request {
                method: method.to_ascii_uppercase(),
                url: url(text)?,
            })
        };
        match (&self.subject, &self.details[..]) {
            (Subject::Source(source), []) if !has_options => Ok(Explained::Source(*source)),
            (Subject::Name(action), fields) if fields.iter().all(|text| is_field(text)) => {
                match has_options {
                    true => Err(OPTIONS_OF_REQUESTS.to_owned()),
                    false => Ok(Explained::Call {
                        action: action.clone(),
                        fields: fields.to_vec(),
                    }),
                }
            }
            (Subject::Name(method), [text]) if is_method(method) => request(method, text),
            _ => Err(FORMS.to_owned()),
        }
    }
}

/// `weir limits COMMAND`.
#[derive(Subcommand, Debug)]
pub(crate) enum LimitsCommand {
    /// Give one key of a request limit its whole limit again.
    #[command(
        after_help = "Examples:\n  weir limits reset customer partners/acme\n  \
                      weir limits reset exports partners/acme,export    for per = [\"customer\", \"route\"]\n  \
                      weir limits reset sms-per-phone +15550100         for an attribute of an action\n\n\
                      `weir explain` shows the keys of a request or a call."
    )]
    Reset {
        /// The limit's name.
        #[arg(value_name = "NAME")]
        limit: String,
        /// The values of the limit's `per`, joined by commas. A limit without `per` needs no key. A last value
        /// `plan:NAME` selects the bucket of one plan.
        #[arg(value_name = "KEY")]
        values: Option<String>,
        /// The requests file of `weir gate`, instead of a fleet.
        #[arg(long, value_name = "FILE")]
        file: Option<PathBuf>,
    },
}

/// A parser whose errors do not repeat the value, which may contain a credential.
#[derive(Clone)]
struct Confidential<T>(fn(&str) -> Result<T, String>);

impl<T: Clone + Send + Sync + 'static> TypedValueParser for Confidential<T> {
    type Value = T;

    fn parse_ref(
        &self,
        command: &Command,
        argument: Option<&Arg>,
        value: &OsStr,
    ) -> Result<T, clap::Error> {
        let text = StringValueParser::new().parse_ref(command, argument, value)?;
        self.0(&text).map_err(|cause| {
            let name = argument.map(Arg::to_string).unwrap_or_default();
            let message = format!("invalid value for '{name}': {cause}");
            command.clone().error(ErrorKind::ValueValidation, message)
        })
    }
}

fn subject(text: &str) -> Result<Subject, String> {
    if is_application_name(text) {
        Ok(Subject::Name(text.to_owned()))
    } else if text.contains("://") {
        Err("a request begins with its method: put GET before the URL".to_owned())
    } else if text.contains(['.', ':']) {
        address(text).map(Subject::Source)
    } else {
        Err("expected an IPv4 or IPv6 address, a method, or the name of an action, which has only letters, digits, -, _ and .".to_owned())
    }
}

/// Returns true if a word is a method when a URL follows it.
pub(crate) fn is_method(text: &str) -> bool {
    text.bytes().all(|byte| byte.is_ascii_uppercase())
        || COMMON_METHODS
            .iter()
            .any(|method| method.eq_ignore_ascii_case(text))
}

/// Returns true for `FIELD=VALUE`, and false for a URL with a query.
fn is_field(text: &str) -> bool {
    text.split_once('=')
        .is_some_and(|(name, _)| !name.is_empty() && !name.contains(['/', '?']))
}

fn address(text: &str) -> Result<IpAddr, String> {
    let text = text.trim_matches(['[', ']']);
    // Programs may display IPv4 addresses as ::ffff:192.0.2.1. Packets do not contain this form.
    let address = text.parse().map(|address: IpAddr| address.to_canonical());
    address.map_err(|_| match text.split_once('/') {
        Some((address, _)) if address.parse::<IpAddr>().is_ok() => {
            format!("expected one address, not a prefix: try {address}")
        }
        _ => String::from("expected an IPv4 or IPv6 address"),
    })
}

fn url(text: &str) -> Result<String, String> {
    let url = text.trim().parse::<Uri>().ok();
    let url = url
        .filter(|url| url.scheme().is_some())
        .map(|url| url.to_string());
    url.ok_or_else(|| "expected a URL such as https://api.example.net/v1/orders".to_owned())
}

fn header(text: &str) -> Result<String, String> {
    let is_valid = |(name, value): (&str, &str)| {
        name.parse::<HeaderName>().is_ok()
            && HeaderValue::from_bytes(value.trim().as_bytes()).is_ok()
    };
    if text.split_once(':').is_some_and(is_valid) {
        Ok(text.to_owned())
    } else {
        Err("expected NAME: VALUE, such as \"x-api-key: KEY\"".to_owned())
    }
}
