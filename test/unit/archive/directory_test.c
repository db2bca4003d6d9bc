/* The bucket in a directory, on the real file system. */
#include "archive/bucket/bucket.h"
#include "test.h"

#include <fcntl.h>
#include <ftw.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/resource.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <unistd.h>

static char home[64], message[1024], names[1024];
static struct text error;
static struct bucket *bucket;

static int enter(void **state)
{
    (void)state;
    snprintf(home, sizeof home, "/tmp/synod-bucket-XXXXXX");
    assert_non_null(mkdtemp(home));
    assert_int_equal(chdir(home), 0);
    error = text_of(message, sizeof message);
    bucket = bucket_open(&(struct bucket_config){"new/root", .create = true}, &error);
    assert_non_null(bucket);
    assert_int_equal(access("new", F_OK), -1);
    assert_true(bucket_make(bucket, &error));
    return 0;
}

static int remove_one(const char *path, const struct stat *status, int kind, struct FTW *walk)
{
    (void)status, (void)kind, (void)walk;
    return remove(path);
}

static int leave(void **state)
{
    (void)state;
    bucket_close(bucket);
    return nftw(home, remove_one, 8, FTW_DEPTH | FTW_PHYS);
}

static void expect_error(const char *part)
{
    if (strstr(message, part) == NULL)
        fail_msg("\"%s\" lacks \"%s\"", message, part);
    text_cut(&error, 0);
}

static enum bucket_result put(const char *name, const char *content)
{
    return bucket_create(bucket, name, bytes_text(content), &error);
}

static bool collect(void *owner, const char *name)
{
    text_print(owner, "%s ", name);
    return strcmp(name, "m") != 0;
}

static const char *list(const char *folder, const char *after)
{
    struct text text = text_of(names, sizeof names);
    assert_true(bucket_list(bucket, folder, after, collect, &text, &error));
    return names;
}

static void touch(const char *path, time_t modified)
{
    assert_int_equal(close(creat(path, 0600)), 0);
    const struct timespec times[2] = {{.tv_sec = modified}, {.tv_sec = modified}};
    assert_int_equal(utimensat(AT_FDCWD, path, modified == 0 ? NULL : times, 0), 0);
}

static unsigned mode_of(const char *path)
{
    struct stat status;
    return stat(path, &status) == 0 ? status.st_mode & 0777 : 0;
}

static void an_object_is_written_once(void **state)
{
    (void)state;
    char storage[5];
    struct buffer content = buffer_over(storage, sizeof storage);
    assert_int_equal(bucket_get(bucket, "a/b/c", &content, &error), BUCKET_MISSING);
    assert_int_equal(put("a/b/c", "first"), BUCKET_OK);
    assert_int_equal(put("a/b/c", "other"), BUCKET_EXISTS);
    assert_int_equal(bucket_get(bucket, "a/b/c", &content, &error), BUCKET_OK);
    assert_true(bytes_is(buffer_bytes(&content), "first"));
    assert_int_equal(put("empty", ""), BUCKET_OK);
    assert_int_equal(bucket_get(bucket, "empty", &content, &error), BUCKET_OK);
    assert_int_equal(content.size, 0);
    assert_int_equal(put("large", "123456"), BUCKET_OK);
    assert_int_equal(bucket_get(bucket, "large", &content, &error), BUCKET_FAILED);
    expect_error("over 5 bytes");
    assert_int_equal(bucket_peek(bucket, "large", &content, &error), BUCKET_OK);
    assert_true(bytes_is(buffer_bytes(&content), "12345"));
    assert_int_equal(bucket_peek(bucket, "none", &content, &error), BUCKET_MISSING);
    assert_null(bucket_server(bucket));
    assert_int_equal(mode_of("new/root/a/b/c"), 0600);
    assert_int_equal(mode_of("new/root/a/b"), 0700);
    assert_int_equal(mode_of("new/root"), 0700);
}

static void lists_are_in_the_order_of_whole_names(void **state)
{
    (void)state;
    const char *const all[] = {"z", "a0", "a/b/c", "a-b", "a/b-", "a/c", "m"};
    for (size_t i = 0; i < COUNT_OF(all); i++)
        assert_int_equal(put(all[i], "x"), BUCKET_OK);
    assert_int_equal(mkdir("new/root/lost+found", 0), 0);
    assert_int_equal(mkfifo("new/root/fifo", 0600), 0);
    assert_int_equal(symlink("nowhere", "new/root/dangling"), 0);
    touch("new/root/a/.DS_Store", 0);
    assert_string_equal(list("", NULL), "a-b a/b- a/b/c a/c a0 m ");
    assert_string_equal(list("a/", NULL), "a/b- a/b/c a/c ");
    assert_string_equal(list("a/", "a/b/b"), "a/b/c a/c ");
    assert_string_equal(list("", "a/b/c"), "a/c a0 m ");
    assert_string_equal(list("", "m"), "z ");
    assert_string_equal(list("none/", NULL), "");
}

static void empty_folders_and_old_temporary_files_are_removed(void **state)
{
    (void)state;
    touch("new/root/.synod-tmp-killed", 1);
    touch("new/root/.synod-tmp-active", 0);
    touch("new/root/.foreign", 1);
    assert_int_equal(put("a/b/c", "x"), BUCKET_OK);
    assert_int_equal(put("a/d", "x"), BUCKET_OK);
    assert_int_equal(mode_of("new/root/.synod-tmp-killed"), 0);
    assert_int_equal(mode_of("new/root/.synod-tmp-active"), 0600);
    assert_int_equal(mode_of("new/root/.foreign"), 0600);
    assert_true(bucket_remove(bucket, "a/b/c", &error));
    assert_true(bucket_remove(bucket, "a/b/c", &error));
    assert_int_equal(mode_of("new/root/a/b"), 0);
    assert_string_equal(list("", NULL), "a/d ");
    assert_true(bucket_remove(bucket, "a/d", &error));
    assert_int_equal(mode_of("new/root/a"), 0);
}

static void a_failed_write_leaves_nothing(void **state)
{
    (void)state;
    struct rlimit usual;
    assert_int_equal(getrlimit(RLIMIT_FSIZE, &usual), 0);
    signal(SIGXFSZ, SIG_IGN);
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &(struct rlimit){3, usual.rlim_max}), 0);
    enum bucket_result result = put("a/b", "too long");
    assert_int_equal(setrlimit(RLIMIT_FSIZE, &usual), 0);
    assert_int_equal(result, BUCKET_FAILED);
    expect_error("cannot write new/root/a/b: file too large");
    assert_int_equal(rmdir("new/root"), 0);
}

static void a_vanished_directory_is_not_an_empty_archive(void **state)
{
    (void)state;
    char storage[1];
    struct buffer content = buffer_over(storage, sizeof storage);
    assert_int_equal(rmdir("new/root"), 0);
    assert_int_equal(bucket_get(bucket, "a", &content, &error), BUCKET_FAILED);
    expect_error("its disk is mounted");
    assert_false(bucket_list(bucket, "", NULL, collect, NULL, &error));
    assert_false(bucket_remove(bucket, "a", &error));
    assert_int_equal(put("a/b", "x"), BUCKET_FAILED);
    assert_int_equal(mode_of("new/root"), 0);
}

/* Returns how many names it has won. Meanwhile, a shared folder keeps coming and going. */
static int race(const char *own)
{
    int won = 0;
    for (int i = 0; i < 20; i++) {
        char name[32];
        snprintf(name, sizeof name, "race/%d/object", i);
        enum bucket_result result = put(name, own);
        if (result == BUCKET_FAILED || put(own, "x") != BUCKET_OK ||
            !bucket_remove(bucket, own, &error))
            return 100;
        won += result == BUCKET_OK;
    }
    return won;
}

static void of_two_processes_one_wins(void **state)
{
    (void)state;
    pid_t child = fork();
    if (child == 0)
        _exit(race("shared/folder/child"));
    int won = race("shared/folder/parent"), status;
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(won + WEXITSTATUS(status), 20);
}

static void bad_locations_are_refused(void **state)
{
    (void)state;
    const char *const urls[] = {"gs://x", "http://user:secret@x", "s3:/x", "file:///x", ""};
    for (size_t i = 0; i < COUNT_OF(urls); i++) {
        assert_null(bucket_open(&(struct bucket_config){urls[i], .create = true}, &error));
        assert_null(strstr(message, "secret"));
        expect_error("a directory or s3://BUCKET/PREFIX");
    }
    assert_null(bucket_open(&(struct bucket_config){.location = "missing"}, &error));
    expect_error("cannot open the archive missing/: no such file");
    touch("file", 0);
    assert_null(bucket_open(&(struct bucket_config){"file", .create = true}, &error));
    expect_error("not a directory");
}

int main(void)
{
#define TEST(name) cmocka_unit_test_setup_teardown(name, enter, leave)
    const struct CMUnitTest tests[] = {
        TEST(an_object_is_written_once),
        TEST(lists_are_in_the_order_of_whole_names),
        TEST(empty_folders_and_old_temporary_files_are_removed),
        TEST(a_failed_write_leaves_nothing),
        TEST(a_vanished_directory_is_not_an_empty_archive),
        TEST(of_two_processes_one_wins),
        TEST(bad_locations_are_refused),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
