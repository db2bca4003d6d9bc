/* The client's side of a TLS 1.3 handshake, reduced to what makes a server do all of its own work.
 *
 * With libssl a handshake costs the client about as much as the server, so one generator could not
 * stand for thousands of hosts. This client sends the same ClientHello on every connection, and
 * neither parses nor verifies the certificate. It is insecure, and only fit for generating load. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#define STORM_BUFFER_SIZE 4096

struct storm_keys {
    uint8_t secret[32];
    uint8_t key[16];
    uint8_t iv[12];
    uint64_t sequence;
};

struct storm_buffer {
    size_t size;
    uint8_t data[STORM_BUFFER_SIZE];
};

struct storm_tls {
    bool established;
    uint8_t handshake_secret[32];
    struct storm_keys reading;
    struct storm_keys writing;
    struct storm_buffer transcript;
    struct storm_buffer input;  /* from the socket */
    struct storm_buffer plain;  /* for the application */
    struct storm_buffer output; /* for the socket */
};

void storm_append(struct storm_buffer *buffer, const void *data, size_t size);
void storm_consume(struct storm_buffer *buffer, size_t size);

/* Once, before the other functions. */
void storm_tls_init(void);

/* Resets the state, and puts the ClientHello into `output`. */
void storm_tls_begin(struct storm_tls *tls);

/* Processes the complete records in `input`. False if the server sent an alert. */
bool storm_tls_read(struct storm_tls *tls);

/* Encrypts application data into `output`. */
void storm_tls_write(struct storm_tls *tls, const void *data, size_t size);
