// The part of Android's dynamic linker that runs in the process: it prepares the first thread, runs
// the constructors, and has the functions of libdl. loader.py has already relocated the libraries.
// The structures of bionic in this file are those of Android 6.
#include <link.h>
#include <pthread.h>
#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>

enum { MAX_LIBRARIES = 8, SYS_GETTID = 178 };

// loader.py stores the address of each library here. libc is the first, and a null pointer ends them.
char *loaded_libraries[MAX_LIBRARIES + 1];

int main();

static struct dl_phdr_info describe(char *library) {
    const Elf64_Ehdr *header = (Elf64_Ehdr *)library;
    return (struct dl_phdr_info){
        .dlpi_addr = (Elf64_Addr)library,
        .dlpi_name = "",
        .dlpi_phdr = (Elf64_Phdr *)(library + header->e_phoff),
        .dlpi_phnum = header->e_phnum,
    };
}

// ---- libdl

// The unwinder finds its tables through this function.
int dl_iterate_phdr(int (*visit)(struct dl_phdr_info *, size_t, void *), void *data) {
    int result = 0;
    for (char **library = loaded_libraries; *library && result == 0; library++) {
        struct dl_phdr_info info = describe(*library);
        result = visit(&info, offsetof(struct dl_phdr_info, dlpi_adds), data);
    }
    return result;
}

// Nothing can be loaded or looked up later. libc then does without netd's client and its debugging
// allocator, and our library without getrandom, which Android 8.0 lacks too.
void *dlopen(const char *path, int flags) { return nullptr; }
void *dlsym(void *library, const char *name) { return nullptr; }
int dladdr(const void *address, void *info) { return 0; }
int dlclose(void *library) { return 0; }
char *dlerror() { return "the test's linker loads nothing at run time"; }

// ---- Functions that our library imports, and that bionic gained after Android 6

static _Noreturn void unavailable(const char *name) {
    fprintf(stderr, "%s was called, which the bionic of Android 6 lacks\n", name);
    abort();
}

void getifaddrs() { unavailable(__func__); }
void freeifaddrs() { unavailable(__func__); }
void getgrgid_r() { unavailable(__func__); }
void getgrnam_r() { unavailable(__func__); }

// ---- Starting the process

// The value of an entry in the library's dynamic section, or 0.
static size_t dynamic_entry(char *library, Elf64_Sxword tag) {
    struct dl_phdr_info info = describe(library);
    const Elf64_Phdr *segment = info.dlpi_phdr;
    while (segment->p_type != PT_DYNAMIC) segment++;
    const Elf64_Dyn *entry = (Elf64_Dyn *)(library + segment->p_vaddr);
    while (entry->d_tag != DT_NULL && entry->d_tag != tag) entry++;
    return entry->d_tag == tag ? entry->d_un.d_val : 0;
}

// bionic's KernelArgumentBlock.
static struct {
    int count;
    char **arguments;
    char **environment;
    void *auxiliary_vector;
    void *abort_message;
} process;

static void run_constructors(char *library) {
    typedef void (*constructor)(int, char **, char **);
    constructor *constructors = (constructor *)(library + dynamic_entry(library, DT_INIT_ARRAY));
    size_t count = dynamic_entry(library, DT_INIT_ARRAYSZ) / sizeof(constructor);
    for (size_t i = 0; i < count; i++) {
        // The startup files of Android mark the ends of the array with these values.
        if (constructors[i] == nullptr || constructors[i] == (constructor)-1) continue;
        constructors[i](process.count, process.arguments, process.environment);
    }
}

// `stack` is what the kernel passes: argc, then argv and the environment, each ended by a null pointer.
static void read_process(char **stack) {
    process.count = (long)stack[0];
    process.arguments = stack + 1;
    process.environment = process.arguments + process.count + 1;
    char **variable = process.environment;
    while (*variable) variable++;
    process.auxiliary_vector = variable + 1;
}

// libc's own `syscall` cannot be used before the thread has a place for errno.
static pid_t kernel_thread_id() {
    register long number __asm__("x8") = SYS_GETTID;
    register long result __asm__("x0");
    __asm__ volatile("svc 0" : "=r"(result) : "r"(number));
    return result;
}

static void register_first_thread() {
    // bionic's pthread_internal_t, with ample room for the fields that may stay zero.
    static struct {
        void *next, *previous;
        pid_t thread_id, process_id;
        char others[8192];
    } thread;
    thread.thread_id = kernel_thread_id();
    thread.process_id = thread.thread_id;

    enum { SLOT_SELF = 0, SLOT_THREAD = 1, SLOT_PREINIT = 3, SLOT_COUNT = 16 };
    static void *slots[SLOT_COUNT] = {
        [SLOT_SELF] = slots,
        [SLOT_THREAD] = &thread,
        [SLOT_PREINIT] = &process,
    };
    __asm__ volatile("msr tpidr_el0, %0" : : "r"(slots) : "memory");
}

static void *run_program(void *unused) {
    for (char **library = loaded_libraries + 1; *library; library++) run_constructors(*library);
    exit(main());
}

// The first thread is only complete enough to initialize libc. The program gets one that bionic has
// made, with the default stack of 1 MB, which is also that of a thread in ART.
[[gnu::used]] static void start(char **stack) {
    read_process(stack);
    register_first_thread();
    run_constructors(loaded_libraries[0]);
    pthread_t thread;
    if (pthread_create(&thread, nullptr, run_program, nullptr) == 0) pthread_join(thread, nullptr);
    abort();
}

[[gnu::naked]] void _start() { __asm__("mov x0, sp; b start"); }
