//! The compose files and their guide, with the real Docker CLI and Compose: see `clients/suites/deploy`.

use super::{NAMESPACES, run_isolated};

macro_rules! needs_docker_clients {
    () => {
        soak::needs!(
            Python,
            Pinned("docker"),
            Pinned("docker-compose"),
            Program("ip"),
            Program("openssl"),
            Namespaces(NAMESPACES)
        )
    };
}

#[test]
fn compose_and_swarm_accept_the_files() {
    needs_docker_clients!();
    run_isolated("deploy.compose_files", &[]);
}

#[test]
fn the_guide_works_as_printed_with_four_machines() {
    needs_docker_clients!();
    run_isolated("deploy.container_guide", &["--engine=stand-in", "four-nodes.yaml"]);
}

#[test]
fn the_guide_works_as_printed_with_one_machine() {
    needs_docker_clients!();
    run_isolated("deploy.container_guide", &["--engine=stand-in", "one-node.yaml"]);
}
