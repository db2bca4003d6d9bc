set(suites ${root}/test/suites)
string(COMPARE EQUAL "$ENV{SYNOD_TEST_LEVEL}" nightly is_nightly)

# Each engine has a directory.
file(GLOB engines RELATIVE ${root}/src/consensus ${root}/src/consensus/*)
list(FILTER engines EXCLUDE REGEX "\\.|^shared$")

# register(SUITE.NAME LEVEL [ALL_CORES | CLUSTER] [AFTER test...] [AREAS label...] [ENV variable=value...] COMMAND word...)
#
# The labels are the suite, the level and the areas. AFTER names builds, which CTest adds to any selection that needs them.
# The level ci is a part of the level normal.
function(register name level)
    cmake_parse_arguments(PARSE_ARGV 2 test "ALL_CORES;CLUSTER" "" "AFTER;AREAS;ENV;COMMAND")
    string(REGEX REPLACE " +(--)?" "." name "${name}")
    string(REGEX MATCH "^[a-z]+" suite ${name})
    get_property(taken GLOBAL PROPERTY "registered ${name}")
    if(taken)
        message(FATAL_ERROR "two tests have the name ${name}")
    endif()
    set_property(GLOBAL PROPERTY "registered ${name}" TRUE)

    set(kind cluster)
    if(test_ALL_CORES)
        set(kind compute)
        set(resources cores:${cores})
    elseif(NOT test_CLUSTER)
        set(kind compute)
        set(resources cores:1)
    elseif(NOT is_nightly OR DEFINED ENV{SYNOD_TEST_ONCE})
        set(resources clusters:2)
    else() # long campaigns run one at a time, because they report figures
        set(resources clusters:${cluster_slots})
    endif()
    add_test(${name} ${suites}/run ${name} ${kind} ${test_COMMAND})
    string(REGEX REPLACE "^ci$" "ci;normal" levels ${level})
    set(labels ${suite} ${levels} ${test_AREAS})
    set_tests_properties(${name} PROPERTIES LABELS "${labels}" RESOURCE_GROUPS ${resources} WORKING_DIRECTORY ${root}
        ENVIRONMENT "${test_ENV}" FIXTURES_REQUIRED "${test_AFTER}" SKIP_RETURN_CODE 77)
    if(test_CLUSTER OR NOT suite MATCHES "^[at]san$") # ctest --timeout is meant for unit tests
        set_tests_properties(${name} PROPERTIES TIMEOUT 604800)
    endif()

    if(level STREQUAL "nightly" AND NOT is_nightly AND NOT suite MATCHES "^(build|clang|tsan|fresh)$")
        set_tests_properties(${name} PROPERTIES DISABLED TRUE)
    endif()
    # These suites can reach their nightly time limit. The seed orders their tests, so that it does not always cut the same.
    set(limited planted explore system)
    list(FIND limited ${suite} rank)
    if(is_nightly AND rank GREATER_EQUAL 0 AND NOT "other-engines" IN_LIST test_AREAS)
        math(EXPR rank "${rank} + 1")
    endif()
    if(is_nightly AND rank GREATER 0)
        string(MD5 hash "$ENV{SYNOD_TEST_SEED} ${name}")
        string(SUBSTRING ${hash} 0 3 hash)
        math(EXPR cost "0x${rank}${hash}")
        set_tests_properties(${name} PROPERTIES COST ${cost})
    endif()
endfunction()
