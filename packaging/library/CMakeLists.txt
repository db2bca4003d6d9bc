# libsynod for other programs: src/client with the little that it needs, and no name but the header's.
set(src ${PROJECT_SOURCE_DIR}/src)
get_target_property(sources synod_client SOURCES)
set(messages ${proto_sources})
list(FILTER messages INCLUDE REGEX "/(etcd_[a-z]+|synod_lock|synod_shard|synod_stream)\\.pb-c\\.c$")
set_source_files_properties(${messages} PROPERTIES COMPILE_OPTIONS -w)
add_library(library_objects OBJECT ${sources} ${messages} ${src}/net/address.c ${src}/net/tls.c ${src}/net/verify.c
    ${src}/net/chain.c ${src}/net/pem.c ${src}/net/key_store.c
    ${src}/base/bytes.c ${src}/base/duration.c ${src}/base/hash.c ${src}/base/status.c ${src}/base/text.c
    ${src}/base/unicode.c ${src}/base/buffer.c ${src}/base/mem.c)
add_dependencies(library_objects synod_proto)
target_include_directories(library_objects PRIVATE ${PROJECT_SOURCE_DIR}/include ${generated})
target_compile_options(library_objects PRIVATE -fPIC -fvisibility=hidden -ffunction-sections -fdata-sections)

# Before 1.0, every minor version may change the structures. nodelete: the lookup of a name may outlive its client.
add_library(library_shared SHARED $<TARGET_OBJECTS:library_objects>)
target_link_libraries(library_shared PRIVATE PkgConfig::NGHTTP2 PkgConfig::PROTOBUFC PkgConfig::SSL PkgConfig::CRYPTO)
# The soname never changes: every release keeps the ABI of 0.2.
set_target_properties(library_shared PROPERTIES OUTPUT_NAME synod VERSION ${PROJECT_VERSION}
    SOVERSION 0.2 LINK_OPTIONS "-Wl,--gc-sections,-z,defs,-z,relro,-z,now,-z,nodelete")

# An archive has no hidden names, but a single object has local ones.
add_custom_command(OUTPUT synod.o
    COMMAND ${CMAKE_LINKER} -r -o synod.o $<TARGET_OBJECTS:library_objects>
    COMMAND ${CMAKE_OBJCOPY} --localize-hidden --strip-debug synod.o
    DEPENDS library_objects $<TARGET_OBJECTS:library_objects> COMMAND_EXPAND_LISTS VERBATIM)
add_library(library_static STATIC synod.o)
set_target_properties(library_static PROPERTIES OUTPUT_NAME synod LINKER_LANGUAGE C)

# What is installed finds its other parts wherever the prefix is.
file(RELATIVE_PATH lib_to_include ${CMAKE_INSTALL_FULL_LIBDIR} ${CMAKE_INSTALL_FULL_INCLUDEDIR})
configure_file(synod.pc.in synod.pc @ONLY)
configure_file(synod.py synod.py @ONLY)
install(TARGETS library_shared library_static)
install(FILES ${PROJECT_SOURCE_DIR}/include/synod.h TYPE INCLUDE)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/synod.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/synod.py DESTINATION lib/python3/dist-packages)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/examples/c DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)
