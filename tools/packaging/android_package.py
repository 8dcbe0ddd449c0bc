"""Builds the AAR with the NDK, as a Maven repository in target/android (make android-package).

The AAR holds the classes of the jar instead of depending on it, because the jar would bring the
native libraries of all desktop platforms into the application. The repository also has the
driver for Room, which the example needs.
"""

import functools
import hashlib
import os
import re
import shutil
import zipfile
from pathlib import Path

import mobile_toolchain
import notices
import project
from mobile_toolchain import ANDROID_ABIS, BUILD, LIBRARY
from project import ROOT, TARGET, run, say, write_zip
from targets import Target

ANDROID = ROOT / "bindings-uniffi/android"
KOTLIN = ROOT / "bindings-uniffi/kotlin"
ROOM = ROOT / "bindings-uniffi/room"
JAR = KOTLIN / f"target/quorumlite-{project.version()}.jar"
JAVA = ["java", "--enable-native-access=ALL-UNNAMED", "-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]


def java_home() -> Path:
    command = ["sh", "-c", "java -XshowSettings:properties -version 2>&1"]
    return Path(re.search(r"java\.home = (.+)", run(*command, capture=True))[1])


def jar_setting(name):
    """The content of the first such element in the jar's pom."""
    return re.search(rf"<{name}>(.+?)</{name}>", (KOTLIN / "pom.xml").read_text(), re.S)[1]


LIFECYCLE = "androidx.lifecycle:lifecycle-process:2.11.1:aar"
# Its poms omit the type of these two, so Maven would look for jars. Gradle finds them.
UNTYPED = ["androidx.arch.core:core-runtime:2.2.0:aar", "androidx.core:core-viewtree:1.0.0:aar"]
DEPENDENCIES = [
    f"org.jetbrains.kotlin:kotlin-stdlib:{jar_setting('kotlin.version')}",
    f"org.jetbrains.kotlinx:kotlinx-coroutines-android:{jar_setting('coroutines.version')}",
    f"net.java.dev.jna:jna:{jar_setting('jna.version')}:aar",
    LIFECYCLE,
]
# The framework of the oldest supported Android, so that nothing newer compiles.
FRAMEWORK = "org.robolectric:android-all:8.0.0_r4-robolectric-r1"


def elements(parts):
    tags = ["groupId", "artifactId", "version", "type", "classifier"]
    return "".join(f"<{tag}>{part}</{tag}>" for tag, part in zip(tags, parts, strict=False))


def pom(dependencies, extra="", excluded=(), name="quorumlite-android"):
    """Each dependency is `group:artifact:version[:type[:classifier]]`.

    None of them brings the artifacts in `excluded` with it.
    """
    rules = "".join(f"<exclusion>{elements(each.split(':')[:2])}</exclusion>" for each in excluded)
    rules = rules and f"<exclusions>{rules}</exclusions>"
    listed = "".join(
        f"    <dependency>{elements(each.split(':'))}{rules}</dependency>\n"
        for each in dependencies
    )
    return f"""<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>
  <groupId>io.quorumlite</groupId>
  <artifactId>{name}</artifactId>
  <version>{project.version()}</version>
  {extra}
  <dependencies>
{listed}  </dependencies>
</project>
"""


def resolve(*dependencies):
    """The files of Maven artifacts, followed by those that they depend on."""
    folder = BUILD / "maven" / hashlib.sha256(repr(dependencies).encode()).hexdigest()[:16]
    listing = folder / "files"
    if not listing.exists():
        folder.mkdir(parents=True, exist_ok=True)
        untyped = UNTYPED if LIFECYCLE in dependencies else []
        (folder / "pom.xml").write_text(pom([*dependencies, *untyped], excluded=untyped))
        goal = ["dependency:build-classpath", f"-Dmdep.outputFile={listing}"]
        run("mvn", "-q", "-B", *goal, cwd=folder)
    return [Path(file) for file in listing.read_text().split(os.pathsep)]


def extract(archive, name):
    with zipfile.ZipFile(archive) as opened:
        return Path(opened.extract(name, BUILD / "extracted" / archive.stem))


def jars(files):
    return [extract(file, "classes.jar") if file.suffix == ".aar" else file for file in files]


def class_path(files):
    return os.pathsep.join(map(str, jars(files)))


def read_zip(path):
    with zipfile.ZipFile(path) as archive:
        return {name: archive.read(name) for name in archive.namelist() if not name.endswith("/")}


def compile_kotlin(name, sources, libraries, plugins=()):
    """Returns the jar."""
    say(f"compiling {name}")
    out, release = BUILD / f"{name}.jar", jar_setting("android.release")
    version = jar_setting("kotlin.version")
    compiler = resolve(f"org.jetbrains.kotlin:kotlin-compiler-embeddable:{version}")
    options = ["-no-stdlib", "-no-reflect", f"-Xjdk-release={release}", "-module-name", name]
    options += ["-cp", class_path(libraries), "-d", out]
    for plugin in plugins:
        [jar, *_] = resolve(f"org.jetbrains.kotlin:{plugin}:{version}")
        options.append(f"-Xplugin={jar}")
    main_class = "org.jetbrains.kotlin.cli.jvm.K2JVMCompiler"
    run(*JAVA, "-cp", class_path(compiler), main_class, *options, *sources)
    return out


@functools.cache
def room_driver() -> Path:
    """Compiles the driver, and returns its jar."""
    sqlite = re.search(r"sqlite-jvm</artifactId>\s*<version>(.+?)<", (ROOM / "pom.xml").read_text())
    needed = [
        f"io.quorumlite:quorumlite:{project.version()}",
        f"androidx.sqlite:sqlite-jvm:{sqlite[1]}",
    ]
    return compile_kotlin("quorumlite-room", [ROOM / "src/main"], resolve(*needed))


def add_room_driver(repository: Path) -> None:
    jar = write_zip(artifact(repository, "quorumlite-room", ".jar"), read_zip(room_driver()))
    jar.with_suffix(".pom").write_text(pom([], name="quorumlite-room"))


def assemble(libraries, repository):
    """Writes the AAR and its pom, and returns the AAR. `libraries` maps ABIs to native code."""
    needed = [JAR, *resolve(*DEPENDENCIES), *resolve(FRAMEWORK)]
    hooks = compile_kotlin("quorumlite-android", [ANDROID / "src/main"], needed)
    classes = {
        name: content
        for name, content in (read_zip(JAR) | read_zip(hooks)).items()
        if name.endswith((".class", ".kotlin_module"))
    }
    copied = [ANDROID / "AndroidManifest.xml", ANDROID / "proguard.txt", *project.LICENSES]
    copied.append(write_zip(BUILD / "classes.jar", classes))
    files = {path.name: path.read_bytes() for path in copied}
    files |= {f"jni/{abi}/{LIBRARY}.so": path.read_bytes() for abi, path in libraries.items()}
    targets = [Target(triple, "android") for triple in ANDROID_ABIS.values()]
    files |= {"R.txt": "", "THIRD-PARTY-LICENSES": notices.licenses(targets)}

    aar = write_zip(artifact(repository, "quorumlite-android", ".aar"), files)
    aar.with_suffix(".pom").write_text(published_pom())
    return aar


def artifact(repository, name, ending):
    version = project.version()
    return repository / "io/quorumlite" / name / version / f"{name}-{version}{ending}"


def published_pom():
    """It has the fields that Maven Central requires, with the values of the jar's pom."""
    copied = ["description", "url", "licenses", "developers", "scm"]
    fields = ["<packaging>aar</packaging>", "<name>quorumlite-android</name>"]
    fields += [f"<{tag}>{jar_setting(tag)}</{tag}>" for tag in copied]
    text = pom(DEPENDENCIES, "\n  ".join(fields)).replace("${quorumlite.url}", project.url())
    return text.replace("${quorumlite.scm}", f"{project.url()}.git")


def add_to_release(built, repository):
    """Copies the AAR and its pom from the repository `built` to the one that has the jar.

    Maven Central also requires sources and documentation. They are the jar's, as are most classes.
    """
    aar = "io/quorumlite/quorumlite-android"
    shutil.copytree(built / aar, repository / aar, dirs_exist_ok=True)
    sources = read_zip(artifact(repository, "quorumlite", "-sources.jar"))
    own = ANDROID / "src/main/kotlin"
    sources |= {path.relative_to(own).as_posix(): path.read_bytes() for path in own.rglob("*.kt")}
    write_zip(artifact(repository, "quorumlite-android", "-sources.jar"), sources)
    names = ["quorumlite", "quorumlite-android"]
    shutil.copy(*(artifact(repository, name, "-javadoc.jar") for name in names))


def main():
    libraries = {
        abi: mobile_toolchain.build(triple, "mobile", mobile_toolchain.ndk)
        for abi, triple in ANDROID_ABIS.items()
    }
    add_room_driver(TARGET / "android")
    say(f"made {assemble(libraries, TARGET / 'android')}")


if __name__ == "__main__":
    project.main(main)
