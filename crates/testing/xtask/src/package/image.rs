//! Builds the container images without a container engine: the default one, and one for MinIO's compose files that has
//! a second layer.
//!
//! Two archives hold each image. The OCI layout suits skopeo and registries. The format of `docker save` suits `docker load` and
//! `podman load`: from an OCI layout, Docker's containerd store would keep a name that it cannot resolve, because it lacks a registry.

use std::path::{Path, PathBuf};

use serde_json::{Value, json};

use super::payload::Payload;
use super::tree::{self, FileTree};
use super::{ReleaseBuild, SUMMARY, VERSION, compat, tools};

const USER_ID: u32 = 65532;
/// Names under which the program serves the commands and health checks of MinIO's compose files.
const LINKS: [&str; 3] = ["curl", "mc", "minio"];
/// Folders that compose files use as drives. A new volume takes the owner of the folder that it covers. Group 0 may write as well,
/// for platforms that choose the user themselves.
pub(super) const DRIVES: [&str; 6] = ["data", "data1", "data2", "data3", "data4", "export"];
/// Mozilla's authorities. The machine's own bundle may hold private ones.
const CERTIFICATES: &str = "/usr/share/ca-certificates/mozilla";
const NANOSECONDS: u64 = 1_000_000_000;
const MANIFEST_TYPE: &str = "application/vnd.oci.image.manifest.v1+json";

/// A file of the image, named by its checksum.
struct ImageBlob {
    path: String,
    descriptor: Value,
}

/// A layer that is compressed and hashed once, for all images that have it.
struct PackedLayer {
    file: PathBuf,
    blob: ImageBlob,
    /// The checksum before compression.
    diff_id: String,
}

pub(super) fn build(build: &ReleaseBuild, payload: &Payload) -> anyhow::Result<Vec<PathBuf>> {
    let base = pack(build, &layer(build, payload)?)?;
    let shell = pack(build, &compat::layer(build, payload)?)?;
    let layers = [base, shell];
    Ok([archives(build, &layers[..1])?, archives(build, &layers)?].concat())
}

fn pack(build: &ReleaseBuild, plain: &Path) -> anyhow::Result<PackedLayer> {
    let file = plain.with_extension("tar.gz");
    build.gzip(plain, &file)?;
    let blob = describe_blob(&file, "application/vnd.oci.image.layer.v1.tar+gzip")?;
    Ok(PackedLayer { file, blob, diff_id: format!("sha256:{}", tools::sha256(plain)?) })
}

fn archives(build: &ReleaseBuild, layers: &[PackedLayer]) -> anyhow::Result<[PathBuf; 2]> {
    let (suffix, infix) = if layers.len() > 1 { ("-compat", "compat.") } else { ("", "") };
    let tree = build.tree(&format!("image{suffix}"))?;
    let unnamed = build.staging.join("blob");
    let store = |media_type| store_blob(&tree, &unnamed, media_type);
    for layer in layers {
        tree.copy(&layer.blob.path, &layer.file)?;
    }
    let sums: Vec<_> = layers.iter().map(|layer| layer.diff_id.clone()).collect();
    let mut config = configuration(build, &sums)?;
    if layers.len() > 1 {
        compat::configure(&mut config["config"]);
    }
    std::fs::write(&unnamed, config.to_string())?;
    let config = store("application/vnd.oci.image.config.v1+json")?;
    let name = format!("undercroft:{VERSION}{suffix}");

    let (paths, descriptors): (Vec<_>, Vec<_>) =
        layers.iter().map(|it| (&it.blob.path, &it.blob.descriptor)).unzip();
    let saved = json!([{ "Config": config.path, "RepoTags": [name], "Layers": paths }]);
    tree.write("manifest.json", &saved.to_string())?;
    let for_docker = build.artefact(&format!("{infix}docker.tar"));
    std::fs::rename(tree.archive()?, &for_docker)?;

    let manifest = json!({
        "schemaVersion": 2,
        "mediaType": MANIFEST_TYPE,
        "config": config.descriptor,
        "layers": descriptors,
    });
    std::fs::write(&unnamed, manifest.to_string())?;
    let mut manifest = store(MANIFEST_TYPE)?.descriptor;
    manifest["platform"] = json!({ "os": "linux", "architecture": build.architecture });
    manifest["annotations"] = json!({ "org.opencontainers.image.ref.name": name });
    let index = json!({
        "schemaVersion": 2,
        "mediaType": "application/vnd.oci.image.index.v1+json",
        "manifests": [manifest],
    });
    tree.write("index.json", &index.to_string())?;
    tree.write("oci-layout", r#"{"imageLayoutVersion":"1.0.0"}"#)?;
    let oci = build.artefact(&format!("{infix}oci.tar"));
    std::fs::rename(tree.archive()?, &oci)?;
    Ok([for_docker, oci])
}

/// Moves `file` among the blobs.
fn store_blob(tree: &FileTree, file: &Path, media_type: &str) -> anyhow::Result<ImageBlob> {
    let blob = describe_blob(file, media_type)?;
    std::fs::rename(file, tree.place(&blob.path)?)?;
    Ok(blob)
}

fn describe_blob(file: &Path, media_type: &str) -> anyhow::Result<ImageBlob> {
    let sum = tools::sha256(file)?;
    let size = file.metadata()?.len();
    let path = format!("blobs/sha256/{sum}");
    let descriptor =
        json!({ "mediaType": media_type, "digest": format!("sha256:{sum}"), "size": size });
    Ok(ImageBlob { path, descriptor })
}

/// The root file system, as a tar file.
fn layer(build: &ReleaseBuild, payload: &Payload) -> anyhow::Result<PathBuf> {
    let tree = build.tree("layer")?;
    tree.copy("usr/bin/undercroft", &payload.program)?;
    for link in LINKS {
        std::os::unix::fs::symlink("undercroft", tree.place(format!("usr/bin/{link}"))?)?;
    }
    for library in &payload.shared_libraries {
        tree.copy(library.strip_prefix("/")?, library)?;
    }
    payload.install_notices(&tree, "usr", &payload.components.image_data)?;

    let mut bundle = String::new();
    for certificate in tree::files_below(Path::new(CERTIFICATES))? {
        bundle += tools::read(&certificate)?.trim_end();
        bundle.push('\n');
    }
    tree.write("etc/ssl/certs/ca-certificates.crt", &bundle)?;
    for entry in std::fs::read_dir("/usr/share/zoneinfo")? {
        let path = entry?.path();
        // Two duplicates of the whole set, and the zone of the build machine.
        if !["posix", "right", "localtime"].iter().any(|name| path.ends_with(name)) {
            tree.copy(path.strip_prefix("/")?, &path)?;
        }
    }
    let user = format!("undercroft:x:{USER_ID}:{USER_ID}::/nonexistent:/sbin/nologin");
    tree.write("etc/passwd", &format!("root:x:0:0::/nonexistent:/sbin/nologin\n{user}\n"))?;
    tree.write("etc/group", &format!("root:x:0:\nundercroft:x:{USER_ID}:\n"))?;
    tree.write("etc/nsswitch.conf", "passwd: files\ngroup: files\nhosts: files dns\n")?;

    let archive = tree.archive()?;
    tree.append_folders(&archive, &DRIVES, USER_ID, "00770")?;
    tree.append_folders(&archive, &["tmp"], 0, "01777")?;
    Ok(archive)
}

fn configuration(build: &ReleaseBuild, layer_sums: &[String]) -> anyhow::Result<Value> {
    let mut date = tools::command("date");
    let created = tools::output(date.arg(format!("--date=@{}", build.epoch)).arg("+%FT%TZ"))?;
    let created = created.trim();
    Ok(json!({
        "created": created,
        "os": "linux",
        "architecture": build.architecture,
        "rootfs": { "type": "layers", "diff_ids": layer_sums },
        "history": vec![json!({ "created": created, "created_by": "cargo xtask package" }); layer_sums.len()],
        "config": {
            "User": format!("{USER_ID}:{USER_ID}"),
            "Entrypoint": ["/usr/bin/undercroft"],
            "Cmd": ["server", "/data"],
            "WorkingDir": "/",
            "Env": [
                "PATH=/usr/bin",
                // The server registers here, so `health` and `status` find it whatever its flags are.
                "XDG_RUNTIME_DIR=/tmp",
                // `dev` keeps its data here, because only root may write to the working directory.
                "UNDERCROFT_IMAGE_VOLUME=/data",
                "UNDERCROFT_S3_LISTEN=0.0.0.0:9000",
                "UNDERCROFT_TABLES_LISTEN=0.0.0.0:8000",
                "UNDERCROFT_ADMIN_LISTEN=0.0.0.0:9001",
            ],
            "ExposedPorts": { "8000/tcp": {}, "9000/tcp": {}, "9001/tcp": {}, "9002/tcp": {} },
            "Volumes": { "/data": {} },
            "StopSignal": "SIGTERM",
            // Docker's extension of the OCI configuration.
            "Healthcheck": {
                "Test": ["CMD", "/usr/bin/undercroft", "health"],
                "Interval": 5 * NANOSECONDS,
                "Timeout": 10 * NANOSECONDS,
                "StartPeriod": 120 * NANOSECONDS,
                "StartInterval": NANOSECONDS,
                "Retries": 3,
            },
            "Labels": {
                "org.opencontainers.image.title": "Undercroft",
                "org.opencontainers.image.description": SUMMARY,
                "org.opencontainers.image.version": VERSION,
                "org.opencontainers.image.licenses": env!("CARGO_PKG_LICENSE"),
            },
        },
    }))
}
