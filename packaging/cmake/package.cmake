# Installs the files that find_package(synod) reads.
include(CMakePackageConfigHelpers)

set(destination ${CMAKE_INSTALL_LIBDIR}/cmake/synod)
configure_package_config_file(${CMAKE_CURRENT_LIST_DIR}/synod-config.cmake.in synod-config.cmake
    INSTALL_DESTINATION ${destination} PATH_VARS CMAKE_INSTALL_LIBDIR CMAKE_INSTALL_INCLUDEDIR NO_CHECK_REQUIRED_COMPONENTS_MACRO)
file(GENERATE OUTPUT package/synod-config.cmake INPUT ${CMAKE_CURRENT_BINARY_DIR}/synod-config.cmake)
# Every release keeps the API and ABI of the earlier ones.
write_basic_package_version_file(package/synod-config-version.cmake COMPATIBILITY AnyNewerVersion)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/package/synod-config.cmake
    ${CMAKE_CURRENT_BINARY_DIR}/package/synod-config-version.cmake DESTINATION ${destination})
