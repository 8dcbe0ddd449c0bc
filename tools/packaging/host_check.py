"""Installs the packages in dist/ for this machine, and forms a cluster of three with each.

Unlike install_check.py it needs neither root nor a shell, so the release workflow also runs it on
macOS, Windows, ARM and Alpine. It needs Python, Node.js, a JDK and Maven, and compiles no Rust.
"""

import argparse
import os
import shutil
import subprocess
import sys
import tempfile
from pathlib import Path

import npm_registry
import pages
import project
from project import ROOT, WORK, PackagingError, run, say

JAVA_SOURCES = ROOT / "tools/packaging/java"
NATIVE_ACCESS = "--enable-native-access=ALL-UNNAMED"
JAVA_OUTPUT = {"App": "70 left\nann 70\nSQLITE_CONSTRAINT_PRIMARYKEY\n", "Jdbc": "42\n"}


def program(name):
    """On Windows, npm and mvn are .cmd files, which only a search of the PATH finds."""
    return shutil.which(name) or name


def cluster(home, *command):
    def start(number):
        return subprocess.Popen(
            [*command, str(number)],
            cwd=home,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            start_new_session=True,
        )

    pages.cluster(start)


def python(dist, home):
    run(sys.executable, "-m", "venv", home / "venv")
    interpreter = home / "venv" / ("Scripts/python.exe" if os.name == "nt" else "bin/python")
    pip = [interpreter, "-m", "pip", "install", "--quiet", "--disable-pip-version-check"]
    run(*pip, "--no-index", "--only-binary=:all:", "--find-links", dist / "python", "quorumlite")
    (home / "member.py").write_text(pages.code("python", "python cluster"))
    cluster(home, interpreter, "-u", "member.py")

    run(*pip, "pytest>=9.2")
    shutil.copytree(ROOT / "tests/conformance", home / "tests/conformance")
    shutil.copytree(ROOT / "bindings-python/tests", home / "python/tests")
    shutil.copytree(ROOT / "tests/support", home / "python/tests", dirs_exist_ok=True)
    run(interpreter, "-m", "pytest", "--quiet", "python/tests/test_conformance.py", cwd=home)


def node(dist, home):
    (home / "package.json").write_text("{}")
    install = [program("npm"), "install", "--no-audit", "--cache", home / "cache"]
    run(*install, "smol-toml@1", cwd=home)
    with npm_registry.serve(dist / "npm") as url:
        run(*install, "--registry", url, "quorumlite", cwd=home)
    (home / "member.mjs").write_text(pages.code("node", "js cluster"))
    cluster(home, "node", "member.mjs")

    shutil.copytree(ROOT / "tests/conformance", home / "tests/conformance")
    shutil.copytree(ROOT / "bindings-node/test", home / "node/test")
    run("node", "--test", "--test-reporter=dot", "node/test/conformance.test.mjs", cwd=home)


def compile_java(dist, home):
    """Fills `home`/app with the jars of the Java programs and of all that they depend on."""
    # The driver's own pom must bring sqlite-jdbc.
    driver = (
        "<dependencies><dependency><groupId>io.quorumlite</groupId>"
        "<artifactId>quorumlite-jdbc</artifactId>"
        f"<version>{project.version()}</version></dependency>"
    )
    pom = pages.code("kotlin", "xml pom").replace("<dependencies>", driver, 1)
    (home / "pom.xml").write_text(pom)
    (home / "App.java").write_text(pages.code("kotlin", "java app"))
    shutil.copytree(dist / "maven", home / "repository")
    # Use this release's jars, even if Maven has cached earlier ones.
    cache = WORK / "m2"
    shutil.rmtree(cache / "io/quorumlite", ignore_errors=True)
    maven = [program("mvn"), "-q", "-B", f"-Dmaven.repo.local={cache}"]
    run(*maven, "dependency:copy-dependencies", "-DoutputDirectory=app", cwd=home)
    class_path = os.pathsep.join(map(str, home.glob("app/*.jar")))
    sources = ["App.java", *JAVA_SOURCES.glob("*.java")]
    run("javac", "--release", "25", "-cp", class_path, "-d", "classes", *sources, cwd=home)
    run("jar", "cf", "app/app.jar", "-C", "classes", ".", cwd=home)


def java(dist, home):
    compile_java(dist, home)
    command = ["java", NATIVE_ACCESS, "-cp", os.pathsep.join(map(str, home.glob("app/*.jar")))]
    for name, expected in JAVA_OUTPUT.items():
        if (printed := run(*command, name, cwd=home, capture=True)) != expected:
            raise PackagingError(f"{name} printed {printed!r} instead of {expected!r}")
    cluster(home, *command, "Member")


LANGUAGES = {check.__name__: check for check in [python, node, java]}


def check(language, dist):
    # Windows may keep the files of a killed process locked for a moment.
    with tempfile.TemporaryDirectory(ignore_cleanup_errors=True) as home:
        LANGUAGES[language](dist, Path(home).resolve())
    return "installs, forms a cluster of three, and survives the loss of its leader"


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--languages", nargs="+", choices=LANGUAGES, default=list(LANGUAGES))
    parser.add_argument("--dist", type=Path, default=ROOT / "dist")
    args = parser.parse_args()
    for language in args.languages:
        say(f"{language}: {check(language, args.dist.resolve())}")


if __name__ == "__main__":
    project.main(main)
