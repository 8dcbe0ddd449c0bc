#!/bin/sh
# Follows docs/tutorials/getting-started-kotlin.md word for word, in a project outside of the repository, with the package from a
# folder that is a Maven repository. Needs a JDK and Maven, and no other compiler.
#   fresh.sh REPOSITORY
# MAVEN_ARGS_EXTRA has further arguments for Maven, such as -o -Dmaven.repo.local=FOLDER.
set -eu
packages=$(cd "$1" && pwd)
here=$(cd "$(dirname "$0")" && pwd)
guide=$here/../../../docs/tutorials/getting-started-kotlin.md
. "$here/../../guide.sh"
only_marks project pom node run cluster fragment app run-java untested

# Maven keeps what it has fetched or installed once, so that has to stand aside.
kept=$HOME/.m2/repository
for argument in ${MAVEN_ARGS_EXTRA-}; do
    case $argument in -Dmaven.repo.local=*) kept=${argument#*=} ;; esac
done
own=$kept/io/quorumlite/quorumlite
project=$(mktemp -d)
restore() {
    rm -rf "$own" "$project"
    if [ -d "$own.aside" ]; then mv "$own.aside" "$own"; fi
}
rm -rf "$own.aside"
if [ -d "$own" ]; then mv "$own" "$own.aside"; fi
trap restore EXIT
trap 'exit 1' INT TERM

cd "$project"
mkdir dist
ln -s "$packages" dist/maven
eval "$(blocks project)"
mkdir src/main/java
blocks pom >pom.xml
blocks node >src/main/kotlin/Main.kt
blocks cluster >src/main/kotlin/Cluster.kt
blocks app >src/main/java/App.java
# The fragments, in order, on the database of the first program.
{
    cat <<'END'
import io.quorumlite.*
import kotlinx.coroutines.flow.*

suspend fun main(): Unit = Quorumlite.open("data/n1").use { node ->
END
    blocks fragment
    echo 'println("$left $first") }'
    # These are compiled, but not run.
    api_examples 'suspend fun example%d(node: Node) {' "$here"/../src/main/kotlin/io/quorumlite/*.kt
} >src/main/kotlin/Fragments.kt

# What the page calls. Offline, Maven reads no folder either unless it is told; and no compiler is to outlive it.
mvn() {
    # shellcheck disable=SC2086
    command mvn -B -Dstyle.color=never -Daether.offline.protocols=file -Dkotlin.compiler.daemon=false \
        ${MAVEN_ARGS_EXTRA-} "$@" >&2
}
typed() {
    blocks "$1" >typed.sh
    . ./typed.sh
}
path='target/classes:target/dependency/*'

prints "1 ann" -- typed run
cluster java --enable-native-access=ALL-UNNAMED -cp "$path" ClusterKt
prints "2 1 false" "1 ann" "2 ann" "2 people" "INSERT tea" "70 [{id=1, name=ann}, {id=2, name=ann}]" -- \
    java --enable-native-access=ALL-UNNAMED -cp "$path" FragmentsKt
prints "70 left" "ann 70" SQLITE_CONSTRAINT_PRIMARYKEY -- typed run-java
