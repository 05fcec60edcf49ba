//! Usage agrees with listings and with the clients' counts: see `clients/suites/usage/usage_model.py`.

#[test]
fn twelve_tenants_on_three_machines_are_counted_through_kills() {
    soak::needs!(Python);
    conformance::run_model("suites.usage.usage_model", &[&soak::seed().to_string()]);
}
