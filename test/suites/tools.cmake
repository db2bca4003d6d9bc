# The suites that need developers' tools or further build trees: linters, sanitizers, fuzzing and planted bugs.
file(RELATIVE_PATH relative_tree ${root} ${tree})
if(NOT relative_tree MATCHES "^build/") # not a preset's tree
    return()
endif()

# build_fixture(NAME LEVEL PRESET [target...])
function(build_fixture name level)
    register(${name} ${level} ALL_CORES COMMAND ${suites}/build ${ARGN})
    set_tests_properties(${name} PROPERTIES FIXTURES_SETUP ${name})
endfunction()

execute_process(COMMAND ${root}/script/lint --list OUTPUT_VARIABLE steps RESULT_VARIABLE failed ERROR_QUIET)
string(REGEX MATCHALL "[a-z]+" steps "${steps}")
if(failed OR NOT steps)
    set(steps unlisted) # fails, and shows why
endif()
list(REMOVE_ITEM steps tidy)
foreach(step ${steps})
    register(lint.${step} ci ENV SYNOD_LINT_BUILD=${relative_tree} COMMAND script/lint ${step})
endforeach()
register(tidy.sources ci ALL_CORES ENV SYNOD_LINT_BUILD=${relative_tree} COMMAND script/lint tidy)

# Under the sanitizers, these take 10 s or more each.
string(JOIN "|" slowest "explore_test|check.(random|every)_test|sim.(run|elections|move)_test|consensus.(engine|cluster)_test"
    "replica.(gap|plan|cluster|polls|sick|slow_link|space|fork|suspicion|readable|standing|join|learner|fairness)_test"
    "replica.(amnesia|rivals|slow_quorum|service_time|distance|raise|ranks|legacy)_test")
set(asan_environment UBSAN_OPTIONS=print_stacktrace=1)
if(NOT is_nightly)
    list(APPEND asan_environment SYNOD_TEST_LEVEL=quick) # the suite unit has the longer campaigns
endif()
foreach(test ${unit_tests})
    string(REPLACE "|" ";" arguments ${test})
    list(POP_FRONT arguments name variable program)
    set(level ci)
    set(area "")
    if(name MATCHES "${slowest}")
        set(level slow)
        set(area lab) # they run the simulator, the model checker or the history checker
    endif()
    register(asan.${name} ${level} AFTER build.asan AREAS ${area} ENV ${asan_environment} ${variable}
        COMMAND env -C build/asan/test ./${program} ${arguments})
    if(name MATCHES "^(world|front_etcd|front_http)\\.") # the modules whose tests have threads
        register(tsan.${name} nightly AFTER build.tsan ENV ${variable} COMMAND env -C build/tsan/test ./${program})
        list(APPEND tsan_programs ${program})
    endif()
endforeach()
build_fixture(build.asan normal asan)
build_fixture(build.tsan nightly tsan synod library_programs ${tsan_programs})
build_fixture(clang.build nightly clang)

register(asan.system.bad_input_test ci CLUSTER AFTER build.asan
    COMMAND ${suites}/system ${root}/build/asan bad_input_test --sanitized)
register(asan.system.library_test normal CLUSTER AFTER build.asan AREAS library
    COMMAND ${suites}/system ${tree} library_test --parts=promises,hunger --programs=build/asan)
register(tsan.system.library_test nightly CLUSTER AFTER build.tsan
    COMMAND ${suites}/system ${tree} library_test --parts=promises --programs=build/tsan)
foreach(run users_test tls_test zookeeper_test redis_test "catchup_test --wiped --megabytes=8"
        "agent_test --part=registrations --part=reboot")
    separate_arguments(run)
    list(GET run 0 name)
    register(tsan.system.${name} nightly CLUSTER AFTER build.tsan COMMAND ${suites}/campaign ${root}/build/tsan races ${run})
    set_tests_properties(tsan.system.${name} PROPERTIES RESOURCE_GROUPS "clusters:2,cores:${cores}")
endforeach()

file(GLOB targets RELATIVE ${root}/test/fuzz ${root}/test/fuzz/*_fuzz.c)
list(TRANSFORM targets REPLACE "\\.c$" "")
build_fixture(build.fuzz nightly fuzz ${targets})
set(preset asan)
if(is_nightly)
    set(preset fuzz) # also guided by comparisons, which would slow all other tests
endif()
foreach(target ${targets})
    register(fuzz.${target} ci AFTER build.${preset} COMMAND ${suites}/campaign ${root}/build/${preset} fuzz ${target})
endforeach()

register(fresh.debian nightly ALL_CORES
    COMMAND sh -c "[ $(id -u) = 0 ] && exec script/fresh || echo 'SKIPPED: it needs root' && exit 77")

if(is_nightly)
    register(sim.traces normal ALL_CORES AFTER build.asan clang.build COMMAND ${campaign} traces asan clang)
    execute_process(COMMAND ${root}/script/planted --list COMMAND cut "-d " -f1 COMMAND xargs -n10
        OUTPUT_VARIABLE batches COMMAND_ERROR_IS_FATAL ANY)
    string(REPLACE "\n" ";" batches "${batches}--oracles")
    foreach(batch ${batches})
        separate_arguments(batch)
        list(GET batch 0 first)
        register("planted ${first}" nightly ALL_CORES AFTER clang.build COMMAND script/planted --no-build ${batch})
    endforeach()
else()
    register(sim.traces ci AFTER build.asan COMMAND ${campaign} traces asan)
    set_tests_properties(sim.traces PROPERTIES COST 1) # it takes long on one core, so it must not start last
    register(planted.sample normal ALL_CORES COMMAND script/planted --sample 12 --build ${relative_tree} --no-build)
endif()
