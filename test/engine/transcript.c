/* Runs transcripts: files of commands, each followed by what the engines are expected to do. See
 * lab/transcript/README.md.
 *
 *     engine_transcript [--rewrite] FILE|DIRECTORY...
 *
 * Invariant: --rewrite changes expectations and nothing else, and makes neither an error
 * nor a violation pass. */
#include "transcript/player.h"

#include <dirent.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>

#define DIFF_MAX 400

struct lines {
    char **at;
    uint32_t count;
};

static void lines_add(struct lines *lines, const char *text, size_t size)
{
    lines->at = realloc(lines->at, (lines->count + 1) * sizeof *lines->at);
    lines->at[lines->count++] = strndup(text, size);
}

static void lines_split(struct lines *lines, const char *text)
{
    while (*text != '\0') {
        size_t size = strcspn(text, "\n");
        lines_add(lines, text, size);
        text += text[size] == '\n' ? size + 1 : size;
    }
}

static void lines_free(struct lines *lines)
{
    for (uint32_t i = 0; i < lines->count; i++)
        free(lines->at[i]);
    free(lines->at);
    *lines = (struct lines){0};
}

static char *read_all(const char *path)
{
    FILE *file = fopen(path, "r");
    if (file == NULL)
        return NULL;
    char *text = NULL;
    size_t size = 0;
    ssize_t got = getdelim(&text, &size, '\0', file);
    fclose(file);
    if (got >= 0)
        return text;
    free(text);
    return strdup("");
}

/* What is common to both keeps its place; the rest is marked by the side that has it. */
static void diff_print(const struct lines *wanted, const struct lines *found)
{
    static uint16_t common[DIFF_MAX + 1][DIFF_MAX + 1];
    uint32_t a = wanted->count < DIFF_MAX ? wanted->count : DIFF_MAX;
    uint32_t b = found->count < DIFF_MAX ? found->count : DIFF_MAX;
    memset(common, 0, sizeof common);
    for (uint32_t i = a; i > 0; i--)
        for (uint32_t j = b; j > 0; j--) {
            uint16_t down = common[i][j - 1];
            uint16_t right = common[i - 1][j];
            common[i - 1][j - 1] = down > right ? down : right;
            if (strcmp(wanted->at[i - 1], found->at[j - 1]) == 0)
                common[i - 1][j - 1] = (uint16_t)(common[i][j] + 1);
        }
    for (uint32_t i = 0, j = 0; i < a || j < b;) {
        if (i < a && j < b && strcmp(wanted->at[i], found->at[j]) == 0) {
            printf("      %s\n", wanted->at[i]);
            i++;
            j++;
        } else if (j == b || (i < a && common[i + 1][j] >= common[i][j + 1])) {
            printf("    - %s\n", wanted->at[i++]);
        } else {
            printf("    + %s\n", found->at[j++]);
        }
    }
}

static void print_difference(struct story *story, const struct story_step *step)
{
    struct lines wanted = {0};
    struct lines found = {0};
    lines_split(&wanted,
                story_text(story, "%.*s", (int)step->wanted.size, (const char *)step->wanted.data));
    lines_split(&found, step->found);
    printf("  %s:%u: expected (-), happened (+)\n", story->name, step->line);
    diff_print(&wanted, &found);
    lines_free(&found);
    lines_free(&wanted);
}

static bool rewrite_file(const struct story *story)
{
    FILE *file = fopen(story->name, "w");
    if (file == NULL)
        return false;
    const char *rest = story->text;
    for (const struct story_step *step = story->steps; step < story->steps + story->count; step++) {
        if (!transcript_differs(step))
            continue;
        const char *wanted = (const char *)step->wanted.data;
        fprintf(file, "%.*s%s%s", (int)(wanted - rest), rest, wanted[-1] == '\n' ? "" : "\n",
                step->found);
        rest = wanted + step->wanted.size;
    }
    fputs(rest, file);
    return fclose(file) == 0;
}

/* Returns true if it passed, or could be rewritten so that it does. */
static bool transcript_run(const char *path, bool rewrite)
{
    char *text = read_all(path);
    if (text == NULL) {
        printf("%s: cannot be read\n", path);
        return false;
    }
    struct story *story = transcript_play(path, bytes_text(text));
    bool differs = false;
    for (uint32_t i = 0; i < story->count; i++) {
        if (transcript_differs(&story->steps[i])) {
            print_difference(story, &story->steps[i]);
            differs = true;
        }
    }
    if (story->error != NULL)
        printf("  %s\n", story->error);
    bool passed = (!differs || (rewrite && rewrite_file(story))) && story->error == NULL;
    story_free(story);
    free(text);
    return passed;
}

struct tally {
    bool rewrite;
    uint32_t passed;
    uint32_t failed;
};

static int only_transcripts(const struct dirent *entry)
{
    size_t size = strlen(entry->d_name);
    return entry->d_name[0] != '.' && (size < 4 || strchr(entry->d_name, '.') == NULL ||
                                       strcmp(entry->d_name + size - 4, ".txt") == 0);
}

static void run_path(struct tally *tally, const char *path)
{
    struct stat status;
    if (stat(path, &status) == 0 && S_ISDIR(status.st_mode)) {
        struct dirent **entries = NULL;
        int count = scandir(path, &entries, only_transcripts, alphasort);
        for (int i = 0; i < count; i++) {
            char inside[4096];
            snprintf(inside, sizeof inside, "%s/%s", path, entries[i]->d_name);
            run_path(tally, inside);
            free(entries[i]);
        }
        free(entries);
        return;
    }
    bool passed = transcript_run(path, tally->rewrite);
    printf("%s %s\n", passed ? "[       OK ]" : "[  FAILED  ]", path);
    tally->passed += passed ? 1 : 0;
    tally->failed += passed ? 0 : 1;
}

int main(int count, char **arguments)
{
    struct tally tally = {0};
    for (int i = 1; i < count; i++) {
        if (strcmp(arguments[i], "--rewrite") == 0)
            tally.rewrite = true;
        else
            run_path(&tally, arguments[i]);
    }
    printf("%u passed, %u failed\n", tally.passed, tally.failed);
    return tally.failed == 0 && tally.passed > 0 ? 0 : 1;
}
