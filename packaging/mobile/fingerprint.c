/* Prints the fingerprint of the library that the argument names.
 *
 * With -DBIONIC -rdynamic, it can load a library for Android on glibc. The definitions below suffice
 * for this one call on one thread, but not for running a node. */
#include <dlfcn.h>
#include <errno.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#ifdef BIONIC
int *__errno(void) { return &errno; }
int __system_property_get(const char *name, char *value) { return *value = 0; }
void __assert2(void) { _exit(1); }
int pthread_atfork(void *prepare, void *parent, void *child) { return 0; }
/* 39 and 40 ask for the page size. */
long sysconf(int name) { return name == 39 || name == 40 ? getpagesize() : -1; }
/* glibc's mutexes are larger. */
int pthread_mutex_init(void *mutex, void *attributes) { return 0; }
int pthread_mutex_destroy(void *mutex) { return 0; }
int pthread_mutex_lock(void *mutex) { return 0; }
int pthread_mutex_unlock(void *mutex) { return 0; }
#endif

/* UniFFI's RustBuffer and RustCallStatus. */
struct buffer { uint64_t capacity, length; char *data; };
struct status { int8_t code; struct buffer error; };

int main(int argc, char **argv) {
    void *library = dlopen(argv[1], RTLD_NOW);
    struct buffer (*fingerprint)(struct status *) =
        library ? dlsym(library, "uniffi_quorumlite_uniffi_fn_func_build_fingerprint") : NULL;
    if (!fingerprint) {
        fprintf(stderr, "%s\n", dlerror());
        return 1;
    }
    struct status status = {0};
    struct buffer text = fingerprint(&status);
    printf("%.*s\n", (int)text.length, text.data);
    return status.code;
}
