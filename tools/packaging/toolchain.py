"""Cargo settings for reproducible cross-compilation.

The C compiler and linker are zig, but mingw for Windows, and lld links for macOS. Rust's standard
library is the one that is installed for the target, or else is built from its sources.
"""

import functools
import importlib.util
import json
import os
import re
import shutil
from pathlib import Path

from project import ROOT, TARGET, WORK, PackagingError, run

CARGO_HOME = Path(os.environ.get("CARGO_HOME", Path.home() / ".cargo"))

# The crates that declare what is taken from each framework.
FRAMEWORKS = {"CoreFoundation": "core-foundation-sys", "Security": "security-framework-sys"}


@functools.cache
def sysroot():
    return Path(run("rustc", "--print", "sysroot", capture=True).strip())


def zig_folder():
    return Path(importlib.util.find_spec("ziglang").origin).parent


def settings(target):
    """The options and the environment of cargo for `target`."""
    flags, env = [], {}
    # Using the commit time would rebuild all C code and its dependents on every commit.
    env["SOURCE_DATE_EPOCH"] = "0"
    # The last match wins.
    folders = {ROOT: "quorumlite", TARGET: "target", CARGO_HOME: "cargo"}
    rustflags = []
    if not (sysroot() / "lib/rustlib" / target.triple / "lib").is_dir():
        sources = std_sources()
        flags.append("-Zbuild-std=std,panic_unwind")
        env |= {"RUSTC_BOOTSTRAP": "1", "__CARGO_TESTS_ONLY_SRC_ROOT": str(sources)}
        folders[sources] = "std"
    rustflags += [f"--remap-path-prefix={folder}=/{name}" for folder, name in folders.items()]
    if target.is_musl:
        # Libraries must not link statically; the tool enables that itself.
        rustflags += ["-Ctarget-feature=-crt-static"]
    if target.system == "darwin":
        env["MACOSX_DEPLOYMENT_TARGET"] = "11.0"
        rustflags += [f"-Lframework={framework_stubs(target)}"]
    if target.system == "win32":
        libraries = node_stubs(target)
        rustflags += [f"-Lnative={libraries}", "-Clink-arg=-Wl,--no-insert-timestamp"]
        env["LIBNODE_PATH"] = str(libraries)
        env["CARGO_TARGET_X86_64_PC_WINDOWS_GNU_RUNNER"] = str(ROOT / "tools/packaging/wine.sh")
    env["CARGO_ENCODED_RUSTFLAGS"] = "\x1f".join(rustflags)
    # The crate cc adds these to the flags for one target, which .cargo/config.toml sets.
    env["CFLAGS"] = f"-ffile-prefix-map={CARGO_HOME}=/cargo"
    return flags, env


def linking(target):
    """The options of rustc for the crate that is linked."""
    if target.system == "linux":
        return [f"-Clink-arg=-Wl,-T,{ROOT / 'tools/packaging/optional_code.ld'}"]
    if target.system != "darwin":
        return []
    system = framework_stubs(target) / "libSystem.tbd"
    # It names a kind of processor that lld does not know yet.
    stub = (zig_folder() / "lib/libc/darwin" / system.name).read_text()
    system.write_text(re.sub(r"arm64e\.\w+-", "arm64e-", stub))
    flags = [f"-Clinker={ROOT / 'tools/packaging/ld64.py'}", "-Clinker-flavor=ld64.lld"]
    # Otherwise the library would name the folder in which it was built.
    flags.append("-Clink-arg=-Wl,-install_name,@rpath/libquorumlite.dylib")
    # Leave space for bundlers to change the install name.
    flags.append("-Clink-arg=-Wl,-headerpad_max_install_names")
    # lld strips. rustc's objcopy may misalign the table of names, which a newer dyld refuses
    # (rust-lang/rust#157750).
    flags += ["-Cstrip=none", "-Clink-arg=-Wl,-x,-S"]
    return [*flags, f"-Lnative={system.parent}"]


@functools.cache
def std_sources():
    """The folder `library` of the sources of this very compiler."""
    if "RUST_SRC" in os.environ:
        return Path(os.environ["RUST_SRC"]).resolve()
    sources = sysroot() / "lib/rustlib/src/rust/library"
    if not sources.is_dir() and shutil.which("rustup"):
        run("rustup", "component", "add", "rust-src", capture=True)
    if not sources.is_dir():
        raise PackagingError(
            "Rust's standard library is here neither for this target nor as sources: install "
            "Rust with rustup, or set RUST_SRC to the folder `library` of this compiler's sources"
        )
    return sources


@functools.cache
def metadata(triple):
    """Cargo's metadata for the workspace and its dependencies on one target."""
    command = ["cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", triple]
    return json.loads(run(*command, capture=True))


def framework_stubs(target):
    """Text stubs of the frameworks that hold a Mac's trusted certificates, which zig lacks.

    A linker only has to know which library a name will be found in.
    """
    folder = WORK / "frameworks" / target.triple
    packages = {package["name"]: package for package in metadata(target.triple)["packages"]}
    for framework, crate in FRAMEWORKS.items():
        sources = Path(packages[crate]["manifest_path"]).parent / "src"
        text = "".join(path.read_text() for path in sources.rglob("*.rs"))
        declared = re.findall(r"pub (?:fn|static(?: mut)?) (\w+)", text)
        # Those are declared by a macro.
        names = sorted({*declared, *re.findall(r"\bkSecKeyAlgorithm\w+", text)})
        platform = f"{target.processor.replace('aarch64', 'arm64')}-macos"
        library = f"{framework}.framework/Versions/A/{framework}"
        stub = folder / f"{framework}.framework" / f"{framework}.tbd"
        stub.parent.mkdir(parents=True, exist_ok=True)
        stub.write_text(
            f"--- !tapi-tbd\ntbd-version: 4\ntargets: [ {platform} ]\n"
            f"install-name: '/System/Library/Frameworks/{library}'\n"
            f"exports:\n  - targets: [ {platform} ]\n"
            f"    symbols: [ {', '.join(f'_{name}' for name in names)} ]\n...\n"
        )
    return folder


def node_stubs(target):
    """napi's build script wants these for mingw, though the addon looks up what it calls itself."""
    folder = WORK / "libraries" / target.triple
    if not folder.exists():
        folder.mkdir(parents=True)
        (folder / "libnode.dll").touch()
        (folder / "libnode.a").write_text("!<arch>\n")
    return folder
