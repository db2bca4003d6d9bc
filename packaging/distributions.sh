# shellcheck shell=bash
# For script/deps: what the build needs, by the package names of distributions other than Debian.

# Each line: how to check for it (a program, a header, or a pkg-config module), and the packages that provide it.
build_needs='
kind    name             fedora              alpine                     arch
program cmake            cmake               cmake                      cmake
program ninja            ninja-build         samurai                    ninja
program cc               gcc                 gcc                        gcc
program pkg-config       pkgconf-pkg-config  pkgconf                    pkgconf
program protoc-gen-c     protobuf-c-compiler protobuf-c-compiler        protobuf-c
program protoc           protobuf-compiler   protoc                     protobuf
header  stdio.h          glibc-devel         musl-dev                   glibc
header  linux/fs.h       kernel-headers      linux-headers              linux-api-headers
header  crypt.h          libxcrypt-devel     musl-dev                   libxcrypt
header  snappy-c.h       snappy-devel        snappy-dev                 snappy
module  libuv            libuv-devel         libuv-dev                  libuv
module  libnghttp2       libnghttp2-devel    nghttp2-dev                libnghttp2
module  libprotobuf-c    protobuf-c-devel    protobuf-c-dev             protobuf-c
module  libssl           openssl-devel       openssl-dev                openssl
module  jansson          jansson-devel       jansson-dev                jansson
module  yaml-0.1         libyaml-devel       yaml-dev                   libyaml
module  expat            expat-devel         expat-dev                  expat
module  zlib             zlib-devel          zlib-dev                   zlib
module  liblz4           lz4-devel           lz4-dev                    lz4
module  libzstd          libzstd-devel       zstd-dev                   zstd
module  libgsasl         libgsasl-devel      libgsasl-dev               gsasl
module  mit-krb5-gssapi  krb5-devel          krb5-dev                   krb5'

# The words of an os-release field, without quotes.
os_release() {
    local file=/etc/os-release
    [ -e "$file" ] || file=/usr/lib/os-release
    sed -n "s/^$1=//p" "${SYNOD_OS_RELEASE:-$file}" 2>/dev/null | tr -d "\"'" || true
}

# Prints debian, fedora, alpine, arch or unknown.
distribution_family() {
    local id
    for id in $(os_release ID) $(os_release ID_LIKE); do
        case "$id" in
        debian | ubuntu) echo debian && return ;;
        fedora | rhel | centos) echo fedora && return ;;
        alpine | arch) echo "$id" && return ;;
        esac
    done
    echo unknown
}

is_installed() {
    case "$1:$2" in
    program:protoc*) command -v "$2" || command -v protoc-c ;; # older protobuf-c has a compiler of its own
    program:*) command -v "$2" ;;
    header:*) echo "#include <$2>" | cc -E - ;;
    module:*) pkg-config --exists "$2" ;;
    esac >/dev/null 2>&1
}

# check_build_needs FAMILY: fails, with the command to run, if something is missing.
check_build_needs() {
    local kind name fedora alpine arch package names=() packages=() sudo="sudo "
    while read -r kind name fedora alpine arch; do
        if [ -z "$kind" ] || [ "$kind" = kind ] || is_installed "$kind" "$name"; then
            continue
        fi
        names+=("$name")
        case "$1" in
        alpine) package=$alpine ;;
        arch) package=$arch ;;
        *) package=$fedora ;;
        esac
        [[ " ${packages[*]} " == *" $package "* ]] || packages+=("$package")
    done <<<"$build_needs"
    [ ${#names[@]} -gt 0 ] || return 0

    command -v sudo >/dev/null || ! command -v doas >/dev/null || sudo="doas "
    [ "$(id -u)" -ne 0 ] || sudo=""
    {
        echo "script/deps: the build needs: ${names[*]}"
        case "$1" in
        fedora) printf 'Install them, then try again:\n\n    %s\n\n' "${sudo}dnf install ${packages[*]}" ;;
        alpine) printf 'Install them, then try again:\n\n    %s\n\n' "${sudo}apk add ${packages[*]}" ;;
        arch) printf 'Install them, then try again:\n\n    %s\n\n' "${sudo}pacman -S --needed ${packages[*]}" ;;
        *) echo "Install their development packages, then try again. Fedora names them: ${packages[*]}" ;;
        esac
        if [ "$1" = alpine ]; then
            echo "Enable the community repository in /etc/apk/repositories first."
        elif [ "$1" = fedora ] && [[ $(os_release ID_LIKE) == *rhel* || $(os_release ID) =~ ^(rhel|centos|ol)$ ]]; then
            echo "Enable the CRB and EPEL repositories first."
        fi
    } >&2
    return 1
}
