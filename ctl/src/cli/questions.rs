//! The arguments of `weir explain` and `weir limits reset`.

use std::{ffi::OsStr, net::IpAddr};

use clap::{
    Arg, Args, Command, Subcommand,
    builder::{StringValueParser, TypedValueParser},
    error::ErrorKind,
};
use tonic::codegen::http::{HeaderName, HeaderValue, Uri};

/// The methods that may be written in any case. Others have to be in upper case.
const COMMON_METHODS: [&str; 7] = ["GET", "HEAD", "POST", "PUT", "PATCH", "DELETE", "OPTIONS"];

#[derive(Args, Debug)]
pub(crate) struct Explain {
    /// The IPv4 or IPv6 address of a source of packets, or the method of a request.
    #[arg(value_name = "ADDRESS|METHOD", value_parser = Confidential(subject))]
    pub(crate) subject: Subject,
    /// The URL of the request.
    #[arg(value_name = "URL", value_parser = Confidential(url))]
    pub(crate) url: Option<String>,
    /// A header of the request, such as its credential.
    #[arg(long, short = 'H', value_name = "NAME: VALUE", value_parser = Confidential(header), requires = "url")]
    pub(crate) header: Vec<String>,
    /// The address of the request's client [default: 127.0.0.1].
    #[arg(long, value_name = "ADDRESS", value_parser = address, requires = "url")]
    pub(crate) client: Option<IpAddr>,
    /// Assume a valid credential of this customer, with all scopes.
    #[arg(long, value_name = "AUTH/NAME", requires = "url")]
    pub(crate) customer: Option<String>,
    /// The plan of that customer.
    #[arg(long, value_name = "PLAN", requires = "customer")]
    pub(crate) plan: Option<String>,
}

/// The first argument of `weir explain`.
#[derive(Clone, Debug)]
pub(crate) enum Subject {
    Source(IpAddr),
    Method(String),
}

/// `weir limits COMMAND`.
#[derive(Subcommand, Debug)]
pub(crate) enum LimitsCommand {
    /// Give one key of a request limit its whole limit again.
    #[command(
        after_help = "Examples:\n  weir limits reset customer partners/acme\n  \
                      weir limits reset exports partners/acme,export    for per = [\"customer\", \"route\"]\n\n\
                      `weir explain GET URL` shows the keys of a request."
    )]
    Reset {
        /// The limit's name.
        #[arg(value_name = "NAME")]
        limit: String,
        /// The values of the limit's `per`, joined by commas. A limit without `per` has no key.
        #[arg(value_name = "KEY")]
        values: Option<String>,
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
    let method = text.to_ascii_uppercase();
    let is_word = !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_uppercase());
    if is_word || COMMON_METHODS.contains(&method.as_str()) {
        Ok(Subject::Method(method))
    } else if text.contains("://") {
        Err("a request begins with its method: put GET before the URL".to_owned())
    } else {
        address(text).map(Subject::Source)
    }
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
        name.parse::<HeaderName>().is_ok() && value.trim().parse::<HeaderValue>().is_ok()
    };
    if text.split_once(':').is_some_and(is_valid) {
        Ok(text.to_owned())
    } else {
        Err("expected NAME: VALUE, such as \"x-api-key: KEY\"".to_owned())
    }
}
