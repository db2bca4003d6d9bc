# Reads CTest's JUnit report and the tests' logs. Prints the counts of each suite, then every skip and failure, then the totals.
# A test counts once, unless its log counts cmocka functions, simulated seeds or planted bugs.

function skip(what) {
    skipped[suite]++
    notes = notes "skipped " what "\n"
}

function read_log(file,    line, words, running, reason, functions, count) {
    count = 1
    while ((getline line < file) > 0) {
        split(line, words, " ")
        if (line ~ /^\[==========\]/ && !functions)
            count = 0
        else if (line ~ /\[ RUN      \]/) {
            running = substr(line, index(line, "[ RUN") + 13)
            reason = "no reason given"
        } else if (line ~ /\[       OK \]/)
            count = ++functions
        else if (line ~ /^SKIPPED: / && running == "")
            skip(name ": " substr(line, 10))
        else if (line ~ /^SKIPPED: /)
            reason = substr(line, 10)
        else if (line ~ /^\[  SKIPPED \]/ && running != "" && substr(line, 14) == running) {
            skip(name ": " running ": " reason)
            running = "" # cmocka lists it again at the end
        } else if (name ~ /^(sim\.runs|planted)/ && line ~ /^[0-9]+ (passed|caught|oracles needed), /)
            count = words[1]
    }
    close(file)
    return count
}

/^\t<testcase / {
    split($0, quoted, "\"")
    name = quoted[2]
    suite = substr(name, 1, index(name, ".") - 1)
    if (!(suite in seconds))
        suites[++suite_count] = suite
    seconds[suite] += quoted[6]
    status = quoted[8]
}

/^\t\t<skipped message="SKIP_RETURN_CODE/ { status = "skipped" }

/^\t<\/testcase>/ {
    file = ENVIRON["SYNOD_TEST_LOGS"] "/" name ".log"
    count = status ~ /^(run|fail|skipped)$/ ? read_log(file) : 0
    if (status == "run")
        passed[suite] += count
    else if (status != "skipped") {
        failed[suite]++
        failures = failures "FAILED " name ": " (status == "fail" ? file : "it did not run") "\n"
    }
}

END {
    for (i = 1; i <= suite_count; i++) {
        suite = suites[i]
        printf "%-8s %5d passed %4d failed %4d skipped %5d s\n", suite, passed[suite], failed[suite], skipped[suite], seconds[suite]
        all_passed += passed[suite]
        all_failed += failed[suite]
        all_skipped += skipped[suite]
    }
    if (all_passed + all_failed + all_skipped == 0) {
        failures = "No test matches at this level. -N and --print-labels list its names and labels.\n" \
            "The levels --full, --slow and --nightly have more tests.\n"
        all_failed = 1
    }
    printf "%s%s%d passed, %d failed, %d skipped\n", notes, failures, all_passed, all_failed, all_skipped
    exit all_failed > 0
}
