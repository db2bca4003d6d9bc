/* Whole files: their modes, and what a failed write leaves behind. */
#include "test.h"
#include "world/file_sync.h"

#include <errno.h>
#include <signal.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <unistd.h>

static void expect_file(int directory, const char *contents, mode_t mode)
{
    char found[16] = "";
    struct stat status;
    int file = openat(directory, "file", O_RDONLY);
    assert_int_equal(read(file, found, sizeof found - 1), strlen(contents));
    assert_string_equal(found, contents);
    assert_int_equal(fstat(file, &status), 0);
    assert_int_equal(status.st_mode & 0777, mode);
    close(file);
    assert_int_equal(faccessat(directory, "new", F_OK, 0), -1);
}

/* Returns the errno of a replacement that the file size limit interrupts. */
static int replace_with_too_much(int directory)
{
    struct rlimit usual;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){2, usual.rlim_max}), 0);
    int error = file_replace(directory, "new", "file", bytes_text("three"), 0600) ? 0 : errno;
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
    return error;
}

static void a_file_is_replaced_whole_or_not_at_all(void **state)
{
    (void)state;
    char path[] = "/tmp/synod-file-XXXXXX";
    assert_non_null(mkdtemp(path));
    int directory = open(path, O_RDONLY | O_DIRECTORY);
    umask(077);
    assert_true(file_create(directory, "file", bytes_text("one")));
    assert_false(file_create(directory, "file", bytes_text("two")));
    assert_int_equal(errno, EEXIST);
    expect_file(directory, "one", 0600);

    assert_true(file_create(directory, "new", bytes_text("left by a crash")));
    assert_true(file_replace(directory, "new", "file", bytes_text("two"), 0644));
    expect_file(directory, "two", 0644);
    assert_int_equal(replace_with_too_much(directory), EFBIG);
    expect_file(directory, "two", 0644);

    assert_true(sync_directory(AT_FDCWD, path));
    assert_false(sync_directory(directory, "file"));
    assert_int_equal(unlinkat(directory, "file", 0), 0);
    close(directory);
    assert_int_equal(rmdir(path), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_file_is_replaced_whole_or_not_at_all)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
