//! Hashes of everything besides a command that can affect its result. Members must have the same
//! [`platform_fingerprint`]. Their [`engine`] may differ during a rolling upgrade.

use std::sync::OnceLock;

use quorumlite_base::host::fork;
use quorumlite_base::status::VERSION;
use rusqlite::{Connection, ffi};
use sha2::{Digest, Sha256};

use crate::exec::connection;
use crate::feature_versions::FIRST_FEATURE_VERSION;
use crate::functions;
use crate::functions::{regexp, zones};
use crate::policy::modules::known_functions;
use crate::runtime::allocator;
use crate::state::meta::Engine;

/// The compile options that the fingerprint omits, because they vary by platform and cannot affect
/// a result. Every other option is part of the engine, since any release of SQLite may change it.
const IGNORED_OPTIONS: &[&str] = &[
    // The toolchain and its synchronization primitives.
    "ATOMIC_INTRINSICS",
    "COMPILER",
    "MUTEX_PTHREADS",
    "MUTEX_W32",
    // We install our own allocator.
    "SYSTEM_MALLOC",
    "WIN32_MALLOC",
    // Our connections override these. `MAX_MMAP_SIZE` is not here: it changes what a sort allocates.
    "DEFAULT_MMAP_SIZE",
    "DEFAULT_WORKER_THREADS",
    "MAX_WORKER_THREADS",
];

// libsqlite3-sys forces temporary files into memory on Android, where a large sort then exceeds the
// memory limit. SQLite cannot undo that at run time, and a crate cannot configure a dependency's
// build script, so the application has to.
const _: () = assert!(
    !cfg!(target_os = "android") || restores_temp_store(option_env!("LIBSQLITE3_FLAGS")),
    "to build Quorumlite for Android, set LIBSQLITE3_FLAGS=-USQLITE_TEMP_STORE in the environment \
     or under [env] in .cargo/config.toml"
);

const fn restores_temp_store(flags: Option<&str>) -> bool {
    let Some(flags) = flags else { return false };
    let mut rest = flags.as_bytes();
    while let Some(start) = rest.first_chunk::<19>() {
        if matches!(start, b"-USQLITE_TEMP_STORE") {
            return true;
        }
        rest = rest.split_at(1).1;
    }
    false
}

/// Whether a row of `PRAGMA compile_options` belongs in the fingerprint.
fn is_significant(option: &str) -> bool {
    !IGNORED_OPTIONS.contains(&option.split_once('=').map_or(option, |(name, _)| name))
}

/// A time between two milliseconds. SQLite computes `seconds * 1000.0 + 210866760000000.0`, which
/// rounds to the other millisecond if the compiler emits a fused multiply-add.
const ROUNDING: &str = "SELECT strftime('%f', 1769073074.2034843, 'unixepoch')";
const ROUNDED_TWICE: &str = "14.204";

/// The usual [`regexp::sizes`]. Only other values are added to the fingerprint.
const PATTERNS: [usize; 2] = [2308, 1100];

/// The version of the bundled SQLite, such as `3.55.0`.
pub fn version() -> &'static str {
    rusqlite::version()
}

/// 16 hexadecimal digits, equal for builds that compute the same results at every feature version
/// that both support.
///
/// Leave out anything that a later feature version adds, such as a function. Including it is safe,
/// but makes compatible builds reject each other.
pub fn fingerprint() -> &'static str {
    &hashes().whole
}

/// 16 hexadecimal digits for the part of the [`fingerprint`] that all members must share: the
/// platform, the limits and our own functions.
pub fn platform_fingerprint() -> &'static str {
    &hashes().platform
}

/// The rest of the [`fingerprint`]: SQLite with its options and functions, time zones and Unicode
/// data. Also sqlite-vec.
pub fn engine() -> Engine {
    let release =
        format!("quorumlite {VERSION} (SQLite {}, time zones {})", version(), zones::version());
    Engine { id: engine_id(), release }
}

pub(crate) fn engine_id() -> u64 {
    hashes().engine
}

struct Hashes {
    whole: String,
    platform: String,
    engine: u64,
}

#[derive(Clone, Copy, PartialEq)]
enum Layer {
    Platform,
    Engine,
    /// A part of the engine that only later feature versions use. Their log names its engine, so
    /// the [`fingerprint`] can omit it and still match that of older archives.
    LaterEngine,
}

fn hashes() -> &'static Hashes {
    static HASHES: OnceLock<Hashes> = OnceLock::new();
    fork::once(&HASHES, || {
        let parts = layered_parts();
        let hash = |layers: &[Layer]| {
            let mut hash = Sha256::new();
            for (_, part) in parts.iter().filter(|(layer, _)| layers.contains(layer)) {
                hash.update((part.len() as u64).to_le_bytes());
                hash.update(part);
            }
            let hash: [u8; 32] = hash.finalize().into();
            u64::from_be_bytes(std::array::from_fn(|i| hash[i]))
        };
        Hashes {
            whole: format!("{:016x}", hash(&[Layer::Platform, Layer::Engine])),
            platform: format!("{:016x}", hash(&[Layer::Platform])),
            engine: hash(&[Layer::Engine, Layer::LaterEngine]),
        }
    })
}

/// Archive headers store the hash of these parts, so their order is fixed.
fn layered_parts() -> Vec<(Layer, String)> {
    let mut parts = vec![
        // Not the newest one: builds with different feature versions work together.
        (Layer::Platform, format!("feature version {FIRST_FEATURE_VERSION}")),
        // Added within that feature version, before the first release. A build without them would
        // reject commands that other builds apply.
        (Layer::Platform, "locks, migrations, answers of functions".to_owned()),
        (Layer::Engine, format!("sqlite {}", source_id())),
        (Layer::Platform, format!("pointers {}", usize::BITS)),
        (Layer::Platform, format!("little-endian {}", cfg!(target_endian = "little"))),
        (Layer::Platform, format!("limits {}", connection::limits())),
        (Layer::Engine, format!("time zones {}", zones::version())),
        (Layer::Engine, format!("characters {}", regexp::characters())),
        // Handshakes with peers happen before the database is opened.
        (Layer::Platform, format!("memory bounded {}", allocator::is_bounded())),
    ];
    // The compile option does not imply this: another dependency of the program may have set it.
    if cfg!(preupdate_hook) {
        parts.push((Layer::Platform, "feeds".to_owned()));
    }
    let patterns = regexp::sizes();
    if patterns != PATTERNS {
        parts.push((Layer::Engine, format!("patterns {patterns:?}")));
    }
    // If the connection fails, the fingerprint matches that of no working node.
    if let Err(e) = add_sql_parts(&mut parts) {
        parts.push((Layer::Platform, e));
    }
    parts
}

fn add_sql_parts(parts: &mut Vec<(Layer, String)>) -> Result<(), String> {
    let conn = Connection::open_in_memory().map_err(|e| e.to_string())?;
    // Fix the list of functions now. Later registrations are rejected.
    known_functions();
    let all = "SELECT name || ' ' || type || ' ' || narg || ' ' || flags || ' ' || builtin \
               FROM pragma_function_list ORDER BY 1";
    // The `builtin` column omits the functions of FTS5 and R*Tree.
    let of_sqlite = list(&conn, all)?;
    functions::install_first_version(&conn).map_err(|e| e.to_string())?;
    functions::install_seeded_random(&conn).map_err(|e| e.to_string())?;
    let options = list(&conn, "SELECT compile_options FROM pragma_compile_options ORDER BY 1")?;
    parts.extend(options.into_iter().filter(|o| is_significant(o)).map(|o| (Layer::Engine, o)));
    for function in list(&conn, all)? {
        let is_ours = of_sqlite.binary_search(&function).is_err();
        parts.push((if is_ours { Layer::Platform } else { Layer::Engine }, function));
    }
    functions::install(&conn).map_err(|e| e.to_string())?;
    // The version, and whether it was compiled with SIMD, which rounds differently.
    let vectors = list(&conn, "SELECT 'sqlite-vec ' || vec_debug()")?;
    parts.extend(vectors.into_iter().map(|build| (Layer::LaterEngine, build)));
    let rounding = list(&conn, ROUNDING)?;
    // Only unusual rounding is added, so that older builds keep a matching fingerprint.
    if rounding != [ROUNDED_TWICE] {
        parts.push((Layer::Platform, format!("multiplies and adds in one step: {rounding:?}")));
    }
    Ok(())
}

fn list(conn: &Connection, sql: &str) -> Result<Vec<String>, String> {
    let mut statement = conn.prepare(sql).map_err(|e| e.to_string())?;
    let rows = statement.query_map([], |row| row.get(0)).map_err(|e| e.to_string())?;
    rows.collect::<Result<_, _>>().map_err(|e| e.to_string())
}

fn source_id() -> String {
    // SAFETY: SQLite returns a static C string.
    let id = unsafe { std::ffi::CStr::from_ptr(ffi::sqlite3_sourceid()) };
    id.to_string_lossy().into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parts() -> Vec<String> {
        layered_parts().into_iter().map(|(_, part)| part).collect()
    }

    #[test]
    fn only_the_engine_depends_on_the_sqlite_release() {
        let parts = layered_parts();
        let layer = |start: &str| parts.iter().find(|(_, part)| part.starts_with(start)).unwrap().0;
        for part in ["sqlite 20", "time zones ", "MAX_MMAP_SIZE", "typeof s ", "fts5_source_id s "]
        {
            assert!(layer(part) == Layer::Engine, "{part}");
        }
        assert!(layer("sqlite-vec Version: v0.1.9") == Layer::LaterEngine);
        assert!(!parts.iter().any(|(_, p)| p.starts_with("vec_") || p.starts_with("median")));
        for part in ["pointers ", "limits ", "feeds", "uuid7 s "] {
            assert!(layer(part) == Layer::Platform, "{part}");
        }
    }

    #[test]
    fn fingerprint_covers_behaviour_but_not_the_compiler() {
        let parts = parts();
        for expected in [
            "feature version ",
            "locks",
            "sqlite 20",
            "pointers 64",
            "limits ",
            "ENABLE_FTS5",
            "ENABLE_PREUPDATE_HOOK",
            "feeds",
            "uuid7 s ",
        ] {
            assert!(parts.iter().any(|p| p.starts_with(expected)), "{expected}: {parts:?}");
        }
        assert!(!parts.iter().any(|p| p.contains("COMPILER") || p.contains("MUTEX")), "{parts:?}");
        assert_eq!(parts, self::parts());
        assert_eq!(fingerprint().len(), 16);
    }

    #[test]
    fn compile_options_are_included_unless_reviewed() {
        let parts = parts();
        for option in ["TEMP_STORE=1", "DEFAULT_PAGE_SIZE=4096", "SOUNDEX"] {
            assert!(parts.iter().any(|part| part == option), "{option}");
        }
        assert!(is_significant("A_FUTURE_OPTION") && is_significant("COMPILER_MODE=1"));
    }

    #[test]
    fn android_builds_must_restore_the_default_temp_store() {
        assert!(restores_temp_store(Some("-USQLITE_TEMP_STORE")));
        assert!(restores_temp_store(Some("-DA -USQLITE_TEMP_STORE -DB")));
        assert!(!restores_temp_store(Some("-DSQLITE_TEMP_STORE=3")) && !restores_temp_store(None));
    }

    /// If this fails after a regex engine update, the build has a new [`engine`].
    #[test]
    fn compiled_regex_sizes_are_unchanged() {
        assert_eq!(regexp::sizes(), PATTERNS);
    }

    #[test]
    fn fused_multiply_add_is_disabled() {
        assert!(!parts().iter().any(|p| p.contains("one step")), "CFLAGS need -ffp-contract=off");
        // The probe value distinguishes the two kinds of rounding.
        let (seconds, epoch) = (1769073074.2034843_f64, 210866760000000.0);
        let (twice, once) = (seconds * 1000.0 + epoch, seconds.mul_add(1000.0, epoch));
        assert_ne!((twice + 0.5).floor(), (once + 0.5).floor());
    }
}
