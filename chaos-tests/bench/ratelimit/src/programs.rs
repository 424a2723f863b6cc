//! The paths of the measured programs.

use std::path::PathBuf;

/// The programs under test. The chore builds or installs them, and sets the variables.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Programs {
    /// The program `ratelimit`
    #[arg(long, env = "WEIR_RATELIMIT")]
    pub(crate) ratelimit: PathBuf,
    /// Compare with the service of this commit, and upgrade from it
    #[arg(long, value_name = "COMMIT", requires = "former")]
    against: Option<String>,
    /// The program `ratelimit` of that commit
    #[arg(long, env = "WEIR_FORMER_RATELIMIT")]
    pub(crate) former: Option<PathBuf>,
    /// The program `envoy`
    #[arg(long, env = "WEIR_ENVOY")]
    pub(crate) envoy: PathBuf,
    /// The rival `throttlecrab-server`
    #[arg(long, env = "WEIR_THROTTLECRAB")]
    pub(crate) throttlecrab: Option<PathBuf>,
    /// The rival `limitador-server`; the chore looks for it in PATH
    #[arg(long, env = "WEIR_LIMITADOR")]
    pub(crate) limitador: Option<PathBuf>,
}
