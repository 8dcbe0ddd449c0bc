//! Combines the settings of S3 in the environment with the options, which take precedence.

use std::collections::BTreeMap;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey as Key};

/// A builder with the `AWS_*` variables, except those that would outrank or corrupt `options`.
pub(crate) fn from_environment(options: &BTreeMap<String, String>) -> AmazonS3Builder {
    let variables = std::env::vars_os()
        .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(name, _)| name.starts_with("AWS_"));
    let variables = parse(variables);
    let options = parse(options.clone());
    let has_endpoint = value_of(&options, Key::Endpoint).is_some();
    let has_other_key = value_of(&options, Key::AccessKeyId)
        .is_some_and(|id| Some(id) != value_of(&variables, Key::AccessKeyId));
    let applies = |key: Key| match key {
        // The library prefers it to `endpoint`, wherever that comes from.
        Key::S3Endpoint => !has_endpoint,
        // A session token is valid only with the key for which it was issued.
        Key::Token => !has_other_key,
        _ => true,
    };
    let applying = variables.into_iter().filter(|(key, _)| applies(*key));
    applying.fold(AmazonS3Builder::new(), |builder, (key, value)| builder.with_config(key, value))
}

fn parse(settings: impl IntoIterator<Item = (String, String)>) -> Vec<(Key, String)> {
    let known = |(name, value): (String, String)| {
        Some((name.to_ascii_lowercase().parse::<Key>().ok()?, value))
    };
    settings.into_iter().filter_map(known).collect()
}

fn value_of(settings: &[(Key, String)], wanted: Key) -> Option<&str> {
    settings.iter().rfind(|(key, _)| *key == wanted).map(|(_, value)| value.as_str())
}
