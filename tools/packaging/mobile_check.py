"""Checks the mobile packages as far as Linux on x86-64 can (make package-check-mobile)."""

import argparse
import plistlib
import re
import shutil
import zlib

import android_example as example
import mobile_toolchain
import project
import toolchain
from android_example import JUNIT, ROOM_ANDROID, ROOM_JVM
from android_package import (
    ANDROID,
    DEPENDENCIES,
    FRAMEWORK,
    JAVA,
    assemble,
    class_path,
    compile_kotlin,
    extract,
    jar_setting,
    jars,
    java_home,
    read_zip,
    resolve,
    room_driver,
)
from mobile_toolchain import (
    ANDROID_ABIS,
    ANDROID_API,
    BUILD,
    LIBRARY,
    OLDEST_IOS,
    PAGE_SIZE,
    SOURCES,
)
from project import ROOT, TARGET, PackagingError, run, say, write_zip
from targets import TARGETS

# The target is missed (docs/reference/platforms.md). The limit keeps the library from growing
# further.
TARGET_DOWNLOAD_BYTES = 5_000_000
MAX_DOWNLOAD_BYTES = 6_800_000
HOST_LIBRARY = TARGET / f"debug/{LIBRARY}.so"
SWIFT = ROOT / "bindings-uniffi/swift"

R8 = "com.android.tools:r8:9.6.3"
AAPT2 = "com.android.tools.build:aapt2:9.5.3-16666295:jar:linux"
SNIFFER = "org.codehaus.mojo:animal-sniffer:1.29.1"
SIGNATURE = "net.sf.androidscents.signature:android-api-level-26:8.0.0_r2:signature"
SERIALIZATION = (
    f"org.jetbrains.kotlinx:kotlinx-serialization-core-jvm:{jar_setting('serialization.version')}"
)
ROBOLECTRIC = "org.robolectric:robolectric:4.19"
# Robolectric and AndroidX refer to classes of later versions.
NEWER_FRAMEWORK = "org.robolectric:android-all:17-robolectric-16653203"

# The C functions in Apple's "Describing use of required reason API".
REQUIRED_REASONS = {
    "FileTimestamp": r"[fl]?stat|fstatat|f?getattrlist(bulk|at)?",
    "DiskSpace": r"f?statv?fs|f?getattrlist(at)?",
    "SystemBootTime": r"mach_absolute_time",
}


def require(condition, problem):
    if not condition:
        raise PackagingError(problem)


def check_alignment(library):
    segments = run("readelf", "--wide", "--segments", library, capture=True)
    alignments = [int(found, 16) for found in re.findall(r"(?m)^ +LOAD .* (\w+)$", segments)]
    require(min(alignments) >= PAGE_SIZE, f"{library} is not aligned for 16 KB pages")


def check_android_library(library, processor):
    check_alignment(library)
    symbols = run("readelf", "--wide", "--dyn-syms", library, capture=True)
    imports = set(re.findall(r"GLOBAL +DEFAULT +UND (\w+)", symbols))
    listing = SOURCES / "android-imports.txt"
    unknown = sorted(imports - set(re.sub("#.*", "", listing.read_text()).split()))
    require(imports and not unknown, f"{library} imports {unknown}: see {listing}")
    say(f"{processor}: 16 KB pages, {len(imports)} known imports")


def check_ios_library(library):
    renamed, linked = BUILD / "ios.a", BUILD / "ios.dylib"
    run(SWIFT / "rename-sqlite.sh", library, renamed)
    # These lists are for macOS, so a function that only iOS lacks is not detected.
    frameworks = toolchain.framework_stubs(TARGETS["aarch64-apple-darwin"]).glob("*/*.tbd")
    stubs = []
    for source in [toolchain.zig_folder() / "lib/libc/darwin/libSystem.tbd", *frameworks]:
        text = re.sub(r"arm64e\.\w+-", "arm64e-", source.read_text())
        stubs.append(BUILD / source.name)
        stubs[-1].write_text(re.sub(r"arm64e?-macos", "arm64-ios", text))
    entries = set(re.findall(rb"\0(_uniffi_quorumlite_uniffi_fn_\w+)(?=\0)", renamed.read_bytes()))
    options = ["-dylib", "-dead_strip", "-arch", "arm64", "-platform_version", "ios"]
    options += [OLDEST_IOS, OLDEST_IOS]
    options += [word for name in entries for word in ("-exported_symbol", name.decode())]
    run(ROOT / "tools/packaging/ld64.py", *options, renamed, *stubs, "-o", linked)

    names = [name.decode() for name in re.findall(rb"\0_(\w+)(?=\0)", linked.read_bytes())]
    is_renamed = "quorumlite_sqlite3_step" in names and "sqlite3_step" not in names
    require(is_renamed, "our SQLite would collide with the system's")
    manifest = plistlib.loads((SWIFT / "Sources/Quorumlite/PrivacyInfo.xcprivacy").read_bytes())
    declared = [each["NSPrivacyAccessedAPIType"] for each in manifest["NSPrivacyAccessedAPITypes"]]
    for category, pattern in REQUIRED_REASONS.items():
        if used := sorted({name for name in names if re.fullmatch(pattern, name)}):
            is_declared = f"NSPrivacyAccessedAPICategory{category}" in declared
            require(is_declared, f"the privacy manifest lacks {category}, for {used}")
            say(f"iOS: the privacy manifest covers {', '.join(used)}")


def check_api_level(aar):
    say(f"API level {ANDROID_API} and the manifest")
    sniffer = ["-cp", class_path(resolve(SNIFFER)), SOURCES / "ApiLevel.java"]
    run(*JAVA, *sniffer, *resolve(SIGNATURE), *jars([aar]))
    aapt2 = extract(resolve(AAPT2)[0], "aapt2")
    aapt2.chmod(0o755)
    manifest = extract(aar, "AndroidManifest.xml")
    run(aapt2, "link", "-I", *resolve(FRAMEWORK), "--manifest", manifest, "-o", BUILD / "empty.apk")


def java_library():
    """The JDK's core classes. With the whole JDK, R8 would not notice uses of java.awt."""
    home, folder = java_home(), BUILD / "java"
    shutil.rmtree(folder, ignore_errors=True)
    only = ["--include", r"regex:/java\.(base|logging)/.+/.+\.class"]
    run(home / "bin/jimage", "extract", "--dir", folder, *only, home / "lib/modules")
    classes = {
        path.relative_to(module).as_posix(): path.read_bytes()
        for module in folder.iterdir()
        for path in module.rglob("*.class")
    }
    return write_zip(BUILD / "java.jar", classes, compression=0)


def shrink(name, inputs, keep, *options):
    """Runs R8 with only the rules that the inputs bring, and `keep` as the entry points."""
    # Unlike Gradle, Maven also resolves the classless jars that describe multiplatform libraries.
    metadata = "META-INF/kotlin-project-structure-metadata.json"
    inputs = [file for file in inputs if metadata not in read_zip(file)]
    rules = [read_zip(file).get("proguard.txt", b"") for file in inputs if file.suffix == ".aar"]
    # Gradle generates the R classes.
    rules += [keep.encode(), b"-dontwarn androidx.**.R$*"]
    (BUILD / "rules.pro").write_bytes(b"\n".join(rules))
    for library in [java_library(), *resolve(NEWER_FRAMEWORK), *resolve(JUNIT)]:
        options += ("--lib", library)
    options += ("--release", "--pg-conf", BUILD / "rules.pro", "--output", BUILD / name)
    run(*JAVA, "-cp", *resolve(R8), "com.android.tools.r8.R8", *options, *jars(inputs))
    return BUILD / name


def check_size(aar):
    """Assumes an application that uses the whole API and has none of the dependencies yet."""
    inputs = [aar, *resolve(*DEPENDENCIES)]
    keep = "-keep public class !io.quorumlite.ffi.**, io.quorumlite.** { public *; }"
    files = read_zip(shrink("dex.zip", inputs, keep, "--min-api", ANDROID_API))
    for archive in inputs:
        for name, content in read_zip(archive).items():
            if name.startswith(tuple(f"jni/{abi}/" for abi in ANDROID_ABIS)):
                check_alignment(extract(archive, name))
            if name.startswith("jni/arm64-v8a/"):
                files[name] = content
    sizes = {name: len(zlib.compress(content, 9)) for name, content in files.items()}
    for name in sorted(sizes, key=sizes.get)[-3:]:
        print(f"{sizes[name] / 1e6:6.2f} MB of {len(files[name]) / 1e6:5.2f} MB  {name}")
    total = sum(sizes.values())
    say(f"arm64-v8a adds {total / 1e6:.2f} MB compressed")
    if total > TARGET_DOWNLOAD_BYTES:
        say(f"MISSED: the target is {TARGET_DOWNLOAD_BYTES / 1e6:.0f} MB")
    require(total <= MAX_DOWNLOAD_BYTES, f"the limit is {MAX_DOWNLOAD_BYTES} bytes")


def junit(libraries, tests, *options):
    # JNA's native code for Linux is in its jar.
    jna = resolve(next(each for each in DEPENDENCIES if ":jna:" in each).removesuffix(":aar"))
    dispatch = extract(jna[0], "com/sun/jna/linux-x86-64/libjnidispatch.so")
    options += (f"-Djna.boot.library.path={dispatch.parent}", "-cp")
    options += (class_path([*libraries, example.RESOURCES]),)
    options += (f"-Dquorumlite.library={HOST_LIBRARY}",)
    run(*JAVA, *options, "org.junit.runner.JUnitCore", *tests)


def check_behaviour(aar):
    """Runs the AAR's classes with the native library for Linux."""
    generated, ours = example.generate(), [aar, room_driver()]
    plugins = ["kotlin-serialization-compiler-plugin-embeddable"]
    libraries = [*ours, *resolve(*DEPENDENCIES, SERIALIZATION, ROOM_ANDROID, ROBOLECTRIC, JUNIT)]
    sources = [example.SOURCES, generated, ANDROID / "src/test"]
    tests = compile_kotlin("tests", sources, [*libraries, *resolve(FRAMEWORK)], plugins)

    say("the hooks and the example's screens, under Robolectric")
    junit(
        [tests, *libraries, *resolve(NEWER_FRAMEWORK)],
        [f"io.quorumlite.android.{name}" for name in ("NodeLifecycleTest", "ExampleScreenTest")],
        "-Drobolectric.offline=true",
        "-Drobolectric.usePreinstrumentedJars=false",
        f"-Drobolectric.dependency.dir={resolve(FRAMEWORK)[0].parent}",
    )

    say("the example's data layer and both call paths, after R8")
    # Room's variant for Android cannot run without Robolectric, and its builder is inlined.
    libraries = [*ours, *resolve(*DEPENDENCIES, SERIALIZATION, ROOM_JVM)]
    sources = [*example.DATA_LAYER, generated, *ANDROID.rglob("ShrinkingTest.kt")]
    tests = compile_kotlin("shrinking", sources, [*libraries, *resolve(JUNIT)], plugins)
    names = [example.TEST, "io.quorumlite.android.ShrinkingTest"]
    keep = f"-keep class {', '.join(names)} {{ *; }}\n"
    keep += read_zip(resolve(ROOM_ANDROID)[0])["proguard.txt"].decode()
    shrunk = shrink("shrunk.jar", [tests, *libraries], keep, "--classfile")
    junit([shrunk, *resolve(JUNIT)], names)


def main():
    parts = [*ANDROID_ABIS, "ios", "classes"]
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--parts", nargs="+", choices=parts, default=parts)
    parts = parser.parse_args().parts

    def build(triple):
        # Only this target is measured, so the others need no optimization.
        profile = "mobile" if triple == "aarch64-linux-android" else "dist-quick"
        return mobile_toolchain.build(triple, profile, mobile_toolchain.zig)

    libraries = {abi: build(triple) for abi, triple in ANDROID_ABIS.items() if abi in parts}
    for abi, library in libraries.items():
        check_android_library(library, ANDROID_ABIS[abi].split("-")[0])
    if "ios" in parts:
        check_ios_library(build("aarch64-apple-ios"))
    if "classes" in parts:
        aar = assemble(libraries, BUILD / "not-for-release")
        check_api_level(aar)
        check_behaviour(aar)
        if "arm64-v8a" in parts:
            check_size(aar)


if __name__ == "__main__":
    project.main(main)
