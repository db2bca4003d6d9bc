# Synod's build. Each module is a folder of src/ and a static library. lab/ holds the verification tools, which form a
# second program, synod-lab.
#
# The linker does not enforce the layering: script/lint does, from script/layers.txt. The libraries form one cycle,
# because the machine calls the services through a table that src/service/table.c defines.
cmake_minimum_required(VERSION 4.4)
include(packaging/cmake/compiler.cmake)
project(synod VERSION 0.9.0 LANGUAGES C)
synod_check_compiler(compiler_found)
if(NOT compiler_found)
    message(FATAL_ERROR "Synod needs GCC 16 or Clang 22. On Debian, run `script/deps build`. Elsewhere, install one, and set CC to it. "
        "Then delete the build directory.")
endif()

set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

set(SYNOD_FUZZ "" CACHE STRING "build the libFuzzer targets, with this flag for coverage (clang only)")
option(SYNOD_WERROR "treat warnings as errors, as the presets do" OFF)
option(SYNOD_LTO "optimise the program at link time (gcc, release builds)" ON)
option(SYNOD_KERBEROS "support Kerberos for ZooKeeper clients, if MIT's headers are installed" ON)
set(SYNOD_OPTIMIZE "-O2" CACHE STRING "how a release build is optimised")
set(SYNOD_UNOPTIMIZED "" CACHE STRING "regular expression for the modules to compile with -O0, which halves their build time")
set(SYNOD_SANITIZE "" CACHE STRING "sanitizers to compile in, for example address,undefined")

add_compile_options(-Wall -Wextra -Wconversion $<$<BOOL:${SYNOD_WERROR}>:-Werror> -Wshadow -Wstrict-prototypes
    -Wmissing-prototypes -fno-strict-aliasing -fstack-protector-strong -g)
# Members of different architectures must compute the same state, and a seed must give the same simulation. x86-64 has
# a signed char and no fused multiply-add by default.
if(NOT CMAKE_SYSTEM_PROCESSOR STREQUAL "x86_64")
    add_compile_options(-fsigned-char -ffp-contract=off)
endif()
add_compile_definitions(_GNU_SOURCE SYNOD_VERSION="${PROJECT_VERSION}")
include_directories(${PROJECT_SOURCE_DIR}/src ${PROJECT_SOURCE_DIR}/lab)
if(SYNOD_SANITIZE)
    add_compile_options(-fsanitize=${SYNOD_SANITIZE} -fno-omit-frame-pointer -fno-sanitize-recover=all -g1)
    add_link_options(-fsanitize=${SYNOD_SANITIZE})
elseif(CMAKE_BUILD_TYPE STREQUAL "Release")
    add_compile_options(${SYNOD_OPTIMIZE} -U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2 -fPIE)
    add_link_options(-pie -Wl,-z,relro,-z,now)
    if(SYNOD_LTO AND CMAKE_C_COMPILER_ID STREQUAL "GNU") # for the program; tests link the ordinary half of the objects
        add_compile_options(-flto -ffat-lto-objects)
        add_link_options($<$<STREQUAL:$<TARGET_PROPERTY:NAME>,synod>:-flto=auto> $<$<NOT:$<STREQUAL:$<TARGET_PROPERTY:NAME>,synod>>:-fno-lto>)
    endif()
endif()
if(SYNOD_FUZZ)
    add_compile_options(${SYNOD_FUZZ})
endif()

find_package(PkgConfig REQUIRED)
pkg_check_modules(UV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(NGHTTP2 REQUIRED IMPORTED_TARGET libnghttp2)
pkg_check_modules(PROTOBUFC REQUIRED IMPORTED_TARGET libprotobuf-c)
pkg_check_modules(CRYPTO REQUIRED IMPORTED_TARGET libcrypto)
pkg_check_modules(SSL REQUIRED IMPORTED_TARGET libssl)
pkg_check_modules(JANSSON REQUIRED IMPORTED_TARGET jansson)
pkg_check_modules(YAML REQUIRED IMPORTED_TARGET yaml-0.1)
pkg_check_modules(ZLIB REQUIRED IMPORTED_TARGET zlib)
pkg_check_modules(ZSTD REQUIRED IMPORTED_TARGET libzstd)
pkg_check_modules(LZ4 REQUIRED IMPORTED_TARGET liblz4)
pkg_check_modules(EXPAT REQUIRED IMPORTED_TARGET expat)
pkg_check_modules(GSASL REQUIRED IMPORTED_TARGET libgsasl)
include(packaging/cmake/libraries.cmake)

# Limits resets by itself since a security release of 2023; where it does not, there is nothing to set.
include(CheckSymbolExists)
set(CMAKE_REQUIRED_LIBRARIES PkgConfig::NGHTTP2)
check_symbol_exists(nghttp2_option_set_stream_reset_rate_limit nghttp2/nghttp2.h HAVE_NGHTTP2_RESET_LIMIT)
unset(CMAKE_REQUIRED_LIBRARIES)
if(HAVE_NGHTTP2_RESET_LIMIT)
    add_compile_definitions(HAVE_NGHTTP2_RESET_LIMIT)
endif()

# synod_module(name folder [libraries...]): the library synod_<name> from the sources in <folder> and below
function(synod_module name folder)
    file(GLOB_RECURSE sources CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${folder}/*.c)
    list(FILTER sources EXCLUDE REGEX "/main\\.c$|/src/service/([^/]+/)?local/")
    if(sources)
        add_library(synod_${name} STATIC ${sources})
        if(SYNOD_UNOPTIMIZED AND name MATCHES "^(${SYNOD_UNOPTIMIZED})$")
            target_compile_options(synod_${name} PRIVATE -O0)
        endif()
        foreach(library ${ARGN})
            if(TARGET ${library})
                target_link_libraries(synod_${name} PUBLIC ${library})
            endif()
        endforeach()
    endif()
endfunction()

# synod_embed(target symbol [NAMED] files...): the files, one after the other, as `const struct bytes <symbol>` in the target.
# NAMED: each as its path, a zero byte, its text, a zero byte.
function(synod_embed target symbol)
    cmake_parse_arguments(embed NAMED "" "" ${ARGN})
    foreach(file ${embed_UNPARSED_ARGUMENTS})
        set(lines "#embed \"${PROJECT_SOURCE_DIR}/${file}\" suffix(,)\n")
        if(embed_NAMED)
            string(REGEX REPLACE "." "'\\0', " name ${file})
            set(lines "${name}0,\n${lines}0,\n")
        endif()
        string(APPEND data "${lines}")
    endforeach()
    set(source ${PROJECT_BINARY_DIR}/embedded/${symbol}.c)
    file(CONFIGURE OUTPUT ${source} CONTENT [[
/* ccache misses changes to embedded files, unless the source mentions __TIME__. */
#include "base/bytes.h"
static const uint8_t data[] = {
${data}};
const struct bytes ${symbol} = {.data = data, .size = sizeof data};
]])
    target_sources(${target} PRIVATE ${source})
endfunction()

# The etcd messages, generated from proto/ by protobuf-c's compiler.
file(GLOB protos CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/proto/*.proto)
if(protos)
    find_program(PROTOC_C NAMES protoc-c protoc REQUIRED) # newer protobuf-c is only a plugin of protoc
    set(generated ${PROJECT_BINARY_DIR}/proto)
    file(MAKE_DIRECTORY ${generated})
    foreach(proto ${protos})
        get_filename_component(stem ${proto} NAME_WE)
        add_custom_command(OUTPUT ${generated}/${stem}.pb-c.c ${generated}/${stem}.pb-c.h
            COMMAND ${PROTOC_C} --c_out=${generated} -I ${PROJECT_SOURCE_DIR}/proto ${proto}
            DEPENDS ${protos} VERBATIM)
        list(APPEND proto_sources ${generated}/${stem}.pb-c.c)
    endforeach()
    add_library(synod_proto STATIC ${proto_sources})
    target_include_directories(synod_proto SYSTEM PUBLIC ${generated})
    target_compile_options(synod_proto PRIVATE -w)
    target_link_libraries(synod_proto PUBLIC PkgConfig::PROTOBUFC)
endif()

synod_module(base src/base)
synod_module(quorum src/quorum synod_base)
synod_module(consensus src/consensus synod_quorum synod_base)
synod_module(plan src/plan synod_consensus)
target_link_libraries(synod_plan PUBLIC m)
synod_module(store src/store synod_base)
synod_module(compress src/compress synod_base PkgConfig::ZSTD PkgConfig::LZ4)
synod_module(machine src/machine synod_store synod_quorum synod_base)
synod_module(service src/service synod_machine)
target_link_libraries(synod_machine PUBLIC synod_service) # only for the table, src/service/table.c
set_target_properties(synod_machine PROPERTIES LINK_INTERFACE_MULTIPLICITY 3)
synod_module(bolt src/bolt synod_base)
synod_module(journal src/journal synod_base)
synod_module(replica src/replica synod_consensus synod_machine synod_journal synod_base)
file(GLOB local_sources CONFIGURE_DEPENDS src/service/local/*.c src/service/*/local/*.c)
add_library(synod_local STATIC ${local_sources})
target_link_libraries(synod_local PUBLIC synod_replica synod_service)
synod_module(net src/net synod_base PkgConfig::UV PkgConfig::SSL PkgConfig::CRYPTO)
synod_module(world src/world synod_net synod_base PkgConfig::UV)
synod_module(monitor src/monitor synod_local synod_plan PkgConfig::UV PkgConfig::JANSSON)
synod_module(protobuf src/protobuf synod_base synod_proto)
synod_module(backup src/backup synod_bolt synod_machine synod_protobuf synod_world PkgConfig::CRYPTO PkgConfig::ZLIB)
synod_module(front_server src/front/server synod_net synod_local synod_world PkgConfig::UV PkgConfig::CRYPTO PkgConfig::JANSSON)
target_link_libraries(synod_front_server PUBLIC ${CRYPT_LIBRARIES})
synod_module(front_http src/front/http synod_front_server)
synod_module(front_pages src/front/pages synod_front_http synod_monitor)
set(dashboard src/front/pages/dashboard)
set(scripts elements survey cluster api actions list panel difference editor stores history jobs queues locks sessions catalog load space main)
list(TRANSFORM scripts REPLACE ".+" "${dashboard}/\\0.js")
synod_embed(synod_front_pages dashboard_page ${dashboard}/index.html)
synod_embed(synod_front_pages dashboard_style ${dashboard}/style.css ${dashboard}/data.css ${dashboard}/top.css)
synod_embed(synod_front_pages dashboard_script ${scripts})
synod_module(front_grpc src/front/grpc synod_front_pages synod_protobuf PkgConfig::NGHTTP2 PkgConfig::ZLIB)
synod_module(front_etcd src/front/etcd synod_front_grpc synod_replica synod_backup)
synod_module(front_synod src/front/synod synod_front_etcd)
synod_module(front_redis src/front/redis synod_front_server)
synod_module(front_zookeeper src/front/zookeeper synod_front_pages PkgConfig::GSASL)
if(SYNOD_KERBEROS)
    pkg_check_modules(GSSAPI mit-krb5-gssapi)
endif()
if(SYNOD_KERBEROS AND GSSAPI_FOUND) # only the headers: the library is loaded at run time
    target_compile_definitions(synod_front_zookeeper PRIVATE HAVE_KERBEROS)
    target_compile_options(synod_front_zookeeper PRIVATE ${GSSAPI_CFLAGS})
endif()
synod_module(front_consul src/front/consul synod_front_etcd)
target_link_libraries(synod_front_consul PUBLIC ${RESOLV_LIBRARIES})
synod_module(member src/member synod_front_consul synod_front_zookeeper synod_front_redis synod_front_synod synod_compress synod_world)
synod_module(client src/client synod_net synod_proto PkgConfig::NGHTTP2) # libsynod for others is made in packaging/
target_include_directories(synod_client PUBLIC include)

synod_module(terminal src/terminal synod_base PkgConfig::YAML)
synod_module(proxy src/proxy synod_front_synod synod_client synod_world)
synod_module(roster src/roster synod_client synod_terminal PkgConfig::JANSSON)
synod_module(session src/session synod_roster)
synod_module(archive src/archive synod_member synod_session synod_world PkgConfig::ZSTD PkgConfig::CRYPTO PkgConfig::EXPAT PkgConfig::JANSSON)
synod_module(agent src/agent synod_front_consul synod_terminal synod_world)
synod_module(deploy src/deploy synod_archive synod_backup synod_session)
synod_embed(synod_deploy install_script src/deploy/install.sh)
synod_module(migrate src/migrate synod_session synod_machine synod_compress synod_world)
target_link_libraries(synod_migrate PUBLIC PkgConfig::ZLIB ${SNAPPY_LINK}) # for ZooKeeper's compressed snapshots
synod_module(undo src/undo synod_archive synod_session)
synod_module(cli src/cli synod_deploy synod_migrate synod_undo synod_agent synod_archive synod_proxy synod_plan synod_member)
target_link_libraries(synod_cli PUBLIC ${RESOLV_LIBRARIES}) # for --discovery-srv
# The commit has a file of its own, so a new commit costs only a link.
set(commit_source ${PROJECT_BINARY_DIR}/embedded/commit.c)
add_custom_target(commit BYPRODUCTS ${commit_source} VERBATIM
    COMMAND ${CMAKE_COMMAND} -DSOURCE=${commit_source} -P ${PROJECT_SOURCE_DIR}/script/commit.cmake)
add_executable(synod src/cli/main.c ${commit_source})
add_dependencies(synod commit)
target_link_libraries(synod PRIVATE synod_cli)

add_compile_options(-fno-lto) # what follows is not part of the program
synod_module(transcript lab/transcript synod_consensus synod_base)
synod_module(check lab/check synod_base)
synod_module(sim lab/sim synod_check synod_monitor synod_local synod_base)
synod_module(explore lab/explore synod_replica synod_base)
synod_module(learn lab/learn synod_transcript synod_sim synod_terminal synod_front_http synod_net)

# The lessons, their page, the glossary, and every source file that a lesson points to.
file(GLOB taught RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS lab/learn/stories/*.txt lab/learn/page/*)
foreach(file ${taught})
    set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
    file(STRINGS ${file} links REGEX "^source: ")
    list(TRANSFORM links REPLACE "^source: ([^ ]+).*" "\\1")
    list(APPEND taught ${links})
endforeach()
list(REMOVE_DUPLICATES taught)
synod_embed(synod_learn learn_files NAMED ${taught} doc/glossary.md)

file(GLOB lab_sources CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/lab/*.c)
add_executable(synod-lab ${lab_sources})
target_link_libraries(synod-lab PRIVATE synod_learn synod_sim synod_explore synod_check synod_replica synod_world m)

set(BUILD_TESTING AUTO CACHE STRING "build the tests and benchmarks: ON, OFF, or AUTO (if cmocka is installed)")
if(BUILD_TESTING)
    pkg_check_modules(CMOCKA IMPORTED_TARGET cmocka)
    enable_testing()
    if(CMOCKA_FOUND)
        add_subdirectory(test)
        add_subdirectory(bench)
    elseif(NOT BUILD_TESTING STREQUAL "AUTO")
        message(FATAL_ERROR "the tests need cmocka: run `script/deps test`, or configure with -DBUILD_TESTING=OFF")
    endif()
    add_subdirectory(test/suites)
endif()
add_subdirectory(packaging)
# MIT Kerberos cannot be linked statically. This object, compiled without it, replaces the one in the module's archive.
target_sources(synod-static PRIVATE ${PROJECT_SOURCE_DIR}/src/front/zookeeper/kerberos.c)
