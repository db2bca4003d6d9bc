/* Spells a certificate's subject as text (RFC 2253), as Java does or as OpenSSL does.
 *
 * Invariant: both spellings escape every separator and backslash, and share only keywords that name
 * the same attribute. So one subject's text in one spelling is not another's in the other. The
 * exception is a TeletexString of valid UTF-8, which Java reads as UTF-8 and OpenSSL as Latin-1. */
#include "net/subject.h"

#include <openssl/err.h>

#define OID_SIZE 80 /* OpenSSL's spelling cuts a longer one short */

static const char *java_keyword(const ASN1_OBJECT *type)
{
    static const struct {
        int nid;
        const char *keyword;
    } known[] = {
        {NID_commonName, "CN"},        {NID_countryName, "C"},
        {NID_localityName, "L"},       {NID_stateOrProvinceName, "ST"},
        {NID_organizationName, "O"},   {NID_organizationalUnitName, "OU"},
        {NID_streetAddress, "STREET"}, {NID_domainComponent, "DC"},
        {NID_userId, "UID"},
    };
    for (size_t i = 0; i < COUNT_OF(known); i++) {
        if (known[i].nid == OBJ_obj2nid(type))
            return known[i].keyword;
    }
    return NULL;
}

static bool is_java_string(int type)
{
    return type == V_ASN1_UTF8STRING || type == V_ASN1_PRINTABLESTRING ||
           type == V_ASN1_IA5STRING || type == V_ASN1_T61STRING || type == V_ASN1_BMPSTRING;
}

static bool is_utf8(struct bytes rest)
{
    while (rest.size > 0 && utf8_size(rest) > 0)
        rest = bytes_from(rest, utf8_size(rest));
    return rest.size == 0;
}

static bool is_blank(uint8_t byte)
{
    return byte == ' ' || byte == '\r';
}

static void add_escaped(struct text *text, struct bytes value)
{
    size_t first = 0;
    size_t end = value.size;
    while (first < end && is_blank(value.data[first]))
        first++;
    while (end > first && is_blank(value.data[end - 1]))
        end--;
    for (size_t i = 0; i < value.size; i++) {
        uint8_t byte = value.data[i];
        if (byte == 0 || i < first || i >= end || strchr(",=+<>#;\"\\", byte) != NULL)
            text_add(text, "\\");
        text_bytes(text, byte == 0 ? bytes_text("00") : bytes_of(&byte, 1));
    }
}

/* Java 17 reads the bytes of every string type as UTF-8. Where that would lose characters or yield
 * another subject's name, the value is decoded by its type instead. A NUL character is refused,
 * because Java's text for a BMPString has them. */
static bool add_string(struct text *text, const ASN1_STRING *value)
{
    struct bytes raw = bytes_of(ASN1_STRING_get0_data(value), (size_t)ASN1_STRING_length(value));
    unsigned char *utf8 = NULL;
    int size = ASN1_STRING_to_UTF8(&utf8, value);
    bool good = size == 0 || (size > 0 && memchr(utf8, 0, (size_t)size) == NULL);
    if (good) {
        struct bytes decoded = bytes_of(utf8, (size_t)size);
        bool keeps_bytes = is_utf8(raw);
        for (size_t i = 0; ASN1_STRING_type(value) == V_ASN1_BMPSTRING && i < decoded.size; i++)
            keeps_bytes &= decoded.data[i] < 0x80;
        add_escaped(text, keeps_bytes ? raw : decoded);
    }
    OPENSSL_free(utf8);
    return good;
}

static bool add_der(struct text *text, const ASN1_STRING *value)
{
    unsigned char *der = NULL;
    int size = i2d_ASN1_PRINTABLE(value, &der);
    text_add(text, "#");
    text_hex_bytes(text, bytes_of(der, size > 0 ? (size_t)size : 0));
    OPENSSL_free(der);
    return size > 0;
}

static bool add_attribute(struct text *text, const X509_NAME_ENTRY *entry)
{
    const ASN1_OBJECT *type = X509_NAME_ENTRY_get_object(entry);
    const ASN1_STRING *value = X509_NAME_ENTRY_get_data(entry);
    const char *keyword = java_keyword(type);
    char oid[OID_SIZE];
    int size = OBJ_obj2txt(oid, sizeof oid, type, 1);
    if (size <= 0 || size >= OID_SIZE - 1)
        return false;
    text_print(text, "%s=", keyword != NULL ? keyword : oid);
    return keyword != NULL && is_java_string(ASN1_STRING_type(value)) ? add_string(text, value)
                                                                      : add_der(text, value);
}

static int rdn_of(const X509_NAME *name, int index)
{
    return X509_NAME_ENTRY_set(X509_NAME_get_entry(name, index));
}

/* The RDNs are reversed, but not the attributes within one. */
static bool spell_as_java(const X509_NAME *name, struct text *text)
{
    for (int end = X509_NAME_entry_count(name), first; end > 0; end = first) {
        first = end - 1;
        while (first > 0 && rdn_of(name, first - 1) == rdn_of(name, first))
            first--;
        for (int i = first; i < end; i++) {
            if (!add_attribute(text, X509_NAME_get_entry(name, i)))
                return false;
            text_add(text, i + 1 < end ? "+" : first > 0 ? "," : "");
        }
    }
    return true;
}

static bool spell_as_openssl(const X509_NAME *name, struct text *text)
{
    const unsigned long in_utf8 = XN_FLAG_RFC2253 & ~(unsigned long)ASN1_STRFLGS_ESC_MSB;
    BIO *printed = BIO_new(BIO_s_mem());
    char *data = NULL;
    bool good = printed != NULL && X509_NAME_print_ex(printed, name, 0, in_utf8) > 0;
    long size = good ? BIO_get_mem_data(printed, &data) : 0;
    if (good)
        text_bytes(text, bytes_of(data, (size_t)size));
    BIO_free(printed);
    return good;
}

bool subject_spell(const X509_NAME *name, struct text *java, struct text *openssl)
{
    bool good = spell_as_java(name, java) && spell_as_openssl(name, openssl);
    ERR_clear_error();
    return good && !java->truncated && !openssl->truncated;
}
