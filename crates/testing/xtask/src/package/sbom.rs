//! Writes the software bill of materials as CycloneDX 1.5 JSON.

use serde_json::{Value, json};

use super::VERSION;
use super::components::ThirdParty;

/// The document. It has no serial number and no time, which would differ between builds.
pub(super) fn render(components: &[&ThirdParty]) -> String {
    let ours = format!("pkg:generic/undercroft@{VERSION}");
    let references: Vec<&str> = components.iter().map(|component| &*component.purl).collect();
    let document = json!({
        "bomFormat": "CycloneDX",
        "specVersion": "1.5",
        "version": 1,
        "metadata": { "component": {
            "type": "application",
            "bom-ref": ours,
            "purl": ours,
            "name": "undercroft",
            "version": VERSION,
            "licenses": [{ "expression": env!("CARGO_PKG_LICENSE") }],
        } },
        "components": components.iter().copied().map(entry).collect::<Vec<_>>(),
        "dependencies": [{ "ref": ours, "dependsOn": references }],
    });
    format!("{document:#}\n")
}

fn entry(component: &ThirdParty) -> Value {
    let hashes = component.sha256.iter().map(|sum| json!({ "alg": "SHA-256", "content": sum }));
    json!({
        "type": "library",
        "bom-ref": component.purl,
        "purl": component.purl,
        "name": component.name,
        "version": component.version,
        "licenses": [{ "expression": component.licence }],
        "hashes": hashes.collect::<Vec<_>>(),
    })
}
