// Takes the place of JNA and the JVM: calls the functions of the library that device.py asks for.
//
//   request  = KIND ADDRESS argument* newline
//   argument = a decimal number | "x" and bytes in hexadecimal
//   reply    = UniFFI's status code, a space, the result or the error in hexadecimal, newline
//
// KIND is one of the names in `main`. The program exits at the end of its input.
#include <assert.h>
#include <semaphore.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { MAX_ARGUMENTS = 7 };

// UniFFI's RustBuffer and RustCallStatus.
struct buffer {
    uint64_t capacity, length;
    uint8_t *data;
};
struct status {
    int8_t code;
    struct buffer error;
};

struct buffer ffi_quorumlite_uniffi_rustbuffer_alloc(uint64_t size, struct status *);
void ffi_quorumlite_uniffi_rustbuffer_free(struct buffer, struct status *);

// On arm64, each of the first eight arguments is one register: a number, or the address of a buffer.
// A function ignores the registers that it has no parameter for, so one prototype serves them all.
#define CALL(result, request)                                                                   \
    ((result(*)(uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t, uint64_t)) \
         (request)->function)((request)->words[0], (request)->words[1], (request)->words[2],    \
                              (request)->words[3], (request)->words[4], (request)->words[5],    \
                              (request)->words[6], (request)->words[7])

struct request {
    const char *kind;
    void *function;
    // The arguments, followed by the address of `status`.
    uint64_t words[MAX_ARGUMENTS + 1];
    struct buffer buffers[MAX_ARGUMENTS];
    struct status status;
};

static struct buffer allocate(uint64_t length) {
    return ffi_quorumlite_uniffi_rustbuffer_alloc(length, &(struct status){0});
}

static void release(struct buffer buffer) {
    ffi_quorumlite_uniffi_rustbuffer_free(buffer, &(struct status){0});
}

static struct buffer from_hex(const char *text) {
    struct buffer buffer = allocate(strlen(text) / 2);
    for (uint64_t i = 0; i < buffer.length; i++) {
        char digits[] = {text[2 * i], text[2 * i + 1], '\0'};
        buffer.data[i] = strtoul(digits, nullptr, 16);
    }
    return buffer;
}

static void parse(char *line, struct request *request) {
    request->kind = strsep(&line, " ");
    request->function = (void *)strtoul(strsep(&line, " "), nullptr, 10);
    int count = 0;
    for (; line; count++) {
        if (count == MAX_ARGUMENTS) abort();
        const char *argument = strsep(&line, " ");
        if (argument[0] == 'x') {
            request->buffers[count] = from_hex(argument + 1);
            request->words[count] = (uint64_t)&request->buffers[count];
        } else {
            request->words[count] = strtoul(argument, nullptr, 10);
        }
    }
    request->words[count] = (uint64_t)&request->status;
}

// ---- UniFFI

// For a function that returns a number, a handle or nothing. The result is little-endian.
static struct buffer call_for_number(struct request *request) {
    uint64_t number = CALL(uint64_t, request);
    struct buffer result = allocate(sizeof number);
    memcpy(result.data, &number, sizeof number);
    return result;
}

static sem_t future_has_answered;
static int8_t future_answer;

static void continuation(uint64_t unused, int8_t answer) {
    future_answer = answer;
    sem_post(&future_has_answered);
}

// Polls the future in the first argument until it is ready.
static struct buffer wait_for_future(struct request *request) {
    enum { READY = 0 };
    request->words[1] = (uint64_t)continuation;
    do {
        CALL(void, request);
        while (sem_wait(&future_has_answered) != 0) continue;
    } while (future_answer != READY);
    return allocate(0);
}

// ---- JNI, as far as `Direct.exchange` uses it. A Java array is the address of a buffer.

static struct buffer new_array;

static struct buffer *new_byte_array(void *env, int32_t length) {
    new_array = allocate(length);
    return &new_array;
}

static void get_region(void *env, struct buffer *array, int32_t start, int32_t length, void *to) {
    memcpy(to, array->data + start, length);
}

static void set_region(void *env, struct buffer *array, int32_t start, int32_t length, void *from) {
    memcpy(array->data + start, from, length);
}

// The arguments are the key and the bytes.
static struct buffer exchange(struct request *request) {
    // The indexes are those of the JNI specification.
    static void *functions[] = {[176] = new_byte_array, [200] = get_region, [208] = set_region};
    void *env = functions;
    struct buffer *(*method)(void *, void *, uint64_t, struct buffer *, int32_t) = request->function;
    struct buffer *bytes = &request->buffers[1];
    struct buffer *reply = method(&env, nullptr, request->words[0], bytes, bytes->length);
    release(*bytes);
    return *reply;
}

// ---- A function for the test to call

// The library's C code gets the same `assert` from bionic.h.
void fail_assertion() { assert(!"the test asked for this"); }

// ---- The loop

static void reply(struct status status, struct buffer result) {
    struct buffer sent = status.code == 0 ? result : status.error;
    printf("%d ", status.code);
    for (uint64_t i = 0; i < sent.length; i++) printf("%02x", sent.data[i]);
    printf("\n");
    fflush(stdout);
    release(result);
    release(status.error);
}

int main() {
    sem_init(&future_has_answered, 0, 0);
    char *line = nullptr;
    size_t capacity = 0;
    while (getline(&line, &capacity, stdin) > 0) {
        struct request request = {0};
        line[strcspn(line, "\n")] = '\0';
        parse(line, &request);
        struct buffer result;
        if (strcmp(request.kind, "number") == 0) result = call_for_number(&request);
        else if (strcmp(request.kind, "buffer") == 0) result = CALL(struct buffer, &request);
        else if (strcmp(request.kind, "wait") == 0) result = wait_for_future(&request);
        else if (strcmp(request.kind, "exchange") == 0) result = exchange(&request);
        else abort();
        reply(request.status, result);
    }
    return 0;
}
