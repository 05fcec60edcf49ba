# `cargo xtask package` stages the files and defines the macros that begin with "undercroft_".
# The argument of a script is the number of versions that remain installed. No script deletes data or the user.

# The files are final: rpmbuild must not strip, compress or link anything.
%global __os_install_post %{nil}
%global debug_package %{nil}
%global _build_id_links none

Name: undercroft
Version: %{undercroft_version}
Release: 1
Summary: %{undercroft_summary}
License: Apache-2.0
AutoProv: no
Requires(post): /usr/bin/systemd-sysusers
Recommends: ca-certificates

%description
%{undercroft_description}

%install
cp -a "%{undercroft_files}/." "%{buildroot}"

%post
systemd-sysusers undercroft.conf
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
fi
if [ "$1" -eq 1 ]; then
    echo "Choose the drives in /etc/undercroft/undercroft.toml, then run: systemctl enable --now undercroft"
fi

%preun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl disable --now undercroft.service || true
fi

%postun
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || true
    if [ "$1" -ge 1 ]; then
        systemctl try-restart --no-block undercroft.service || true
    fi
fi

%files
%dir /etc/undercroft
%config(noreplace) /etc/undercroft/undercroft.toml
/usr/bin/undercroft
/usr/lib/systemd/system/undercroft.service
/usr/lib/sysusers.d/undercroft.conf
/usr/share/bash-completion/completions/undercroft
/usr/share/fish/vendor_completions.d/undercroft.fish
/usr/share/zsh/site-functions/_undercroft
%doc /usr/share/man/man1/undercroft.1.gz
%dir /usr/share/doc/undercroft
%doc /usr/share/doc/undercroft/deploy
%doc /usr/share/doc/undercroft/docs
%doc /usr/share/doc/undercroft/*.md
%license /usr/share/doc/undercroft/*LICENSE*
%license /usr/share/doc/undercroft/sbom.cdx.json
