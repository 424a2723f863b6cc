//! The URLs of the console, and the headers of all its responses.

use std::{sync::Arc, time::Duration};

use axum::{
    Router,
    extract::{DefaultBodyLimit, Path, State},
    http::{HeaderValue, StatusCode, Uri, header},
    middleware,
    response::{Html, IntoResponse, Response},
    routing::{get, post},
};
use maud::Markup;
use tokio::sync::Mutex;
use weir_proto::gate::v1::FiguresQuestion;
use weir_system::{in_background, unix_time};
use weir_traffic::{
    figures::Figures,
    history::{STEP, shown_from},
};

use crate::{
    access::{AccessControl, login},
    bans,
    changes::Changes,
    customers, experiments, files,
    frame::Frame,
    kept::Kept,
    query::Filter,
    requests::{MAX_KEYS, Subject, View},
    source::Source,
};

/// The time for which data is shared between readers, and the time between two updates of a live page.
pub const UPDATE_PERIOD: Duration = Duration::from_secs(1);
/// Maximum length of the subject of a chart. All names are shorter.
const MAX_SUBJECT_BYTES: usize = 300;
/// Maximum size of a submitted form, which only has a token.
const MAX_FORM_BYTES: usize = 4_096;
/// The content security policy: no external or inline content, and no frames.
const CONTENT_SECURITY_POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
                      connect-src 'self'; form-action 'self'; base-uri 'none'; frame-ancestors 'none'";

struct Console<S> {
    source: S,
    frame: Frame,
    figures: Kept<Result<Figures, String>>,
    chart: Kept<Result<String, String>>,
    changes: Mutex<Changes>,
    changes_page: Kept<Markup>,
    experiments_page: Kept<Markup>,
    bans_page: Kept<Markup>,
    customers_page: Kept<Markup>,
}

type Shared<S> = State<Arc<Console<S>>>;

/// Returns the routes of the console, with the caller's `own` pages behind the same guard.
pub fn routes<S: Source>(
    source: S,
    own: Router,
    guard: &Arc<AccessControl>,
    period: Duration,
) -> Router {
    let console = Console {
        source,
        frame: guard.frame(),
        figures: Kept::new(period),
        chart: Kept::new(period),
        changes: Mutex::default(),
        changes_page: Kept::new(period),
        experiments_page: Kept::new(period),
        bans_page: Kept::new(period),
        customers_page: Kept::new(period),
    };
    let detail = |subject: fn(String) -> Subject| {
        get(move |console, Path(name), uri| requests::<S>(console, subject(name), uri))
    };
    let public = Router::new()
        .route("/login", get(login::form).post(login::log_in))
        .route("/logout", post(login::log_out))
        .route("/static/{version}/{file}", get(files::file))
        .with_state(guard.clone());
    Router::new()
        .route(
            "/requests",
            get(|console, uri| requests::<S>(console, Subject::All, uri)),
        )
        .route("/requests/routes/{name}", detail(Subject::Route))
        .route("/requests/services/{name}", detail(Subject::Service))
        .route("/requests/limits/{name}", detail(Subject::Limit))
        .route("/notices", get(notices::<S>))
        .route("/history/{*subject}", get(history::<S>))
        .route("/changes", get(changes::<S>))
        .route("/experiments", get(experiments::<S>))
        .route("/bans", get(bans::<S>))
        .route("/customers", get(customers::<S>))
        .with_state(Arc::new(console))
        .merge(own)
        .route_layer(middleware::from_fn_with_state(
            guard.clone(),
            login::require_session,
        ))
        .merge(public)
        .layer(DefaultBodyLimit::max(MAX_FORM_BYTES))
        .layer(middleware::map_response(add_security_headers))
}

/// Adds the security headers to a response.
async fn add_security_headers(mut response: Response) -> Response {
    let headers = response.headers_mut();
    for (name, value) in [
        (header::CONTENT_SECURITY_POLICY, CONTENT_SECURITY_POLICY),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        headers.insert(name, HeaderValue::from_static(value));
    }
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    response
}

async fn requests<S: Source>(
    State(console): Shared<S>,
    subject: Subject,
    uri: Uri,
) -> Html<String> {
    let figures = console.figures().await;
    let frame = console.frame;
    in_background(move || {
        let content = View::new(&uri, frame.host, &figures).content(&subject, &figures);
        frame.page(&subject.title(), "requests", "", content)
    })
    .await
}

/// Serves the notices about requests, which the first page of a fleet shows above its packet limits.
async fn notices<S: Source>(State(console): Shared<S>) -> Html<String> {
    let figures = console.figures().await;
    let view = View::of_rates(console.frame.host);
    in_background(move || Html(view.notices(&figures).into_string())).await
}

async fn history<S: Source>(State(console): Shared<S>, Path(subject): Path<String>) -> Response {
    if subject.len() > MAX_SUBJECT_BYTES || subject.ends_with('*') && subject != "packets/*" {
        return (StatusCode::NOT_FOUND, "invalid name\n").into_response();
    }
    let make = async {
        let now = unix_time().as_secs();
        let time = shown_from(&subject, now)..now;
        let excerpt = console.source.history(subject.clone()).await?;
        in_background(|| serde_json::to_string(&excerpt.chart(time)))
            .await
            .map_err(|error| error.to_string())
    };
    let json = match &*console.chart.or_make(&subject, make).await {
        Ok(json) => json.clone(),
        Err(reason) => serde_json::json!({ "error": reason }).to_string(),
    };
    ([(header::CONTENT_TYPE, "application/json")], json).into_response()
}

async fn changes<S: Source>(State(console): Shared<S>) -> Html<String> {
    let make = async {
        console
            .changes
            .lock()
            .await
            .content(&console.source, console.frame.host)
            .await
    };
    console.page("Changes", console.changes_page.or_make("", make).await)
}

async fn experiments<S: Source>(State(console): Shared<S>) -> Html<String> {
    let make = async { experiments::content(console.source.experiments().await) };
    console.page(
        "Experiments",
        console.experiments_page.or_make("", make).await,
    )
}

async fn bans<S: Source>(State(console): Shared<S>, uri: Uri) -> Html<String> {
    let filter = Filter::of(&uri);
    let make = async { bans::PAGE.content(console.source.bans(filter.clone()).await, &filter) };
    console.page("Bans", console.bans_page.or_make(&filter.0, make).await)
}

async fn customers<S: Source>(State(console): Shared<S>, uri: Uri) -> Html<String> {
    let filter = Filter::of(&uri);
    let make =
        async { customers::PAGE.content(console.source.overrides(filter.clone()).await, &filter) };
    console.page(
        "Customers",
        console.customers_page.or_make(&filter.0, make).await,
    )
}

impl<S: Source> Console<S> {
    async fn figures(&self) -> Arc<Result<Figures, String>> {
        let question = FiguresQuestion {
            with_routes: true,
            top: MAX_KEYS as u32,
            window_seconds: STEP.as_secs() as u32,
            ..FiguresQuestion::default()
        };
        self.figures
            .or_make("", self.source.figures(question))
            .await
    }

    fn page(&self, title: &str, content: Arc<Markup>) -> Html<String> {
        self.frame.page(
            title,
            &title.to_lowercase(),
            "",
            Arc::unwrap_or_clone(content),
        )
    }
}
