# `build` and `install` use the profile dist, all others the profile quick.

.PHONY: run unit test test-all check soak build install uninstall

PREFIX ?= /usr/local
CARGO_TARGET_DIR ?= target
BUILT := $(CARGO_TARGET_DIR)/dist/undercroft
# The program that `install` installs; name another one to skip the build.
BINARY ?= $(BUILT)

PROGRAM = $(DESTDIR)$(PREFIX)/bin/undercroft
MANUAL = $(DESTDIR)$(PREFIX)/share/man/man1/undercroft.1
DOCUMENTS = $(DESTDIR)$(PREFIX)/share/doc/undercroft
FOR_BASH = $(DESTDIR)$(PREFIX)/share/bash-completion/completions/undercroft
FOR_ZSH = $(DESTDIR)$(PREFIX)/share/zsh/site-functions/_undercroft
FOR_FISH = $(DESTDIR)$(PREFIX)/share/fish/vendor_completions.d/undercroft.fish

# The command line can set these. They ignore the environment, because some shells export a variable GROUP.
# GROUP has one or more names of crates/testing/xtask/groups.txt.
GROUP = core
CRATE =

# Cargo keeps the output of each wrapper apart. With the wrapper of the tests, these targets share one build.
run unit test test-all check soak: export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/.cargo/rustc.sh
RUN_TESTS = cargo xtask test $(CRATE:%=--crate=%) $(TEST_FLAGS)

# Builds and starts a whole cluster in one process: data under ./undercroft-data, S3 on 127.0.0.1:9000.
run:
	cargo run --profile quick -p undercroft -- dev

# Compiles the unit tests of one crate incrementally, and runs them. Selecting the server too gives the libraries the
# features of the shared build; it has no library, so --lib compiles nothing of it.
unit: export TEST_INCREMENTAL_DIR := $(abspath $(CARGO_TARGET_DIR))/quick/incremental
unit:
	$(if $(CRATE),,$(error name a crate, as in: make unit CRATE=objects))
	cargo test --profile quick -p $(CRATE)@$(VERSION) -p undercroft $(UNIT_TARGET) -- $(TEST_FLAGS)
# A library may have the name of one of our crates, as `console` does.
VERSION = $(shell sed -n 's/^version = "\(.*\)"/\1/p' Cargo.toml)
UNIT_TARGET = $(if $(wildcard crates/*/$(CRATE)/src/lib.rs),--lib,--bin $(CRATE))

# Runs the core, or the named groups. It lists their missing tools, asks on a terminal, and installs them.
test:
	$(RUN_TESTS) $(GROUP:%=--group=%)

# The same for all groups.
test-all:
	$(RUN_TESTS) --group=all

# Runs all groups, and installs nothing. Lists the tests that it skips for a missing tool.
check:
	$(RUN_TESTS) --group=all --no-setup

# Runs all groups with every long search in full, from random seeds; prints the seed of what it finds.
soak:
	$(RUN_TESTS) --group=all --soak

build: $(BUILT)

# The program embeds templates and scripts too. A folder's time shows that a file was removed.
SOURCES := $(shell find crates \( -path crates/testing -o -name tests \) -prune -o -print)

# Without this, make tries each of its built-in rules on each source.
.SUFFIXES:

# Make compares the times itself, so `make build && sudo make install` never runs cargo as root.
$(BUILT): Cargo.toml Cargo.lock .cargo/config.toml $(SOURCES)
	cargo build --profile dist --locked -p undercroft --target-dir "$(CARGO_TARGET_DIR)"
	touch "$@"

# $(call generate,ARGUMENTS,FILE) installs what the program prints, and fails when the program fails.
generate = text=$$("$(PROGRAM)" $(1)) && printf '%s\n' "$$text" | install -D -m 644 /dev/stdin "$(2)"

install: $(BINARY)
	install -D -s -m 755 "$(BINARY)" "$(PROGRAM)"
	$(call generate,manual,$(MANUAL))
	$(call generate,completions bash,$(FOR_BASH))
	$(call generate,completions zsh,$(FOR_ZSH))
	$(call generate,completions fish,$(FOR_FISH))
	rm -rf "$(DOCUMENTS)/docs"
	for page in LICENSE *.md $$(find docs deploy/grafana deploy/prometheus -type f); do install -D -m 644 "$$page" "$(DOCUMENTS)/$$page" || exit; done

uninstall:
	rm -rf "$(DOCUMENTS)"
	rm -f "$(PROGRAM)" "$(MANUAL)" "$(FOR_BASH)" "$(FOR_ZSH)" "$(FOR_FISH)"
