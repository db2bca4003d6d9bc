/* The folder `secrets`. Invariant: a secret is durable before anything records or uses it, and is
 * never replaced. So a secret that is missing although it was recorded or used is an error. */
#include "archive/options/open.h"
#include "base/unicode.h"
#include "deploy/init.h"

#include <crypt.h>
#include <errno.h>
#include <openssl/rand.h>
#include <openssl/sha.h>
#include <stdlib.h>
#include <unistd.h>

#define RANDOM_SIZE 16
#define BCRYPT_COST 10
#define BCRYPT_PASSWORD_MAX 72u
#define ARCHIVE_KEY SECRETS "/archive.key"
#define ROOT_HASH SECRETS "/root.hash"

static const char *random_hex(struct arena *arena)
{
    uint8_t data[RANDOM_SIZE];
    bool random = RAND_priv_bytes(data, sizeof data) == 1;
    ensure(random);
    return arena_hex(arena, bytes_of(data, sizeof data));
}

/* Without a byte order mark and final line ends, which an editor may have changed. */
static const char *line_of(struct init *init, const char *text)
{
    struct bytes line = bom_skip(bytes_text(text));
    while (line.size > 0 && strchr("\r\n", line.data[line.size - 1]) != NULL)
        line.size--;
    return arena_string(&init->arena, line);
}

/* The end of a message about a recorded secret: the steps of a replacement, which is not just a new
 * file. */
static const char *how_to_replace(enum recorded which)
{
    return which == RECORDED_ARCHIVE_KEY
               ? "To change the archive key on purpose, keep the old one, delete this line, and "
                 "set archive to an empty location, because an archive accepts only its first key"
               : "To replace a CA on purpose, first make all hosts trust the new one, as in "
                 "\"Replace the CAs and passwords\" in the manual's tls.md, and then delete this "
                 "line";
}

static bool check_present(struct init *init)
{
    static const struct {
        enum recorded fact;
        const char *name;
    } needed[] = {
        {RECORDED_CLIENT_CA, SECRETS "/client-ca.crt"},
        {RECORDED_CLIENT_CA, SECRETS "/client-ca.key"},
        {RECORDED_CLIENT_CA, SECRETS "/root.password"},
        {RECORDED_PEER_CA, SECRETS "/peer-ca.crt"},
        {RECORDED_PEER_CA, SECRETS "/peer-ca.key"},
        {RECORDED_ARCHIVE_KEY, ARCHIVE_KEY},
        {RECORDED_ARCHIVE_KEY, SECRETS "/" ARCHIVER_NAME ".password"},
    };
    for (size_t i = 0; i < COUNT_OF(needed); i++) {
        const struct described_value *fact = &init->description.recorded[needed[i].fact];
        bool is_key = strcmp(needed[i].name, ARCHIVE_KEY) == 0;
        if (fact->text != NULL && !init_exists(init, needed[i].name))
            return description_fail(&init->description, fact->line, &init->error,
                                    "this cluster already has its secrets, but %s is missing. "
                                    "Restore it from your copy of the folder " SECRETS
                                    ", or see \"Replace lost secrets\" in the manual's tls.md. For "
                                    "a new cluster, run synod init on a new directory%s%s",
                                    init_path(init, needed[i].name), is_key ? ". " : "",
                                    is_key ? how_to_replace(RECORDED_ARCHIVE_KEY) : "");
    }
    return true;
}

static bool check_fact(struct init *init, enum recorded which, const char *name, const char *found)
{
    const struct described_value *fact = &init->description.recorded[which];
    init->facts[which] = found;
    return fact->text == NULL || strcmp(fact->text, found) == 0 ||
           description_fail(&init->description, fact->line, &init->error,
                            "%s does not match %s. Restore this cluster's file. %s",
                            init_path(init, name), fact->name, how_to_replace(which));
}

static bool open_archive_key(struct init *init)
{
    const char *text;
    uint8_t digest[SHA256_DIGEST_LENGTH];
    if (!init_exists(init, ARCHIVE_KEY)) {
        const char *draft = init_path(init, SECRETS "/.tmp.archive.key");
        (void)unlink(draft);
        int error = archive_key_file_write(draft);
        if (error != 0)
            return text_fail(&init->error, "cannot write %s: %s", draft, strerror(error));
        if (!init_read(init, SECRETS "/.tmp.archive.key", &text) ||
            !init_write(init, ARCHIVE_KEY, text, 0600))
            return false;
    }
    if (!init_read(init, ARCHIVE_KEY, &text))
        return false;
    if (text == NULL || !archive_key_file_valid(bom_skip(bytes_text(text))))
        return text_fail(&init->error, "%s is not an archive key; restore it from your copy",
                         init_path(init, ARCHIVE_KEY));
    init->archive_key = init_format(init, "%s\n", line_of(init, text));
    SHA256((const uint8_t *)init->archive_key, strlen(init->archive_key), digest);
    return check_fact(init, RECORDED_ARCHIVE_KEY, ARCHIVE_KEY,
                      arena_hex(&init->arena, bytes_of(digest, sizeof digest)));
}

static const char *password_file(struct init *init, const char *user)
{
    return init_format(init, SECRETS "/%s.password", user);
}

bool secrets_password(struct init *init, const char *user, const char **ret_password)
{
    const char *text;
    if (!init_read(init, password_file(init, user), &text))
        return false;
    *ret_password = line_of(init, text != NULL ? text : "");
    struct bytes password = bytes_text(*ret_password);
    return (password.size > 0 && password.size <= BCRYPT_PASSWORD_MAX &&
            bytes_printable(password)) ||
           text_fail(&init->error, "%s must hold only the password: one line of 1 to 72 bytes",
                     init_path(init, password_file(init, user)));
}

const char *secrets_guess_mark(struct arena *arena, const char *password)
{
    uint8_t digest[SHA256_DIGEST_LENGTH];
    SHA256((const uint8_t *)password, strlen(password), digest);
    return arena_print(arena, SECRETS "/.made-%s", arena_hex(arena, bytes_of(digest, 8)));
}

/* `use`: the file that has the password if an earlier run made one. */
static bool provide_password(struct init *init, const char *user, const char *use, bool is_guess)
{
    const char *name = password_file(init, user);
    const char *password;
    if (init_exists(init, name))
        return secrets_password(init, user, &password);
    if (init_exists(init, use))
        return text_fail(&init->error,
                         "%s is missing, although %s exists. Write the password of %s into the "
                         "first file; if the cluster has no such user yet, move the second away",
                         init_path(init, name), init_path(init, use), user);
    password = random_hex(&init->arena);
    return (!is_guess || init_write(init, secrets_guess_mark(&init->arena, password), "", 0600)) &&
           init_write(init, name, init_format(init, "%s\n", password), 0600);
}

bool secrets_replace_password(struct init *init, const char *user)
{
    const char *line = init_format(init, "%s\n", random_hex(&init->arena));
    return init_write(init, password_file(init, user), line, 0600);
}

const char *secrets_hash(struct arena *arena, const char *password, const char *kept)
{
    char setting[32];
    struct crypt_data *data = allocated(calloc(1, sizeof *data));
    const char *hash = strncmp(kept, "$2", 2) == 0 ? crypt_r(password, kept, data) : NULL;
    if (hash == NULL || strcmp(hash, kept) != 0) {
        /* Hexadecimal digits are among bcrypt's; 21 of them make 84 bits of salt. */
        snprintf(setting, sizeof setting, "$2b$%d$%.21s.", BCRYPT_COST, random_hex(arena));
        hash = crypt_r(password, setting, data);
    }
    hash = hash != NULL && hash[0] == '$' ? arena_print(arena, "%s", hash) : NULL;
    free(data);
    return hash;
}

const char *secrets_archive_key(struct init *init, const char *file)
{
    const char *text;
    if (!init_read(init, init_format(init, SECRETS "/%s", file), &text) || text == NULL)
        return nullptr;
    return init_format(init, "%s\n", line_of(init, text));
}

/* The hash is kept while it matches: all members need the same salt. */
static bool provide_root_hash(struct init *init)
{
    const char *password;
    const char *text;
    if (!secrets_password(init, "root", &password) || !init_read(init, ROOT_HASH, &text))
        return false;
    const char *hash =
        secrets_hash(&init->arena, password, line_of(init, text != NULL ? text : ""));
    if (hash == NULL)
        return text_fail(&init->error, "this system's libcrypt does not support bcrypt");
    init->root_hash = init_format(init, "%s\n", hash);
    return init_write(init, ROOT_HASH, init->root_hash, 0600);
}

bool secrets_open(struct init *init)
{
    const struct description *d = &init->description;
    const char *token = d->recorded[RECORDED_TOKEN].text;
    if (token == NULL && init_exists(init, "bootstrapped") && init_exists(init, "root.env"))
        return text_fail(
            &init->error,
            "%s has no token, although this cluster exists. Add the line \"token: "
            "VALUE\", with ETCD_INITIAL_CLUSTER_TOKEN from a member's " MEMBER_SETTINGS,
            d->path);
    /* Without root's password, the cluster is new, or all passwords are being replaced. */
    bool guesses = token != NULL && init_exists(init, SECRETS "/root.password");
    init->watched = SECRETS;
    /* A copy, because an edit frees the description. */
    init->facts[RECORDED_TOKEN] =
        token != NULL ? init_format(init, "%s", token) : random_hex(&init->arena);
    bool good = check_present(init) && init_folder(init, SECRETS) &&
                ca_open(init, "client-ca", &init->client_ca) &&
                check_fact(init, RECORDED_CLIENT_CA, SECRETS "/client-ca.crt",
                           ca_fingerprint(init, &init->client_ca)) &&
                ca_open(init, "peer-ca", &init->peer_ca) &&
                check_fact(init, RECORDED_PEER_CA, SECRETS "/peer-ca.crt",
                           ca_fingerprint(init, &init->peer_ca)) &&
                provide_password(init, "root", "root.env", false) && provide_root_hash(init);
    for (size_t i = 0; good && i < d->users_count; i++)
        good = provide_password(init, d->users[i].name,
                                init_format(init, "%s.env", d->users[i].name), guesses);
    good = good &&
           (d->archive.text == NULL ||
            (open_archive_key(init) &&
             provide_password(init, ARCHIVER_NAME, ARCHIVER_NAME "/" ARCHIVER_SETTINGS, guesses)));
    init->watched = NULL;
    return good;
}
