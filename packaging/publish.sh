#!/usr/bin/env bash
# Publishes a release: the images and the chart to a registry, and the other files to the forge.
#
#   packaging/publish.sh check TAG
#   packaging/publish.sh publish TAG ARTEFACTS IMAGE REPOSITORY_URL
#
# ARTEFACTS has the folders amd64 and arm64, each with the output of `cargo xtask package`. IMAGE is a name in a registry,
# such as registry.example.com/owner/undercroft. The caller has signed in to the registry, and has set up `gh`.
#
# The release stays a draft until everything is in place, so a failed run can be repeated. A published one never changes.
set -euo pipefail

root=$(dirname "$(realpath "$0")")/..
processors=(amd64 arm64)

fail() {
    echo "error: $*" >&2
    exit 1
}

check_tag() {
    grep --quiet --fixed-strings --line-regexp "version = \"$version\"" "$root/Cargo.toml" ||
        fail "the tag $tag does not name the version in Cargo.toml"
    [[ -f $root/$notes ]] || fail "$notes is missing: each release needs its notes"
    if grep --quiet --ignore-case --word-regexp unreleased "$root/$notes"; then
        fail "$notes still says \"unreleased\""
    fi
}

# Gathers the files of both processors in $work/files. The OCI archives go only to the registry.
gather_files() {
    local processor file
    mkdir "$work/files"
    for processor in "${processors[@]}"; do
        (cd "$artefacts/$processor" && sha256sum --check --quiet SHA256SUMS) ||
            fail "the files for $processor are missing or damaged; nothing was published"
        cp "$artefacts/$processor"/*.{tar.gz,deb,rpm,docker.tar} "$work/files"
    done
    # The packages of a pre-release have a tilde in their names. The forge would replace it, unknown to SHA256SUMS.
    for file in "$work"/files/*~*; do
        [[ ! -e $file ]] || mv "$file" "${file%/*}/$(basename "$file" | tr '~' .)"
    done
}

# The published chart pulls the published image.
package_chart() {
    tar --extract --gzip --file "$artefacts/amd64/undercroft-$version.tgz" --directory "$work"
    sed --in-place "s|^  repository: undercroft\$|  repository: $image|" "$work/undercroft/values.yaml"
    grep --quiet --fixed-strings --line-regexp "  repository: $image" "$work/undercroft/values.yaml" ||
        fail "the chart has no default for image.repository; nothing was published"
    helm package "$work/undercroft" --destination "$work/files"
}

# join_processors NAME EXTENSION: makes one OCI layout $work/NAME from the archives of all processors.
join_processors() {
    local layout=$work/$1 processor digest
    mkdir "$layout"
    for processor in "${processors[@]}"; do
        tar --extract --file "$artefacts/$processor/undercroft-$version-linux-$processor.$2" --directory "$layout"
        [[ $(skopeo inspect --format '{{.Architecture}}' "oci:$layout") == "$processor" ]] ||
            fail "the image in the folder $processor is for another processor; nothing was published"
        jq --arg processor "$processor" \
            '.manifests[0] | {mediaType, digest, size, platform: {os: "linux", architecture: $processor}}' \
            "$layout/index.json" >> "$work/manifests-$1"
    done
    jq --slurp '{schemaVersion: 2, mediaType: "application/vnd.oci.image.index.v1+json", manifests: .}' \
        "$work/manifests-$1" > "$layout/list"
    digest=$(sha256sum < "$layout/list" | cut --delimiter ' ' --fields 1)
    jq --arg digest "sha256:$digest" --argjson size "$(stat --format %s "$layout/list")" \
        '{schemaVersion: 2, manifests: [{mediaType, digest: $digest, size: $size}]}' "$layout/list" > "$layout/index.json"
    mv "$layout/list" "$layout/blobs/sha256/$digest"
}

release_text() {
    cat << END
Read the [release notes]($pages/$notes) before you upgrade. [Installing]($pages/docs/start/install.md) explains the files below.

\`\`\`sh
docker run --name undercroft -p 127.0.0.1:9000:9000 -p 127.0.0.1:9002:9002 -v undercroft:/data $image:$version
\`\`\`

| artefact | address |
|---|---|
| image, for amd64 and arm64 | \`$image:$version\` |
| image for compose files that were written for MinIO | \`$image:$version-compat\` |
| Helm chart | \`oci://$image/charts/undercroft --version $version\` |
END
}

publish() {
    local is_draft name kind=()
    work=$(mktemp --directory)
    trap 'rm -rf "$work"' EXIT
    # A failed call ends the script: only a list that was read can show that the release is absent.
    is_draft=$(gh release list --limit 1000 --json tagName,isDraft |
        jq --arg tag "$tag" '.[] | select(.tagName == $tag) | .isDraft')
    [[ $is_draft != *false* ]] || fail "$tag is published already, and stays as it is"

    gather_files
    package_chart
    join_processors "$version" oci.tar
    join_processors "$version-compat" compat.oci.tar
    (cd "$work/files" && sha256sum -- * > ../SHA256SUMS && mv ../SHA256SUMS .)
    release_text > "$work/text.md"

    [[ $version != *-* ]] || kind=(--prerelease)
    if [[ -z $is_draft ]]; then
        gh release create "$tag" --draft --verify-tag --title "Undercroft $version" --notes-file "$work/text.md" "${kind[@]}"
    fi
    gh release upload "$tag" --clobber "$work"/files/*
    # Docker's format, because Podman drops the health check of an image in the OCI format.
    for name in "$version" "$version-compat"; do
        skopeo copy --all --format v2s2 --retry-times 3 "oci:$work/$name" "docker://$image:$name"
    done
    helm push "$work/files/undercroft-$version.tgz" "oci://$image/charts"
    gh release edit "$tag" --draft=false
}

case "${1:-} $#" in
"check 2" | "publish 5") ;;
*) fail "usage: $0 check TAG, or $0 publish TAG ARTEFACTS IMAGE REPOSITORY_URL" ;;
esac
tag=$2
version=${tag#v}
notes=docs/releases/$(cut --delimiter . --fields 1,2 <<< "$version").md
check_tag
if [[ $1 == publish ]]; then
    artefacts=$3
    # The names of repositories may have capitals, and those of images may not.
    image=${4,,}
    pages=$5/blob/$tag
    publish
fi
