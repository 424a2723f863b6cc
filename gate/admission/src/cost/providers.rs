//! The places where the providers of language models state tokens, and where they put generated text.

use std::sync::{Arc, LazyLock};

use http::HeaderMap;

use super::{
    paths::{
        Leaf, NodeId, Paths,
        Role::{self, Extra, Input, Output, Sufficient, Total},
    },
    tally::Tally,
};

/// One number of a sum, with the paths that can have it. The first path with more than zero counts.
type Summand = &'static [(&'static str, Role)];

/// The sums that each state all tokens of a response. The highest counts, since a response can fit several in part.
#[rustfmt::skip]
const SUMS: &[&[Summand]] = &[
    // OpenAI, vLLM and Gemini's Interactions. Streams wrap the object that a whole response consists of.
    &[&[("usage.total_tokens", Total)]],
    &[&[("response.usage.total_tokens", Total)]],
    &[&[("interaction.usage.total_tokens", Total)]],
    &[&[("usage.prompt_tokens", Input)], &[("usage.completion_tokens", Output)]],
    &[&[("response.usage.input_tokens", Input)], &[("response.usage.output_tokens", Output)]],
    // Anthropic. A stream begins with `message.usage`, and ends with corrections in `usage`.
    &[
        &[("usage.input_tokens", Input), ("message.usage.input_tokens", Input)],
        &[("usage.cache_creation_input_tokens", Input), ("message.usage.cache_creation_input_tokens", Input)],
        &[("usage.cache_read_input_tokens", Input), ("message.usage.cache_read_input_tokens", Input)],
        &[("usage.output_tokens", Output), ("message.usage.output_tokens", Extra)],
    ],
    // Only its iterations include the compaction of a long context.
    &[
        &[("usage.iterations.[].input_tokens", Input)],
        &[("usage.iterations.[].cache_creation_input_tokens", Input)],
        &[("usage.iterations.[].cache_read_input_tokens", Input)],
        &[("usage.iterations.[].output_tokens", Output)],
    ],
    // Gemini. Embeddings have no total, and a client can select the fields of a response.
    &[&[("usageMetadata.totalTokenCount", Total)]],
    &[
        &[("usageMetadata.promptTokenCount", Input)],
        &[("usageMetadata.toolUsePromptTokenCount", Extra)],
        &[("usageMetadata.thoughtsTokenCount", Extra)],
        &[("usageMetadata.candidatesTokenCount", Output)],
    ],
    // Ollama, which may leave out the number of a cached prompt.
    &[&[("prompt_eval_count", Input)], &[("eval_count", Sufficient)]],
    // Bedrock's Converse.
    &[&[("usage.totalTokens", Total)]],
    &[
        &[("usage.inputTokens", Input)],
        &[("usage.cacheReadInputTokens", Input)],
        &[("usage.cacheWriteInputTokens", Input)],
        &[("usage.outputTokens", Output)],
    ],
    // The end of a stream of Bedrock's InvokeModel.
    &[
        &[("amazon-bedrock-invocationMetrics.inputTokenCount", Input)],
        &[("amazon-bedrock-invocationMetrics.cacheReadInputTokenCount", Input)],
        &[("amazon-bedrock-invocationMetrics.cacheWriteInputTokenCount", Input)],
        &[("amazon-bedrock-invocationMetrics.outputTokenCount", Output)],
    ],
];

/// The tokens of a whole response of Bedrock's `InvokeModel`.
const HEADERS: [&str; 4] = [
    "x-amzn-bedrock-input-token-count",
    "x-amzn-bedrock-cache-read-input-token-count",
    "x-amzn-bedrock-cache-write-input-token-count",
    "x-amzn-bedrock-output-token-count",
];

/// Generated text, thoughts and arguments of tools. One event can have many tokens, so estimates need their length.
const TEXTS: &[&str] = &[
    // OpenAI and vLLM.
    "choices.[].text",
    "choices.[].message.content",
    "choices.[].delta.content",
    "choices.[].delta.reasoning",
    "choices.[].delta.reasoning_content",
    "choices.[].delta.tool_calls.[].function.arguments",
    "output.[].content.[].text",
    "delta",
    // Anthropic and Bedrock.
    "content.[].text",
    "output.message.content.[].text",
    "delta.text",
    "delta.thinking",
    "delta.partial_json",
    "delta.reasoningContent.text",
    "delta.toolUse.input",
    // Nova, Titan, Llama and Mistral in Bedrock's InvokeModel.
    "contentBlockDelta.delta.text",
    "outputText",
    "generation",
    "outputs.[].text",
    // Gemini.
    "candidates.[].content.parts.[].text",
    // Ollama.
    "response",
    "thinking",
    "message.content",
    "message.thinking",
];

static TABLE: LazyLock<Table> = LazyLock::new(Table::new);

/// The paths of a [`Summand`] as nodes.
type Places = Vec<(NodeId, Role)>;

/// [`SUMS`] and [`TEXTS`] in the form that a scanner needs.
struct Table {
    paths: Arc<Paths>,
    sums: Vec<Vec<Places>>,
}

impl Table {
    fn new() -> Self {
        let mut paths = Paths::new();
        for text in TEXTS {
            paths.insert(text, Leaf::Text);
        }
        let mut place =
            |&(path, role): &(&str, Role)| (paths.insert(path, Leaf::Number(role)), role);
        let mut places = |summand: &Summand| summand.iter().map(&mut place).collect();
        let sums = SUMS.iter().map(|sum| sum.iter().map(&mut places).collect());
        Self {
            sums: sums.collect(),
            paths: Arc::new(paths),
        }
    }
}

/// The tokens that a response has stated. Of two, the greater has more tokens, or else covers more.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Usage {
    pub(super) tokens: u64,
    pub(super) has_input: bool,
    pub(super) has_output: bool,
}

pub(super) fn paths() -> Arc<Paths> {
    TABLE.paths.clone()
}

/// Returns the highest sum so far. In a stream, zero tokens of input mean that the server has not counted yet.
pub(super) fn usage(tally: &Tally, is_whole_document: bool) -> Usage {
    let of_sum = |sum: &Vec<Places>| {
        let mut usage = Usage::default();
        for places in sum {
            for (number, role) in places
                .iter()
                .filter_map(|&(id, role)| Some((tally.at(id)?, role)))
            {
                usage.tokens = usage.tokens.saturating_add(number.ceil() as u64);
                usage.has_input |= role.covers_input() && (number > 0.0 || is_whole_document);
                usage.has_output |= role.covers_output();
                if number > 0.0 {
                    break;
                }
            }
        }
        usage
    };
    TABLE.sums.iter().map(of_sum).max().unwrap_or_default()
}

/// Returns the tokens that the head of a response states.
pub(super) fn tokens_in(headers: &HeaderMap) -> Option<u64> {
    let number = |name: &str| headers.get(name)?.to_str().ok()?.parse().ok();
    HEADERS
        .into_iter()
        .filter_map(number)
        .reduce(u64::saturating_add)
}
