//! [`Secrets`]: redacts credentials from a store's error messages, which may quote the request.

use std::collections::BTreeMap;

/// An option or variable is secret if its name contains one of these.
const SECRET: [&str; 7] = ["key", "secret", "token", "sas", "password", "proxy", "bearer"];
const ENVIRONMENT: [&str; 3] = ["AWS_", "AZURE_", "GOOGLE_"];
/// Shorter values are not real secrets, and would match ordinary text.
const SHORTEST: usize = 6;
const LONGEST_TEXT: usize = 1000;

/// The values to redact.
pub(crate) struct Secrets(Vec<String>);

impl Secrets {
    /// Collects the secrets in `options` and in the environment.
    pub(crate) fn of(options: &BTreeMap<String, String>) -> Secrets {
        let environment = std::env::vars_os()
            .filter_map(|(name, value)| Some((name.into_string().ok()?, value.into_string().ok()?)))
            .filter(|(name, _)| ENVIRONMENT.iter().any(|prefix| name.starts_with(prefix)));
        let is_secret = |name: &str| SECRET.iter().any(|word| name.to_lowercase().contains(word));
        let all = options.clone().into_iter().chain(environment);
        // Users may pass the content of a credentials file instead of its path.
        let is_content = |value: &str| value.contains(['{', '\n']);
        let secret = all.filter(|(name, value)| {
            (is_secret(name) || is_content(value)) && value.len() >= SHORTEST
        });
        Secrets(secret.map(|(_, value)| value).collect())
    }

    /// Returns `text` on one line, without secrets, URL credentials or queries. An XML response is
    /// reduced to its code and message, because the rest may quote temporary credentials.
    pub(crate) fn hide(&self, text: &str) -> String {
        let mut text =
            self.0.iter().fold(text.to_owned(), |text, secret| text.replace(secret, ".."));
        if let Some((before, xml)) = text.split_once('<') {
            let content = |tag: &str| Some(xml.split_once(tag)?.1.split_once('<')?.0);
            let shown: Vec<_> = ["<Code>", "<Message>"].into_iter().filter_map(content).collect();
            text = format!("{before}{}", shown.join(": "));
        }
        let words = text.split_whitespace().map(|word| match word.split_once("://") {
            Some((scheme, rest)) => {
                let location = rest.split('?').next().unwrap_or_default();
                format!("{scheme}://{}", location.rsplit('@').next().unwrap_or_default())
            }
            None => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ").chars().take(LONGEST_TEXT).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn secrets_are_redacted() {
        let options = [("secret_access_key", "hush-hush"), ("region", "eu-west-1")];
        let secrets = Secrets::of(&options.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
        let expected = "PUT https://me:word@host/a?sig=signed in eu-west-1\nwith hush-hush: \
                    <Error><Code>ExpiredToken</Code><Token>fetched</Token></Error>";
        assert_eq!(secrets.hide(expected), "PUT https://host/a in eu-west-1 with ..: ExpiredToken");
    }
}
