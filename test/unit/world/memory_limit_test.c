/* Control groups as files below a folder: both versions, nested, and seen from a container. */
#include "test.h"
#include "world/real.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#define MIB (UINT64_C(1024) * 1024)

static char root[] = "/tmp/synod-memory-XXXXXX";

/* Writes the file, and makes the folders above it. */
static void file(const char *name, const char *content)
{
    char path[512];
    (void)snprintf(path, sizeof path, "%s%s", root, name);
    for (char *slash = strchr(path + strlen(root) + 1, '/'); slash != NULL;
         slash = strchr(slash + 1, '/')) {
        *slash = '\0';
        (void)mkdir(path, 0700);
        *slash = '/';
    }
    FILE *out = fopen(path, "w");
    assert_non_null(out);
    assert_true(fputs(content, out) >= 0);
    assert_int_equal(fclose(out), 0);
}

static int setup(void **state)
{
    (void)state;
    memcpy(strrchr(root, '-') + 1, "XXXXXX", 6);
    return mkdtemp(root) == NULL;
}

static int teardown(void **state)
{
    char command[sizeof root + 16];
    (void)state;
    (void)snprintf(command, sizeof command, "rm -r %s", root);
    return system(command);
}

static void without_groups_it_is_the_machine(void **state)
{
    (void)state;
    uint64_t machine = (uint64_t)sysconf(_SC_PHYS_PAGES) * (uint64_t)sysconf(_SC_PAGESIZE);
    assert_int_equal(memory_limit(root), machine);
    file("/proc/self/cgroup", "0::/a\n");
    file("/sys/fs/cgroup/a/memory.max", "max\n");
    assert_int_equal(memory_limit(root), machine);
}

static void the_least_of_the_groups_above_counts(void **state)
{
    (void)state;
    file("/proc/self/cgroup", "0::/a/b/c\n");
    file("/sys/fs/cgroup/a/memory.max", "104857600\n");
    file("/sys/fs/cgroup/a/b/memory.max", "209715200\n");
    file("/sys/fs/cgroup/a/b/c/memory.max", "max\n");
    assert_int_equal(memory_limit(root), 100 * MIB);
}

static void throttling_begins_at_the_lower_of_both_limits(void **state)
{
    (void)state;
    file("/proc/self/cgroup", "0::/a/b\n");
    file("/sys/fs/cgroup/a/b/memory.max", "209715200\n");
    file("/sys/fs/cgroup/a/b/memory.high", "max\n");
    assert_int_equal(memory_unthrottled(root), 200 * MIB);
    file("/sys/fs/cgroup/a/memory.high", "104857600\n");
    assert_int_equal(memory_unthrottled(root), 100 * MIB);
    assert_int_equal(memory_limit(root), 200 * MIB);
}

static void version_1_names_its_controllers(void **state)
{
    (void)state;
    file("/proc/self/cgroup", "5:cpu,cpuacct:/b\n4:hugetlb,memory:/a\n0::/\n");
    file("/sys/fs/cgroup/memory/memory.limit_in_bytes", "9223372036854771712\n");
    file("/sys/fs/cgroup/memory/a/memory.limit_in_bytes", "104857600\n");
    file("/sys/fs/cgroup/memory/b/memory.limit_in_bytes", "1048576\n");
    assert_int_equal(memory_limit(root), 100 * MIB);
}

static void a_container_finds_its_own_limit_at_the_top(void **state)
{
    (void)state;
    file("/proc/self/cgroup", "0::/system.slice/docker-0123.scope\n");
    file("/sys/fs/cgroup/memory.max", "104857600\n");
    assert_int_equal(memory_limit(root), 100 * MIB);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(without_groups_it_is_the_machine, setup, teardown),
        cmocka_unit_test_setup_teardown(the_least_of_the_groups_above_counts, setup, teardown),
        cmocka_unit_test_setup_teardown(throttling_begins_at_the_lower_of_both_limits, setup,
                                        teardown),
        cmocka_unit_test_setup_teardown(version_1_names_its_controllers, setup, teardown),
        cmocka_unit_test_setup_teardown(a_container_finds_its_own_limit_at_the_top, setup,
                                        teardown),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
