#!/bin/sh
# Builds a CPython for musl into ROOT/usr/local, in the folder where it is called: Debian has none.
#   python-for-musl.sh ROOT
# Needs musl-gcc (musl-tools). Without optimization, and with no library but zlib, which pip needs.
set -eu
root=$1
exec 2>&1

mkdir -p lists/partial
echo "deb-src http://deb.debian.org/debian bookworm main" >sources.list
apt() {
    apt-get -qq -o "Dir::Etc::SourceList=$PWD/sources.list" -o Dir::Etc::SourceParts=- -o "Dir::State::Lists=$PWD/lists" \
        -o Dir::Cache::pkgcache= -o Dir::Cache::srcpkgcache= "$@"
}
apt update
apt source --download-only python3.11 zlib
mkdir python zlib
tar -xf python3.11_*.orig.tar.?z -C python --strip-components=1
tar -xf zlib_*.orig.tar.bz2 -C zlib --strip-components=1

export CC=musl-gcc CFLAGS='-O0 -fPIC'
(cd zlib && ./configure --static && make libz.a)
zlib=$PWD/zlib
cd python
# Debian's gcc would have it take itself for a Python of glibc.
sed -i 's/^PLATFORM_TRIPLET=.*/PLATFORM_TRIPLET=/; s/MULTIARCH=$($CC --print-multiarch[^)]*)/MULTIARCH=/' configure
sed -i 's/self.add_multiarch_paths()$/pass/' setup.py
./configure OPT=-DNDEBUG PKG_CONFIG=false "CPPFLAGS=-I$zlib" "LDFLAGS=-L$zlib" --build=x86_64-linux-musl \
    --disable-test-modules --without-ensurepip --without-static-libpython
make -j"$(nproc)"
make DESTDIR="$root" altbininstall sharedinstall
cp -R Lib/. "$root/usr/local/lib/python3.11"
rm -r "$root/usr/local/lib/python3.11/test"
cp build/lib.*/_sysconfigdata*.py "$root/usr/local/lib/python3.11"
ln -s python3.11 "$root/usr/local/bin/python3"
