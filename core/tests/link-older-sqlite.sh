#!/bin/sh
# Usage: link-older-sqlite.sh DIR BUILD_COMMAND...
#
# Creates DIR/upgrade: the test in upgrade.rs, linked with the SQLite of an older libsqlite3-sys.
# Run it from the repository's root.
set -eu
dir=$1
shift
mkdir -p "$dir/src" "$dir/bin"
: >"$dir/src/lib.rs"
cat >"$dir/Cargo.toml" <<'END'
[package]
name = "older-sqlite"
edition = "2024"

[workspace]

[dependencies]
libsqlite3-sys = { version = "=0.40.0", features = ["bundled", "column_metadata"] }

[profile.dev]
debug = false
opt-level = 1
END
cargo build --manifest-path "$dir/Cargo.toml" --target-dir "$dir/target"
archive=$(find "$dir/target" -name libsqlite3.a -exec ls -t {} + | head -n 1)

# The whole archive comes first and defines every symbol, so the linker skips the bundled SQLite.
cat >"$dir/bin/cc" <<END
#!/bin/sh
case "\$*" in
*/upgrade-*) set -- -Wl,--whole-archive "$archive" -Wl,--no-whole-archive "\$@" ;;
esac
exec "$(command -v cc)" "\$@"
END
chmod +x "$dir/bin/cc"

# Cargo rebuilds only the missing executable. Setting its linker option would rebuild everything.
executable=$("$@" --message-format json | sed -n 's|.*"executable":"\([^"]*/upgrade-[^"/]*\)".*|\1|p')
rm "$executable"
trap 'rm -f "$executable"' EXIT
PATH="$dir/bin:$PATH" "$@"
mv "$executable" "$dir/upgrade"
