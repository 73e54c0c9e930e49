// Settings of the node's allocator, jemalloc. With one arena, threads reuse the large buffers that other threads have
// freed. Small sizes have several locks. The background thread returns unused memory to the system within
// three seconds, so that it does not add up under heavy queries.
//
// Threads cache only a few small blocks. By default, each of the dozens of threads keeps megabytes while it sleeps, and these
// blocks keep pages in use long after a burst.
//
// This is C because Rust counts an exported symbol as unsafe code. The variable _RJEM_MALLOC_CONF overrides it.
const char *_rjem_malloc_conf = "narenas:1,bin_shards:1-4096:4,oversize_threshold:0,background_thread:true,dirty_decay_ms:3000,"
                                "tcache_max:4096,tcache_ncached_max:1-256:64|257-4096:8";

// RocksDB's buffers use jemalloc too, because glibc keeps most of their memory after they are freed. These are the operators new
// and delete of C++, by their names on 64-bit Linux. malloc itself stays, because preloaded libraries such as libfaketime call
// it while jemalloc starts. Therefore, RocksDB must not be compiled with ROCKSDB_MALLOC_USABLE_SIZE.
#if defined(__linux__) && defined(__LP64__)
#include <stdio.h>
#include <stdlib.h>

void *_rjem_malloc(size_t size);
void _rjem_free(void *pointer);

void *_Znwm(size_t size) {
    void *pointer = _rjem_malloc(size);
    if (pointer == NULL) {
        fprintf(stderr, "memory allocation of %zu bytes failed\n", size);
        abort();
    }
    return pointer;
}

void _ZdlPv(void *pointer) {
    _rjem_free(pointer);
}

void _ZdlPvm(void *pointer, [[maybe_unused]] size_t size) {
    _rjem_free(pointer);
}

[[gnu::alias("_Znwm")]] void *_Znam(size_t size);
[[gnu::alias("_ZdlPv")]] void _ZdaPv(void *pointer);
[[gnu::alias("_ZdlPvm")]] void _ZdaPvm(void *pointer, size_t size);
#endif

// zstd still calls malloc. By default, glibc gives each thread an arena, up to eight for each core, and each arena keeps the memory
// of its last contexts, even after its thread has ended.
#ifdef __GLIBC__
#include <malloc.h>

[[gnu::constructor]] static void share_one_arena() {
    mallopt(M_ARENA_MAX, 1);
}
#endif
