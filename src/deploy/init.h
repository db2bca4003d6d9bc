/* Declarations shared by the files of `synod init` (README.md). Names of files are relative to the
 * cluster's directory. A function that returns false has written the cause to `error`. */
#ifndef SYNOD_DEPLOY_INIT_H
#define SYNOD_DEPLOY_INIT_H

#include "deploy/description.h"
#include "terminal/terminal.h"

#include <openssl/x509.h>
#include <sys/types.h>

#define SECRETS "secrets"
#define MEMBER_SETTINGS "synod.default"
#define ARCHIVER_SETTINGS "synod-archive.default"
#define FORMER_FOLDER ".former"
#define HOST_FILES "/etc/synod/"
#define RENEW_DAYS 90
#define REMINDERS_SIZE 16384
#define GENERATED_SIZE_MAX ((size_t)4 * 1024 * 1024)

struct ca {
    X509 *certificate;
    EVP_PKEY *key;
    STACK_OF(X509) * all; /* the certificates of its file, each once */
    const char *name;     /* client-ca or peer-ca */
    const char *pem;      /* all of them, for clients */
    const char *chain;    /* what follows a certificate: this CA and its issuers, without a root */
    const char *trusted;  /* what members trust */
    const char *others;   /* the quoted subjects in `trusted` besides this CA's; "": none */
    const char *refusal;  /* why a strict client that trusts the root refuses a member, or NULL */
};

struct init {
    const char *directory; /* as typed, without a final slash */
    const char *absolute;
    const struct serve_rules *serve;
    bool renew;
    struct init *like; /* the directory of --like, which is only read; or NULL */
    struct description description;
    struct ca client_ca;
    struct ca peer_ca;
    const char *archive_key;
    const char *root_hash;
    const char *facts[RECORDED_COUNT]; /* what the description must record; NULL: nothing */
    const char *watched;               /* a folder to mark as unreported before it changes */
    unsigned written;                  /* files that this run has changed */
    uint64_t valid_from_s; /* all certificates of the watched folder are valid between these */
    uint64_t valid_until_s;
    struct text error;
    struct arena arena; /* holds every string that these functions return */
};

#define init_format(init, ...) arena_print(&(init)->arena, __VA_ARGS__)

/* init.c: what `synod init DIRECTORY` does, but it prints only warnings and errors, and leaves
 * the UNREPORTED marks. It locks the directory while it runs. `reminders` gets a line for each
 * thing that only the operator can do. */
enum exit_code init_update(const char *directory, const struct serve_rules *serve,
                           struct text *reminders);

/* files.c */
/* A double-quoted word that sh and systemd's EnvironmentFile read alike; bare if that is safe. */
const char *init_quote(struct init *init, const char *value);
const char *init_path(struct init *init, const char *name);
bool init_exists(struct init *init, const char *name);
/* *ret_text is NULL if the file is missing. */
bool init_read(struct init *init, const char *name, const char **ret_text);
/* Replaces the file atomically and durably, unless it already has this text. */
bool init_write(struct init *init, const char *name, const char *text, mode_t mode);
/* Creates a private folder that git ignores. */
bool init_folder(struct init *init, const char *name);
/* A folder has this file from before its first change until the operator was told. */
#define UNREPORTED ".unreported"
/* The same for the users' certificates. */
#define UNREPORTED_USERS SECRETS "/.unreported-users"

/* edit.c: these change the description in memory, and keep its comments. They free its strings. */
/* A new description with one member, and what it shares with `init->like`. */
bool edit_create(struct init *init, const char *name, const char *host);
bool edit_add_member(struct init *init, const char *name, const char *host);
/* Adds a top-level key. `comment` may be NULL. */
bool edit_add_key(struct init *init, const char *key, const char *value, const char *comment);

/* certificates.c */
/* Loads secrets/NAME.crt and .key, and creates what is missing. The certificate that matches the
 * key signs. The file may also have its issuers, and other CAs to trust. */
bool ca_open(struct init *init, const char *name, struct ca *ret);
const char *ca_fingerprint(struct init *init, const struct ca *ca);
/* In double quotes. */
const char *ca_subject(struct init *init, const X509 *certificate);
bool ca_expires_soon(const struct ca *ca);
void ca_close(struct ca *ca);
/* Issues and verifies STEM.crt and STEM.key, unless they are fit for more than RENEW_DAYS. */
bool certificate_for_member(struct init *init, const char *stem, struct ca *ca, const char *host);
bool certificate_for_user(struct init *init, const char *stem, const char *user);

/* secrets.c */
/* Loads or creates the CAs, the archive key and all passwords, and sets `facts`. */
bool secrets_open(struct init *init);
bool secrets_password(struct init *init, const char *user, const char **ret_password);
/* Writes a random one. */
bool secrets_replace_password(struct init *init, const char *user);
/* A bcrypt hash of the password: `kept` if that is one, or else a new one. NULL: libcrypt lacks
 * bcrypt. */
const char *secrets_hash(struct arena *arena, const char *password, const char *kept);
/* The key in this file of SECRETS, as a host gets it. NULL: it cannot be read. */
const char *secrets_archive_key(struct init *init, const char *file);
/* The file that marks a password which init has made up, although another checkout may have that
 * user's real one. */
const char *secrets_guess_mark(struct arena *arena, const char *password);

/* like.c: the steps of --like, in their order. */
/* Requires that the directory is new, and reads the other one's description. */
bool like_read(struct init *init);
bool like_shares_setting(const struct description *like, const struct described_value *setting);
/* Refuses the other cluster's hosts and archive. */
bool like_check(struct init *init);
bool like_open_secrets(struct init *init);
bool like_copy_secrets(struct init *init);
void like_report(struct init *init);

/* settings.c */
/* Refuses a description that the packaged units could not run. */
bool settings_check(const struct description *description, struct text *error);
const char *settings_of_member(struct init *init, const struct described_member *member);
/* NULL: the section `settings` lacks it. */
const struct described_value *setting_of(const struct description *description, const char *name);
/* The IP address that the member's host must have; "" if that is unknown. */
const char *settings_bound_address(struct init *init, const struct described_member *member);

/* folders.c */
/* Refuses a member whose folder would be another file or folder. */
bool folders_check(struct init *init);
/* The members' client URLs, joined with commas. */
const char *folders_endpoints(struct init *init);
/* Writes the folders of all hosts, and the files of all users. */
bool folders_write(struct init *init);
/* FORMER_FOLDER has only a script, which can retire this host. */
bool folders_write_former(struct init *init, const char *host, bool is_archiver);
void folders_remove_former(struct init *init);

/* report.c */
void init_warn(struct init *init);
/* What only the operator can do, one line each. */
void init_remind(struct init *init, struct text *lines);
/* Prints what the operator must do next. */
bool init_report(struct init *init);

#endif
