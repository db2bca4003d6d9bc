/* Aftermaths of a power cut; see states.h.
 *
 * Invariant: sizes stand before sectors in the list of cells, for a file that stayed short
 * has no sectors behind its end. */
#include "states.h"

#include "base/hash.h"
#include "base/status.h"

#include <stdlib.h>
#include <string.h>

#define FOUND_MAX 64 /* names, and files */

struct cell {
    enum change_kind kind;
    uint32_t of; /* in files, or in names */
    uint64_t sector;
    uint32_t versions; /* beside the durable one */
    const struct change *version[VERSIONS_MAX];
    uint64_t hash[VERSIONS_MAX + 1];
};

/* A file that some name may lead to. */
struct found_file {
    const struct disk_file *file;
    uint64_t hash; /* of what is durable */
    uint64_t chosen_hash;
    uint64_t chosen_size;
};

struct found_name {
    const char *text;
    const struct disk_file *durable; /* NULL: none */
    const struct disk_file *chosen;
};

struct states {
    const struct changes *changes;
    struct cell cells[CHANGES_MAX];
    uint32_t count;
    uint8_t choice[CHANGES_MAX]; /* 0: durable */
    struct found_file files[FOUND_MAX];
    uint32_t files_count;
    struct found_name names[FOUND_MAX];
    uint32_t names_count;
    void *owner;
    void (*visit)(void *owner, uint64_t hash);
};

struct states *states_new(void)
{
    return calloc(1, sizeof(struct states));
}

void states_free(struct states *states)
{
    free(states);
}

static uint64_t sector_hash(uint64_t sector, const uint8_t *bytes)
{
    if (bytes[0] == 0 && memcmp(bytes, bytes + 1, DISK_SECTOR - 1) == 0)
        return 0;
    return hash_bytes(hash_u64(sector + 1), bytes_of(bytes, DISK_SECTOR));
}

static uint64_t file_hash(const struct disk_file *file)
{
    uint64_t hash = 0;
    for (uint64_t s = 0; s < file->pages_count * PAGE_SECTORS; s++)
        if (file->pages[s / PAGE_SECTORS].data != NULL)
            hash += sector_hash(s, file_medium(file, s));
    return hash;
}

/* Its place in files; files_count: no name leads to it. */
static uint32_t file_place(const struct states *states, const struct disk_file *file)
{
    uint32_t i = 0;
    while (i < states->files_count && states->files[i].file != file)
        i++;
    return i;
}

static uint32_t name_place(struct states *states, const char *text)
{
    uint32_t i = 0;
    while (i < states->names_count && strcmp(states->names[i].text, text) != 0)
        i++;
    if (i == states->names_count) {
        ensure(i < FOUND_MAX);
        states->names[states->names_count++] = (struct found_name){.text = text};
    }
    return i;
}

static void find_file(struct states *states, const struct disk_file *file)
{
    if (file == NULL || file_place(states, file) < states->files_count)
        return;
    ensure(states->files_count < FOUND_MAX);
    states->files[states->files_count++] =
        (struct found_file){.file = file, .hash = file_hash(file)};
}

static void find_names(struct states *states)
{
    const struct sim_disk *disk = &states->changes->disk->files;
    states->files_count = states->names_count = 0;
    for (uint32_t i = 0; i < disk->names_count; i++) {
        if (disk->names[i].media == NULL)
            continue;
        states->names[name_place(states, disk->names[i].name)].durable = disk->names[i].media;
        find_file(states, disk->names[i].media);
    }
    for (uint32_t i = 0; i < states->changes->count; i++)
        if (states->changes->list[i]->kind == CHANGE_NAME)
            find_file(states, states->changes->list[i]->file);
}

static struct cell *cell_of(struct states *states, const struct change *change)
{
    uint32_t of = change->kind == CHANGE_NAME ? name_place(states, change->name)
                                              : file_place(states, change->file);
    for (uint32_t i = 0; i < states->count; i++) {
        struct cell *cell = &states->cells[i];
        if (cell->kind == change->kind && cell->of == of && cell->sector == change->sector)
            return cell;
    }
    struct cell *cell = &states->cells[states->count++];
    *cell = (struct cell){.kind = change->kind, .of = of, .sector = change->sector};
    if (change->kind == CHANGE_SECTOR)
        cell->hash[0] = sector_hash(change->sector, file_medium(change->file, change->sector));
    return cell;
}

static void collect_kind(struct states *states, enum change_kind kind)
{
    for (uint32_t i = 0; i < states->changes->count; i++) {
        const struct change *change = states->changes->list[i];
        if (change->kind != kind ||
            (kind != CHANGE_NAME && file_place(states, change->file) == states->files_count))
            continue;
        struct cell *cell = cell_of(states, change);
        if (cell->versions == VERSIONS_MAX) /* the last ones count */
            memmove(cell->version, cell->version + 1, --cell->versions * sizeof cell->version[0]);
        cell->version[cell->versions++] = change;
        if (kind == CHANGE_SECTOR)
            cell->hash[cell->versions] = sector_hash(change->sector, change->bytes);
    }
}

static void collect(struct states *states, const struct changes *changes)
{
    states->changes = changes;
    states->count = 0;
    find_names(states);
    collect_kind(states, CHANGE_SIZE);
    collect_kind(states, CHANGE_SECTOR);
    collect_kind(states, CHANGE_NAME);
}

static void choose(struct states *states, const struct cell *cell, uint32_t choice)
{
    const struct change *change = cell->version[choice - 1];
    if (cell->kind == CHANGE_NAME) {
        states->names[cell->of].chosen = change->file;
        return;
    }
    struct found_file *file = &states->files[cell->of];
    if (cell->kind == CHANGE_SIZE)
        file->chosen_size = change->size;
    else if (cell->sector * DISK_SECTOR < file->chosen_size)
        file->chosen_hash += cell->hash[choice] - cell->hash[0];
}

/* The hash of the aftermath; also works out what names and sizes there are. */
static uint64_t choice_hash(struct states *states)
{
    for (uint32_t i = 0; i < states->files_count; i++) {
        states->files[i].chosen_hash = states->files[i].hash;
        states->files[i].chosen_size = states->files[i].file->media_size;
    }
    for (uint32_t i = 0; i < states->names_count; i++)
        states->names[i].chosen = states->names[i].durable;
    for (uint32_t i = 0; i < states->count; i++)
        if (states->choice[i] > 0)
            choose(states, &states->cells[i], states->choice[i]);
    uint64_t hash = 0;
    for (uint32_t i = 0; i < states->names_count; i++) {
        const struct found_name *name = &states->names[i];
        if (name->chosen == NULL)
            continue;
        const struct found_file *file = &states->files[file_place(states, name->chosen)];
        hash += hash_fold(hash_fold(hash_bytes(7, bytes_text(name->text)), file->chosen_hash),
                          file->chosen_size);
    }
    return hash_u64(hash);
}

static void try(struct states *states)
{
    states->visit(states->owner, choice_hash(states));
}

static void try_all(struct states *states)
{
    memset(states->choice, 0, states->count);
    for (;;) {
        try(states);
        uint32_t i = 0;
        while (i < states->count && states->choice[i] == states->cells[i].versions)
            states->choice[i++] = 0;
        if (i == states->count)
            return;
        states->choice[i]++;
    }
}

static void choose_newest(struct states *states)
{
    for (uint32_t i = 0; i < states->count; i++)
        states->choice[i] = (uint8_t)states->cells[i].versions;
}

/* The first `count` things that were done survive. */
static void choose_prefix(struct states *states, uint32_t count)
{
    memset(states->choice, 0, states->count);
    for (uint32_t i = 0; i < states->count; i++)
        for (uint32_t v = 0; v < states->cells[i].versions; v++)
            for (uint32_t p = 0; p < count; p++)
                if (states->changes->list[p] == states->cells[i].version[v])
                    states->choice[i] = (uint8_t)(v + 1);
}

static void try_edges(struct states *states)
{
    for (uint32_t count = 0; count <= states->changes->count; count++) {
        choose_prefix(states, count);
        try(states);
    }
    for (uint32_t i = 0; i < states->count; i++) {
        choose_newest(states);
        states->choice[i] = 0;
        try(states);
        memset(states->choice, 0, states->count);
        states->choice[i] = (uint8_t)states->cells[i].versions;
        try(states);
    }
}

/* Most survives, little does, or half. */
static void choose_random(struct states *states, struct prng *prng)
{
    static const uint8_t odds[] = {1, 4, 7};
    uint8_t odd = odds[prng_below(prng, 3)];
    for (uint32_t i = 0; i < states->count; i++) {
        bool old = prng_below(prng, 8) < odd;
        uint32_t versions = states->cells[i].versions;
        states->choice[i] = (uint8_t)(old ? 0 : versions - prng_below(prng, versions));
    }
}

void states_each(struct states *states, const struct changes *changes, uint32_t limit,
                 struct prng *prng, void *owner, void (*visit)(void *owner, uint64_t hash))
{
    states->owner = owner;
    states->visit = visit;
    collect(states, changes);
    uint64_t all = 1;
    for (uint32_t i = 0; i < states->count && all <= limit; i++)
        all *= states->cells[i].versions + 1;
    if (all <= limit) {
        try_all(states);
        return;
    }
    try_edges(states);
    for (uint32_t i = 0; i < limit; i++) {
        choose_random(states, prng);
        try(states);
    }
}

void states_one(struct states *states, const struct changes *changes, struct prng *prng,
                void *owner, void (*visit)(void *owner, uint64_t hash))
{
    states->owner = owner;
    states->visit = visit;
    collect(states, changes);
    choose_random(states, prng);
    try(states);
}

/* What is chosen of a file, as a durable one of another disk. */
static void make_file(const struct states *states, struct sim_disk *to, const char *name,
                      uint32_t place)
{
    const struct disk_file *from = states->files[place].file;
    uint64_t size = states->files[place].chosen_size;
    struct disk_file *made = disk_put(to, name, size);
    for (uint64_t s = 0; s < from->pages_count * PAGE_SECTORS && s * DISK_SECTOR < size; s++)
        if (from->pages[s / PAGE_SECTORS].data != NULL)
            memcpy(file_byte(to, made, s * DISK_SECTOR), file_medium(from, s), DISK_SECTOR);
    for (uint32_t i = 0; i < states->count; i++) {
        const struct cell *cell = &states->cells[i];
        if (cell->kind == CHANGE_SECTOR && cell->of == place && states->choice[i] > 0 &&
            cell->sector * DISK_SECTOR < size)
            memcpy(file_byte(to, made, cell->sector * DISK_SECTOR),
                   cell->version[states->choice[i] - 1]->bytes, DISK_SECTOR);
    }
    if (size % DISK_SECTOR != 0)
        memset(file_byte(to, made, size), 0, DISK_SECTOR - size % DISK_SECTOR);
}

void states_make(const struct states *states, struct fake_disk *to, uint64_t seed)
{
    fake_init(to, seed);
    for (uint32_t i = 0; i < states->names_count; i++) {
        const struct found_name *name = &states->names[i];
        if (name->chosen != NULL)
            make_file(states, &to->files, name->text, file_place(states, name->chosen));
    }
}

static uint64_t *seen_slot(const struct seen *seen, uint64_t hash)
{
    uint64_t at = hash & (seen->capacity - 1);
    while (seen->slots[2 * at] != 0 && seen->slots[2 * at] != hash)
        at = (at + 1) & (seen->capacity - 1);
    return &seen->slots[2 * at];
}

static void seen_grow(struct seen *seen)
{
    struct seen old = *seen;
    seen->capacity = old.capacity == 0 ? 1 << 16 : old.capacity * 2;
    seen->slots = calloc(seen->capacity, 2 * sizeof(uint64_t));
    for (uint64_t i = 0; i < old.capacity; i++)
        if (old.slots[2 * i] != 0)
            memcpy(seen_slot(seen, old.slots[2 * i]), &old.slots[2 * i], 2 * sizeof(uint64_t));
    free(old.slots);
}

bool seen_add(struct seen *seen, uint64_t hash, uint64_t tag, bool *ret_new)
{
    if (seen->count * 4 >= seen->capacity * 3)
        seen_grow(seen);
    hash = hash == 0 ? 1 : hash;
    uint64_t *slot = seen_slot(seen, hash);
    *ret_new = slot[0] == 0;
    if (!*ret_new && slot[1] == tag)
        return false;
    seen->count += *ret_new ? 1 : 0;
    slot[0] = hash;
    slot[1] = tag;
    return true;
}

void seen_free(struct seen *seen)
{
    free(seen->slots);
    *seen = (struct seen){0};
}
