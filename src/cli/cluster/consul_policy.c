/* Each rule is a key or a prefix in the space that permissions cover. The rules' boundaries cut
 * that space into intervals, and Consul's decision for an interval's first key holds for all. */
#include "cli/cluster/consul_policy.h"

#include "agent/config/syntax.h"
#include "cli/cli.h"
#include "terminal/terminal.h"

#include <ctype.h>
#include <errno.h>
#include <stdlib.h>
#include <strings.h>

#define FILE_MAX ((size_t)1024 * 1024)
#define RULES_MAX 4096U
#define RULE_NAME_MAX 8192U
#define RESERVED "_consul/"

/* Of two rules for the same name, the higher one wins. */
enum access {
    ACCESS_NONE,
    ACCESS_READ,
    ACCESS_WRITE,
    ACCESS_DENY
};

enum resource {
    KEY,
    SERVICE,
    NODE,
    SESSION,
    AGENT,
    EVENT,
    QUERY,
    RESOURCES
};

static const char *const resource_names[] = {"key",   "service", "node", "session",
                                             "agent", "event",   "query"};

struct rule {
    enum resource resource;
    enum access access;
    bool prefix;
    struct bytes name;   /* as written */
    struct bytes folded; /* in lower case, except for a key */
    const char *path;
    unsigned line;
};

struct policy {
    struct hcl_file file; /* the one being read */
    bool legacy;
    struct rule *rules;
    size_t count;
};

static struct bytes joined(struct arena *arena, struct bytes first, struct bytes second)
{
    size_t size = first.size + second.size;
    struct writer w = writer_of(arena_alloc(arena, size + 1), size);
    write_bytes(&w, first);
    write_bytes(&w, second);
    return writer_bytes(&w);
}

static void warn(const struct policy *p, const struct hcl_node *node, const char *text)
{
    print_safely(stderr, "synod role: warning: %s:%u: %s\n", p->file.path, node->line, text);
}

/* --- Reading ---------------------------------------------------------------------------------- */

static bool read_access(const struct policy *p, const struct hcl_node *node, bool lists,
                        enum access *ret_access)
{
    bool reads =
        strcasecmp(node->text, "read") == 0 || (lists && strcasecmp(node->text, "list") == 0);
    *ret_access = reads                                  ? ACCESS_READ
                  : strcasecmp(node->text, "write") == 0 ? ACCESS_WRITE
                  : strcasecmp(node->text, "deny") == 0  ? ACCESS_DENY
                                                         : ACCESS_NONE;
    return *ret_access != ACCESS_NONE ||
           hcl_fail(&p->file, node->line, "%.64s must be \"read\", %s\"write\" or \"deny\"",
                    node->key, lists ? "\"list\", " : "");
}

/* JSON may wrap any object in a list. */
static const struct hcl_node *first_block(const struct hcl_node *node)
{
    return node->kind == HCL_LIST ? node->first : node;
}

static const struct hcl_node *next_block(const struct hcl_node *node, const struct hcl_node *block)
{
    return node->kind == HCL_LIST ? block->next : NULL;
}

static bool read_body(const struct policy *p, const struct hcl_node *body, struct rule *rule)
{
    rule->access = ACCESS_NONE;
    for (const struct hcl_node *field = body->first; field != NULL; field = field->next) {
        if (rule->resource == SERVICE && strcasecmp(field->key, "intentions") == 0)
            continue;
        if (strcasecmp(field->key, "policy") != 0)
            return hcl_fail(&p->file, field->line,
                            "cannot translate \"%.64s\"; a rule has a name and a policy, as in "
                            "%s \"NAME\" { policy = \"read\" }",
                            field->key, resource_names[rule->resource]);
        if (rule->access != ACCESS_NONE)
            return hcl_fail(&p->file, field->line, "this rule has two policies; remove one");
        if (!read_access(p, field, rule->resource == KEY, &rule->access))
            return false;
    }
    return rule->access != ACCESS_NONE ||
           hcl_fail(&p->file, body->line,
                    "expected a rule such as %s \"NAME\" { policy = \"read\" }",
                    resource_names[rule->resource]);
}

static void warn_about(const struct policy *p, const struct hcl_node *node, const struct rule *rule)
{
    bool folder = rule->name.size == 0 || rule->name.data[rule->name.size - 1] == '/';
    if (rule->resource < EVENT && !rule->prefix && folder)
        warn(p, node,
             "this rule matches one exact name, not a prefix. For the rules of a legacy token, "
             "use --consul-legacy-rules");
    if (rule->access == ACCESS_DENY)
        return;
    if (rule->resource >= EVENT)
        warn(p, node, "this rule grants nothing: Synod has no events or prepared queries");
    else if (rule->resource == KEY && bytes_begin(rule->name, bytes_text(RESERVED)))
        warn(p, node, "this rule grants nothing: keys below " RESERVED " stand for the catalog");
    else if (!bytes_equal(rule->name, rule->folded))
        warn(p, node, "Synod ignores case in this name, so the rule covers every spelling of it");
}

static bool add_rule(struct policy *p, const struct hcl_node *body, struct rule rule)
{
    rule.name = bytes_text(body->key);
    rule.path = p->file.path;
    rule.line = body->line;
    if (!read_body(p, body, &rule))
        return false;
    if (rule.name.size > RULE_NAME_MAX)
        return hcl_fail(&p->file, body->line, "a name may have %u bytes", RULE_NAME_MAX);
    if (p->count == RULES_MAX)
        return hcl_fail(&p->file, body->line, "more than %u rules; combine some in prefix rules",
                        RULES_MAX);
    char *folded = arena_zero(p->file.arena, rule.name.size + 1);
    for (size_t i = 0; i < rule.name.size; i++)
        folded[i] = rule.resource == KEY ? body->key[i] : (char)tolower(rule.name.data[i]);
    rule.folded = bytes_text(folded);
    warn_about(p, body, &rule);
    p->rules[p->count++] = rule;
    return true;
}

static bool read_rules(struct policy *p, const struct hcl_node *node, struct rule rule)
{
    if (rule.prefix && p->legacy)
        return hcl_fail(&p->file, node->line,
                        "legacy rules have no %.64s; omit --consul-legacy-rules", node->key);
    rule.prefix |= p->legacy;
    for (const struct hcl_node *block = first_block(node); block != NULL;
         block = next_block(node, block)) {
        if (block->kind == HCL_SCALAR || block->kind == HCL_LIST)
            return hcl_fail(&p->file, block->line,
                            "expected a rule such as %.64s \"NAME\" { policy = \"read\" }",
                            node->key);
        for (const struct hcl_node *named = block->first; named != NULL; named = named->next) {
            if (named->first == NULL)
                return read_body(p, named, &rule); /* which reports the missing policy */
            for (const struct hcl_node *body = first_block(named); body != NULL;
                 body = next_block(named, body)) {
                if (!add_rule(p, body, rule))
                    return false;
            }
        }
    }
    return true;
}

/* A rule without a name, such as operator = "read". None of them gives a grant. */
static bool read_global(const struct policy *p, const struct hcl_node *node)
{
    bool operator_rule = strcasecmp(node->key, "operator") == 0;
    enum access access = ACCESS_NONE;
    if (node->kind <= HCL_SCALAR && node->text[0] == '\0')
        return true;
    if (!read_access(p, node, false, &access))
        return false;
    if (operator_rule && access == ACCESS_DENY)
        return hcl_fail(&p->file, node->line,
                        "cannot deny operator: every user may read the Raft configuration and the "
                        "members' health. Remove the rule to accept that");
    if (access == ACCESS_WRITE || (access == ACCESS_READ && !operator_rule))
        warn(p, node, "this rule grants nothing: only the root role administers the cluster");
    return true;
}

static bool read_item(struct policy *p, const struct hcl_node *node)
{
    static const char *const globals[] = {"acl", "keyring", "mesh", "operator", "peering"};
    for (enum resource resource = KEY; resource < RESOURCES; resource++) {
        size_t size = strlen(resource_names[resource]);
        if (strncasecmp(node->key, resource_names[resource], size) == 0 &&
            (node->key[size] == '\0' || strcasecmp(node->key + size, "_prefix") == 0))
            return read_rules(
                p, node, (struct rule){.resource = resource, .prefix = node->key[size] != '\0'});
    }
    for (size_t i = 0; i < COUNT_OF(globals); i++) {
        if (strcasecmp(node->key, globals[i]) == 0)
            return read_global(p, node);
    }
    return hcl_fail(&p->file, node->line,
                    "cannot translate \"%.64s\"; the file must hold only a policy's rules, such as "
                    "key, service, node, session and agent, each with or without _prefix",
                    node->key);
}

static bool read_file(struct policy *p, const char *path)
{
    p->file.path = path;
    FILE *file = strcmp(path, "-") == 0 ? stdin : fopen(path, "re");
    if (file == NULL)
        return text_fail(p->file.error, "cannot read %s: %s", path, strerror(errno));
    uint8_t *data = allocated(malloc(FILE_MAX + 1));
    size_t size = fread(data, 1, FILE_MAX + 1, file);
    const struct hcl_node *root = NULL;
    if (ferror(file))
        (void)text_fail(p->file.error, "cannot read %s: %s", path, strerror(errno));
    else if (size > FILE_MAX)
        (void)text_fail(p->file.error, "%s is larger than 1 MiB; split it into several files",
                        path);
    else
        root = hcl_parse(&p->file, bytes_of(data, size));
    free(data);
    if (file != stdin)
        fclose(file);
    if (root == NULL)
        return false;
    /* It may be left from a failed export of the policy that denies something. */
    if (root->first == NULL)
        return text_fail(p->file.error, "%s has no rules; export it again, or leave it out", path);
    for (const struct hcl_node *node = root->first; node != NULL; node = node->next) {
        if (!read_item(p, node))
            return false;
    }
    return true;
}

/* --- Deciding --------------------------------------------------------------------------------- */

static bool covers(const struct rule *rule, struct bytes rule_name, struct bytes name)
{
    return rule->prefix ? bytes_begin(name, rule_name) : bytes_equal(name, rule_name);
}

static size_t rank(const struct rule *rule)
{
    return (rule->name.size * 2 + !rule->prefix) * (ACCESS_DENY + 1) + rule->access;
}

/* The rule that Consul applies: the exact one, or else the longest prefix. NULL if none matches. */
static const struct rule *deciding(const struct policy *p, enum resource resource,
                                   struct bytes name)
{
    const struct rule *best = NULL;
    for (const struct rule *rule = p->rules; rule < p->rules + p->count; rule++) {
        if (rule->resource == resource && covers(rule, rule->folded, name) &&
            (best == NULL || rank(rule) > rank(best)))
            best = rule;
    }
    return best;
}

static enum access granted(const struct rule *rule)
{
    return rule == NULL || rule->access == ACCESS_DENY ? ACCESS_NONE : rule->access;
}

/* The first name after those that the rule covers. It is a zero byte for an empty prefix. */
static struct bytes end_of(struct arena *arena, const struct rule *rule)
{
    if (!rule->prefix)
        return joined(arena, rule->folded, bytes_of("", 1));
    uint8_t *end = arena_alloc(arena, rule->folded.size + 1);
    return bytes_of(end, prefix_end(rule->folded.data, rule->folded.size, end));
}

/* --- Restrictions that grants cannot express -------------------------------------------------- */

static bool conflict(struct policy *p, const struct rule *rule, const struct rule *other,
                     const char *problem)
{
    p->file.path = rule->path;
    return hcl_fail(&p->file, rule->line, "conflict with %s:%u: %s", other->path, other->line,
                    problem);
}

static bool check_pair(struct policy *p, const struct rule *rule, const struct rule *other)
{
    if (rule->resource == other->resource && rule->resource < EVENT &&
        rule->access != other->access && covers(rule, rule->folded, other->folded) &&
        !covers(rule, rule->name, other->name))
        return conflict(p, rule, other,
                        "Synod ignores case in these names. Spell both the same way");
    if (rule->resource == SESSION && rule->access == ACCESS_DENY && rule->prefix &&
        rule->name.size == 0 && other->access == ACCESS_WRITE && other->resource < EVENT)
        return conflict(p, rule, other,
                        "a user with any write permission can create its own sessions at a member. "
                        "To accept that, remove the session_prefix \"\" rules");
    return true;
}

/* A permission for a node includes its agent. */
static bool check_agent(struct policy *p, struct bytes name)
{
    const struct rule *agent = deciding(p, AGENT, name);
    const struct rule *node = deciding(p, NODE, name);
    return agent == NULL || agent->access != ACCESS_DENY || granted(node) == ACCESS_NONE ||
           conflict(p, agent, node,
                    "a user who may read a node may also read its agent. Deny the node too, or "
                    "remove the agent rule to accept that");
}

static bool check_rules(struct policy *p)
{
    for (const struct rule *rule = p->rules; rule < p->rules + p->count; rule++) {
        for (size_t i = 0; i < p->count; i++) {
            if (!check_pair(p, rule, &p->rules[i]))
                return false;
        }
        if ((rule->resource == AGENT || rule->resource == NODE) &&
            !(check_agent(p, rule->folded) && check_agent(p, end_of(p->file.arena, rule))))
            return false;
    }
    return true;
}

/* --- Ranges ----------------------------------------------------------------------------------- */

static struct bytes space_of(struct arena *arena, enum resource resource)
{
    if (resource == KEY)
        return BYTES_EMPTY;
    return joined(arena, joined(arena, bytes_text(RESERVED), bytes_text(resource_names[resource])),
                  bytes_text("/"));
}

static enum access access_at(const struct policy *p, struct bytes key)
{
    if (!bytes_begin(key, bytes_text(RESERVED)))
        return granted(deciding(p, KEY, key));
    for (enum resource resource = SERVICE; resource < EVENT; resource++) {
        struct bytes space = space_of(p->file.arena, resource);
        if (bytes_begin(key, space))
            return granted(deciding(p, resource, bytes_from(key, space.size)));
    }
    return ACCESS_NONE;
}

static int by_bytes(const void *a, const void *b)
{
    return bytes_compare(*(const struct bytes *)a, *(const struct bytes *)b);
}

/* The keys at which access can change, sorted. The empty key does not exist. */
static struct bytes *boundaries(const struct policy *p, size_t *ret_count)
{
    struct arena *arena = p->file.arena;
    struct bytes *keys = arena_alloc(arena, 2 * (p->count + RESOURCES) * sizeof *keys);
    size_t count = 0;
    for (enum resource resource = KEY; resource < EVENT; resource++) {
        struct bytes space = resource == KEY ? bytes_text(RESERVED) : space_of(arena, resource);
        keys[count++] = space;
        keys[count++] = end_of(arena, &(struct rule){.prefix = true, .folded = space});
    }
    for (const struct rule *rule = p->rules; rule < p->rules + p->count; rule++) {
        struct bytes space = space_of(arena, rule->resource);
        struct bytes start = joined(arena, space, rule->folded);
        keys[count++] = start.size > 0 ? start : bytes_of("", 1);
        keys[count++] = joined(arena, space, end_of(arena, rule));
    }
    qsort(keys, count, sizeof *keys, by_bytes);
    *ret_count = count;
    return keys;
}

static struct policy_grants grants_of(const struct policy *p)
{
    size_t count;
    const struct bytes *keys = boundaries(p, &count);
    struct policy_grants grants = {arena_alloc(p->file.arena, count * sizeof *grants.of), 0};
    enum access before = ACCESS_NONE;
    for (size_t i = 0; i < count; i++) {
        enum access access = access_at(p, keys[i]);
        if (access == before)
            continue;
        if (before != ACCESS_NONE) {
            struct policy_grant *last = &grants.of[grants.count - 1];
            bool one = bytes_equal(keys[i], joined(p->file.arena, last->key, bytes_of("", 1)));
            last->end = one ? BYTES_EMPTY : keys[i];
        }
        if (access != ACCESS_NONE)
            grants.of[grants.count++] =
                (struct policy_grant){keys[i], bytes_of("", 1), access == ACCESS_WRITE};
        before = access;
    }
    return grants;
}

bool consul_policy_read(struct arena *arena, const char *const *paths, size_t count, bool legacy,
                        struct policy_grants *ret_grants)
{
    char storage[2048];
    struct text error = text_of(storage, sizeof storage);
    struct policy p = {.file = {.arena = arena, .error = &error},
                       .legacy = legacy,
                       .rules = arena_alloc(arena, RULES_MAX * sizeof *p.rules)};
    bool valid = true;
    for (size_t i = 0; valid && i < count; i++)
        valid = read_file(&p, paths[i]);
    if (!valid || !check_rules(&p)) {
        print_safely(stderr, "synod role: %s\nNothing was granted.\n", storage);
        return false;
    }
    *ret_grants = grants_of(&p);
    return true;
}
