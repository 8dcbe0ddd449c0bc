#!/bin/sh
# Makes what is released, from libraries that are built already: the jar, its sources, its documentation and its pom,
# and the same for each driver, as a Maven repository in the folder OUT. Installs nothing.
#   package.sh NATIVE OUT
# NATIVE has THIRD-PARTY-LICENSES, and for each target of Rust a folder of that name with the shared library. Of two
# for Windows, msvc's is taken.
#
#   SOURCE_DATE_EPOCH   the time of all files in the jars; by default that of the last commit
#   QUORUMLITE_URL      the project's repository on GitHub, for the pom
#   BINDGEN             see ../../bindgen/generate.sh
#   MAVEN_ARGS_EXTRA    further arguments for Maven
set -eu
[ $# = 2 ] || { echo "usage: $0 NATIVE OUT" >&2; exit 2; }
umask 022
export LC_ALL=C
native=$1
out=$2
kotlin=$(cd "$(dirname "$0")/.." && pwd)
root=$kotlin/../..
epoch=${SOURCE_DATE_EPOCH:-$(git -C "$root" log -1 --format=%ct)}

version=$(sed -n '/^\[workspace.package\]/,/^\[/s/^version = "\(.*\)"/\1/p' "$root/Cargo.toml")
grep -qxF "  <version>$version</version>" "$kotlin/pom.xml" || {
    echo "Cargo.toml has the version $version: say the same in $kotlin/pom.xml" >&2
    exit 1
}

build=$(mktemp -d)
trap 'rm -rf "$build"' EXIT
resources=$build/uniffi/resources
mkdir -p "$resources/META-INF" "$build/sources/META-INF"
cat "$native/THIRD-PARTY-LICENSES" >"$resources/META-INF/THIRD-PARTY-LICENSES"

# All are of the same sources, which the generated code checks when it loads one. Linux's is read where there is one.
read_from=
for folder in "$native"/*-*-*/; do
    [ -d "$folder" ] || { echo "$native has no folder with a library" >&2; exit 1; }
    library=$(sh "$kotlin/scripts/place.sh" "$(basename "$folder")" "$folder" "$resources")
    case $read_from in *.so) ;; *) read_from=$library ;; esac
done
sh "$kotlin/../bindgen/generate.sh" "$read_from" kotlin "$build/uniffi/kotlin"

cp -R "$kotlin/src/main/kotlin/." "$build/uniffi/kotlin/." "$build/sources"
cp "$root"/LICENSE-* "$build/sources/META-INF"

# shellcheck disable=SC2086
mvn -q -B -Dstyle.color=never -f "$kotlin/../pom.xml" -P release package ${MAVEN_ARGS_EXTRA-} \
    "-Dquorumlite.target=$build" "-Dproject.build.outputTimestamp=$epoch" \
    ${QUORUMLITE_URL:+"-Dquorumlite.url=$QUORUMLITE_URL"} ${QUORUMLITE_URL:+"-Dquorumlite.scm=$QUORUMLITE_URL.git"}

# The drivers' parent is not released: their poms are flattened.
rm -r "$build/quorumlite-drivers"

# Not by `mvn deploy`, which writes the time of day, and into the local repository too.
for pom in "$build"/*.pom "$build"/quorumlite-*/*.pom; do
    name=$(basename "$pom" "-$version.pom")
    artifact=$out/io/quorumlite/$name
    rm -rf "$artifact"
    mkdir -p "$artifact/$version"
    for ending in .pom .jar -sources.jar -javadoc.jar; do
        cp "${pom%.pom}$ending" "$artifact/$version"
    done
    cat >"$artifact/maven-metadata.xml" <<END
<?xml version="1.0" encoding="UTF-8"?>
<metadata>
  <groupId>io.quorumlite</groupId>
  <artifactId>$name</artifactId>
  <versioning>
    <release>$version</release>
    <versions>
      <version>$version</version>
    </versions>
  </versioning>
</metadata>
END
    for file in "$artifact/maven-metadata.xml" "$artifact/$version"/*; do
        for sum in md5 sha1 sha256; do
            digest=$(${sum}sum <"$file")
            printf %s "${digest%% *}" >"$file.$sum"
        done
    done
done
