/* Creates, reads and frees versions (one value or deletion of a key) and keys. Only this file knows
 * the layout of a version's optional words. */
#include "store/version.h"

static size_t version_words(uint32_t flags)
{
    return (flags & VERSION_TOMBSTONE ? 1u : 0u) + (flags & VERSION_REWRITE ? 2u : 0u) +
           (flags & VERSION_LEASED ? 1u : 0u);
}

/* The words of the form follow those of the flags. */
static size_t all_words(uint32_t flags, uint32_t form)
{
    return version_words(flags) + (form == VALUE_DELTA ? 3U : form == VALUE_COMPRESSED ? 2U : 0U);
}

uint8_t version_flags(const struct store_change *change)
{
    const struct kv *kv = &change->kv;
    if (change->deletion)
        return VERSION_TOMBSTONE;
    bool first = kv->create_revision == kv->mod_revision && kv->version == 1;
    return (uint8_t)((first ? 0 : VERSION_REWRITE) | (kv->lease != 0 ? VERSION_LEASED : 0));
}

struct version *version_new(struct mem *mem, struct key *key, const struct store_change *change)
{
    const struct kv *kv = &change->kv;
    const struct stored_form *stored = &change->stored;
    ensure(kv->value.size < VERSION_VALUE_MAX && change->sub < VERSION_SUB_MAX);
    uint32_t flags = version_flags(change);
    size_t words = all_words(flags, stored->form);
    struct version *v = mem_alloc(mem, sizeof *v + words * sizeof v->words[0] + kv->value.size);
    *v = (struct version){.key = key, .mod = kv->mod_revision};
    v->sub = change->sub & (VERSION_SUB_MAX - 1);
    v->form = stored->form & 3U;
    v->flags = flags & 0xf;
    v->size = (uint32_t)kv->value.size & (VERSION_VALUE_MAX - 1);
    uint64_t *word = v->words;
    if (flags & VERSION_TOMBSTONE)
        *word++ = 0;
    if (flags & VERSION_REWRITE) {
        *word++ = (uint64_t)kv->create_revision;
        *word++ = (uint64_t)kv->version;
    }
    if (flags & VERSION_LEASED)
        *word++ = (uint64_t)kv->lease;
    if (stored->form != VALUE_PLAIN) {
        *word++ = (uint64_t)stored->checksum << 32 | stored->size;
        *word++ = 0;
    }
    if (stored->form == VALUE_DELTA)
        *word++ = 0;
    if (kv->value.size > 0)
        memcpy(word, kv->value.data, kv->value.size);
    return v;
}

size_t version_size(const struct version *version)
{
    return sizeof *version + all_words(version->flags, version->form) * sizeof version->words[0] +
           version->size;
}

void version_free(struct mem *mem, struct version *version)
{
    mem_free(mem, version, version_size(version));
}

int64_t version_lease(const struct version *version)
{
    if ((version->flags & VERSION_LEASED) == 0)
        return 0;
    return (int64_t)version->words[version_words(version->flags) - 1];
}

struct bytes version_stored(const struct version *version)
{
    return bytes_of(version->words + all_words(version->flags, version->form), version->size);
}

size_t version_value_size(const struct version *version)
{
    if (version->form == VALUE_PLAIN)
        return version->size;
    return (uint32_t)version->words[version_words(version->flags)];
}

size_t version_saving(const struct version *version)
{
    size_t words = all_words(0, version->form) * sizeof version->words[0];
    return version_value_size(version) - version->size - words;
}

uint32_t pair_checksum(struct bytes key, struct bytes value)
{
    return crc32c(crc32c(0, key), value);
}

uint32_t version_checksum(const struct version *version)
{
    if (version->form == VALUE_PLAIN)
        return pair_checksum(key_bytes(version->key), version_stored(version));
    return (uint32_t)(version->words[version_words(version->flags)] >> 32);
}

static uint64_t stored_hash(const struct version *version)
{
    return hash_fold(version->words[version_words(version->flags)],
                     pair_checksum(key_bytes(version->key), version_stored(version)));
}

/* A base enters by its logical checksum, which stays the same when the base is compressed. */
static uint64_t seal_of(const struct version *version)
{
    uint64_t seal = stored_hash(version);
    if (version->form == VALUE_DELTA)
        seal = hash_fold(seal, version_checksum(version_base(version)));
    return seal | 1;
}

void version_seal(const struct version *version)
{
    ensure(version->form != VALUE_PLAIN);
    ((struct version *)(uintptr_t)version)->words[version_words(version->flags) + 1] =
        seal_of(version);
}

bool version_sealed(const struct version *version)
{
    ensure(version->form != VALUE_PLAIN);
    uint64_t seal = version->words[version_words(version->flags) + 1];
    return (seal & 1) != 0 && seal == seal_of(version);
}

/* The mark uses the seal's word. A seal is odd, and a mark is even. */
static uint64_t mark_of(const struct version *version)
{
    return stored_hash(version) << 2 | 2;
}

void version_mark_loaded(const struct version *version)
{
    ensure(version->form != VALUE_PLAIN);
    ((struct version *)(uintptr_t)version)->words[version_words(version->flags) + 1] =
        mark_of(version);
}

bool version_is_as_loaded(const struct version *version)
{
    if (version->form == VALUE_PLAIN)
        return false;
    uint64_t mark = version->words[version_words(version->flags) + 1];
    return (mark & 3) == 2 && mark == mark_of(version);
}

struct kv version_kv(const struct version *version)
{
    struct kv kv = {
        .key = key_bytes(version->key), .mod_revision = version->mod, .source = version};
    if (version_tombstone(version))
        return kv;
    bool rewrite = version->flags & VERSION_REWRITE;
    kv.create_revision = rewrite ? (int64_t)version->words[0] : version->mod;
    kv.version = rewrite ? (int64_t)version->words[1] : 1;
    kv.lease = version_lease(version);
    return kv;
}

struct store_change version_change(const struct version *version)
{
    struct store_change change = {
        .kv = version_kv(version), .sub = version->sub, .deletion = version_tombstone(version)};
    change.kv.value = version_stored(version);
    if (version->form != VALUE_PLAIN)
        change.stored = (struct stored_form){.form = (enum value_form)version->form,
                                             .size = (uint32_t)version_value_size(version),
                                             .checksum = version_checksum(version)};
    return change;
}

bool version_may_be_delta(const struct version *version, const struct kv *next)
{
    const struct kv kv = version_kv(version);
    return kv.version % VERSIONS_PER_FULL_VALUE != 0 && next->version - 1 == kv.version &&
           next->mod_revision > kv.mod_revision;
}

const struct version *version_base(const struct version *delta)
{
    ensure(delta->form == VALUE_DELTA);
    return (const struct version *)(uintptr_t)delta->words[version_words(delta->flags) + 2];
}

void version_set_base(struct version *delta, const struct version *base)
{
    ensure(delta->form == VALUE_DELTA);
    delta->words[version_words(delta->flags) + 2] = (uint64_t)(uintptr_t)base;
}

struct version *version_successor(const struct version *tombstone)
{
    ensure(version_tombstone(tombstone));
    return (struct version *)(uintptr_t)tombstone->words[0];
}

void version_set_successor(struct version *tombstone, struct version *successor)
{
    ensure(version_tombstone(tombstone));
    tombstone->words[0] = (uint64_t)(uintptr_t)successor;
}

const struct version *version_at(const struct version *newest, int64_t revision)
{
    while (newest != NULL && newest->mod > revision)
        newest = newest->prev;
    return newest;
}

size_t key_size(const struct key *key)
{
    return offsetof(struct key, bytes) + key->size;
}

struct key *key_new(struct mem *mem, struct bytes bytes)
{
    ensure(bytes.size > 0 && bytes.size < UINT32_MAX);
    struct key *key = mem_alloc(mem, offsetof(struct key, bytes) + bytes.size);
    key->newest = NULL;
    key->size = (uint32_t)bytes.size;
    memcpy(key->bytes, bytes.data, bytes.size);
    return key;
}

void key_free(struct mem *mem, struct key *key)
{
    mem_free(mem, key, key_size(key));
}
