# `build` and `install` use the profile dist, all others the profile quick.

.PHONY: run check test soak build install uninstall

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

# Cargo keeps the output of each wrapper apart. With the wrapper of the tests, these targets share one build.
run check test soak: export RUSTC_WORKSPACE_WRAPPER := $(CURDIR)/.cargo/rustc.sh
# As `cargo xtask`. Without --package, cargo gives its libraries the features of the whole workspace, and shares them too.
XTASK = cargo run --quiet --profile quick --bin xtask --

# Builds and starts a whole cluster in one process: data under ./undercroft-data, S3 on 127.0.0.1:9000.
run:
	cargo run --profile quick -p undercroft -- dev

# Needs only Rust and a C compiler, and installs nothing. Lists the tests that it skips for a missing tool.
check:
	$(XTASK) test --no-setup $(TEST_FLAGS)

# Lists the missing tools, asks on a terminal, installs them, and runs all tests.
test:
	$(XTASK) test $(TEST_FLAGS)

# The same with every long search in full, from random seeds; prints the seed of what it finds.
soak:
	$(XTASK) test --soak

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
	for page in LICENSE *.md $$(find docs -type f); do install -D -m 644 "$$page" "$(DOCUMENTS)/$$page" || exit; done

uninstall:
	rm -rf "$(DOCUMENTS)"
	rm -f "$(PROGRAM)" "$(MANUAL)" "$(FOR_BASH)" "$(FOR_ZSH)" "$(FOR_FISH)"
