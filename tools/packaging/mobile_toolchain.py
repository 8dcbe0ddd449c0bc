"""Compiles the native library for Android and iOS.

Releases use the NDK and Xcode. Without them, zig's clang and headers give libraries that can be
linked, measured and inspected, but must not be shipped. Both ways share all other settings.
"""

import os
import shlex
import sys
from pathlib import Path

import project
import toolchain
from project import ROOT, TARGET, WORK, PackagingError, run, say

ANDROID_ABIS = {"arm64-v8a": "aarch64-linux-android", "x86_64": "x86_64-linux-android"}
ANDROID_API = 26
OLDEST_IOS = "13.0"
PAGE_SIZE = 16384
LIBRARY = "libquorumlite_uniffi"
SOURCES = ROOT / "tools/packaging/mobile"
BUILD = WORK / "mobile"

ANDROID_LINKING = [
    f"-zmax-page-size={PAGE_SIZE}",
    f"-zcommon-page-size={PAGE_SIZE}",
    f"--soname={LIBRARY}.so",
    "--icf=all",
]


def build(triple, profile, tools):
    """Returns the library: shared for Android, static for iOS.

    `tools` is `ndk`, `xcode` or `zig`. Each gives the environment and the linker's options.
    """
    say(f"{LIBRARY} for {triple}")
    env, linking = tools(triple)
    kind, suffix = ("cdylib", "so") if "android" in triple else ("staticlib", "a")
    sources = toolchain.std_sources()
    folders = {ROOT: "quorumlite", TARGET: "target", toolchain.CARGO_HOME: "cargo", sources: "std"}
    env |= {
        "TARGET_CFLAGS": f"-ffile-prefix-map={toolchain.CARGO_HOME}=/cargo",
        # On Android, large sorts would otherwise stay in memory.
        "LIBSQLITE3_FLAGS": "-USQLITE_TEMP_STORE",
        "IPHONEOS_DEPLOYMENT_TARGET": OLDEST_IOS,
        "SOURCE_DATE_EPOCH": 0,
        "CARGO_TARGET_DIR": BUILD,
        "CARGO_ENCODED_RUSTFLAGS": "\x1f".join(
            f"--remap-path-prefix={folder}=/{name}" for folder, name in folders.items()
        ),
        "RUSTC_BOOTSTRAP": 1,
        "__CARGO_TESTS_ONLY_SRC_ROOT": sources,
    }
    # Built from its sources, the standard library is optimized for size and has no symbolizer.
    options = ["-Zbuild-std=std,panic_unwind", "-Zbuild-std-features=panic-unwind"]
    options += ["--locked", "--profile", profile, "--target", triple, "--crate-type", kind]
    options += ["--package", "quorumlite-uniffi", "--lib", "--no-default-features"]
    # Outlining makes the file smaller, but the compressed download larger.
    flags = [*linking, "-Cllvm-args=-enable-machine-outliner=never"]
    run("cargo", "rustc", *options, "--", *flags, env=env)
    return BUILD / triple / profile / f"{LIBRARY}.{suffix}"


def ndk(triple):
    home = os.environ.get("ANDROID_NDK_HOME")
    tools = next(Path(home).glob("toolchains/llvm/prebuilt/*/bin"), None) if home else None
    if not tools:
        raise PackagingError("set ANDROID_NDK_HOME to the folder of the Android NDK, r27 or later")
    clang = tools / f"{triple}{ANDROID_API}-clang"
    linking = [f"-Clink-arg=-Wl,{flag}" for flag in [*ANDROID_LINKING, "--no-undefined"]]
    # rustc leaves out clang's runtime, which has the atomics and long doubles of the C code.
    runtime = run(clang, "--print-libgcc-file-name", capture=True).strip()
    env = {"TARGET_CC": clang, "TARGET_AR": tools / "llvm-ar", linker_variable(triple): clang}
    return env, [*linking, f"-Clink-arg={runtime}"]


def xcode(_triple):
    return {}, []


def zig(triple):
    folder = BUILD / "tools" / triple
    folder.mkdir(parents=True, exist_ok=True)
    home = toolchain.zig_folder()
    processor = triple.split("-")[0]
    if "android" in triple:
        family = processor.removesuffix("_64")
        libc = [f"{processor}-linux-musl", "generic-musl", f"{family}-linux-any", "any-linux-any"]
        flags = [f"--target={triple}{ANDROID_API}", "-include", SOURCES / "bionic.h"]
    else:
        libc, flags = ["any-darwin-any"], [f"--target=arm64-apple-ios{OLDEST_IOS}"]
    headers = [home / "lib/include", *(home / "lib/libc/include" / name for name in libc)]
    flags += ["-nostdinc", *(f"-isystem{path}" for path in headers)]
    clang = wrapper(folder / "clang", [home / "zig", "clang"], flags)
    env = {"TARGET_CC": clang, "TARGET_AR": wrapper(folder / "ar", [home / "zig", "ar"], [])}
    if "android" not in triple:
        # The cc crate only looks at its name.
        (folder / "iPhoneOS.sdk").mkdir(exist_ok=True)
        return env | {"SDKROOT": folder / "iPhoneOS.sdk"}, []
    # These stay empty: the check compares the imports with a list instead.
    for name in ("c", "dl", "log", "m"):
        (folder / f"lib{name}.a").write_text("!<arch>\n")
    if not (folder / "libunwind.a").exists():
        unwinder = home / "lib/libunwind"
        names = ["libunwind.cpp", "UnwindLevel1*.c", "UnwindRegisters*.S"]
        options = ["-c", "-Os", "-w", "-fPIC", "-funwind-tables", "-fno-exceptions", "-fno-rtti"]
        options += ["-DNDEBUG", "-D_LIBUNWIND_IS_NATIVE_ONLY", f"-I{unwinder / 'include'}"]
        files = [file for name in names for file in (unwinder / "src").glob(name)]
        run(clang, *options, *files, cwd=folder)
        run(env["TARGET_AR"], "rcs", "libunwind.a", *folder.glob("*.o"), cwd=folder)
    linking = ["-Clinker-flavor=ld.lld", f"-Lnative={folder}"]
    linking += [f"-Clink-arg={flag}" for flag in ANDROID_LINKING]
    return env | {linker_variable(triple): "rust-lld"}, linking


def linker_variable(triple):
    return f"CARGO_TARGET_{triple.upper().replace('-', '_')}_LINKER"


def wrapper(path, before, after):
    """Writes a script that puts its arguments between `before` and `after`."""
    before, after = (shlex.join(map(str, words)) for words in (before, after))
    path.write_text(f'#!/bin/sh\nexec {before} "$@" {after}\n')
    path.chmod(0o755)
    return path


if __name__ == "__main__":
    # For xcframework.sh, which passes an iOS target.
    project.main(lambda: build(sys.argv[1], "mobile", xcode))
