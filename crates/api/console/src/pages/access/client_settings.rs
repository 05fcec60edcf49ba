//! The settings of common clients for a new key, ready to paste.

use control::words::shell_word;
use serde::Serialize;
use serde_json::json;

/// The values that every client needs.
#[derive(Clone, Copy, Serialize)]
pub(super) struct ClientSettings<'a> {
    pub(super) id: &'a str,
    pub(super) secret: &'a str,
    pub(super) region: &'a str,
    pub(super) s3: &'a str,
    pub(super) tables: Option<&'a str>,
}

impl ClientSettings<'_> {
    pub(super) fn aws_cli(self) -> String {
        let variables = [
            ("ACCESS_KEY_ID", Some(self.id)),
            ("SECRET_ACCESS_KEY", Some(self.secret)),
            ("REGION", Some(self.region)),
            ("DEFAULT_REGION", Some(self.region)),
            ("ENDPOINT_URL", Some(self.s3)),
            ("ENDPOINT_URL_DYNAMODB", self.tables.filter(|tables| *tables != self.s3)),
        ];
        let lines = variables
            .into_iter()
            .filter_map(|(name, value)| Some(format!("export AWS_{name}={}", shell_word(value?))));
        Vec::from_iter(lines).join("\n")
    }

    /// A section of `rclone.conf`, whose values end with their line.
    pub(super) fn rclone(self) -> String {
        let Self { id, secret, region, s3, .. } = self;
        // Without `no_check_bucket`, rclone tries to create the bucket before an upload, which most users may not.
        format!(
            "[undercroft]\ntype = s3\nprovider = Other\nendpoint = {s3}\nregion = {region}\n\
             access_key_id = {id}\nsecret_access_key = {secret}\nno_check_bucket = true"
        )
    }

    /// A JSON string is also a string of Python.
    pub(super) fn boto3(self) -> String {
        let [id, secret, region, s3] =
            [self.id, self.secret, self.region, self.s3].map(|value| json!(value));
        let tables = self.tables.map(|url| {
            format!("\ndynamodb = session.resource(\"dynamodb\", endpoint_url={})", json!(url))
        });
        format!(
            r#"import boto3
from botocore.config import Config

session = boto3.Session(
    aws_access_key_id={id},
    aws_secret_access_key={secret},
    region_name={region},
)
config = Config(signature_version="s3v4", s3={{"addressing_style": "path"}})
s3 = session.client("s3", endpoint_url={s3}, config=config){}"#,
            tables.unwrap_or_default()
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_stay_text_in_a_shell_and_in_python() {
        let s3 = r#"http://a$(b)'"\"#;
        let settings = ClientSettings { id: "K", secret: "a+/=", region: "r", s3, tables: None };
        let shell = settings.aws_cli();
        assert!(shell.contains("\nexport AWS_SECRET_ACCESS_KEY=a+/=\n"), "{shell}");
        assert!(shell.ends_with(r#"AWS_ENDPOINT_URL='http://a$(b)'\''"\'"#), "{shell}");
        assert!(settings.boto3().ends_with(r#"endpoint_url="http://a$(b)'\"\\", config=config)"#));
    }
}
