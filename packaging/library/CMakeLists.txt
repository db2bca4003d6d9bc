# libsynod for other programs: src/client with the little that it needs, and no name but the header's.
include(${CMAKE_CURRENT_SOURCE_DIR}/shared.cmake)
add_dependencies(library_objects synod_proto)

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
install(TARGETS library_shared library_static)
install(FILES ${PROJECT_SOURCE_DIR}/include/synod.h TYPE INCLUDE)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/synod.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/examples/c DESTINATION ${CMAKE_INSTALL_DOCDIR}/examples)

# The Python package uses the installed library and header. Python prefers it to the synod.py of an earlier release.
set(python_packages lib/python3/dist-packages)
set(python_package ${CMAKE_INSTALL_PREFIX}/${python_packages}/synod)
file(RELATIVE_PATH python_library ${python_package} ${CMAKE_INSTALL_FULL_LIBDIR}/libsynod.so.${PROJECT_VERSION})
file(RELATIVE_PATH python_header ${python_package} ${CMAKE_INSTALL_FULL_INCLUDEDIR}/synod.h)
configure_file(${root}/python/build.json.in build.json @ONLY)
install(DIRECTORY ${root}/python/synod DESTINATION ${python_packages} PATTERN __pycache__ EXCLUDE)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/build.json DESTINATION ${python_packages}/synod)
