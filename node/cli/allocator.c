// Settings of the node's allocator, jemalloc. With one arena, threads reuse the large buffers that other threads have
// freed. Small sizes have several locks. The background thread returns unused memory to the system.
//
// This is C because Rust counts an exported symbol as unsafe code. The variable _RJEM_MALLOC_CONF overrides it.
const char *_rjem_malloc_conf = "narenas:1,bin_shards:1-4096:4,oversize_threshold:0,background_thread:true";
