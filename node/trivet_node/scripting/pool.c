/* Keeps small blocks that Lua has freed for its next allocations.

   Lua's collector frees hundreds of blocks at a time, which is too many for the caches of malloc(). The blocks come from
   lupa's allocator, so `lua-memory-limit` counts them, also while they wait here.

   The allocator also has the script interrupted as it grows, so that memory.py collects garbage before the limit is
   reached. The clock alone is too coarse for that: a script can allocate many megabytes between two of its steps. */

#include <stdlib.h>

#include "library.h"

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>
#else
#define ASAN_POISON_MEMORY_REGION(block, size)
#define ASAN_UNPOISON_MEMORY_REGION(block, size)
#endif

#define BLOCK_MAX_BYTES 320
#define KEPT_MAX_BYTES (256 * 1024)
/* Far less than half of the smallest lua-memory-limit, which is the distance between the two checks of memory.py. */
#define UNCHECKED_MAX_BYTES (1024 * 1024)

typedef struct Block {
    struct Block *next;
} Block;

typedef struct {
    /* lupa's allocator and its argument. */
    lua_Alloc allocate;
    void *account;
    /* The last block that lua_close() frees. */
    void *main_thread;
    size_t kept_bytes;
    /* What Lua has allocated since the last interrupt_soon(). */
    size_t unchecked_bytes;
    /* A list for each size. */
    Block *kept[BLOCK_MAX_BYTES + 1];
} Pool;

static void *take(Pool *pool, size_t size)
{
    Block *block = pool->kept[size];
    ASAN_UNPOISON_MEMORY_REGION(block, size);
    pool->kept[size] = block->next;
    pool->kept_bytes -= size;
    return block;
}

static void free_all(Pool *pool)
{
    for (size_t size = 0; size <= BLOCK_MAX_BYTES; size++) {
        while (pool->kept[size] != NULL)
            pool->allocate(pool->account, take(pool, size), size, 0);
    }
}

static void keep(Pool *pool, Block *block, size_t size)
{
    /* This also drops the sizes that scripts no longer need. */
    if (pool->kept_bytes > KEPT_MAX_BYTES)
        free_all(pool);
    block->next = pool->kept[size];
    pool->kept[size] = block;
    pool->kept_bytes += size;
    ASAN_POISON_MEMORY_REGION(block, size);
}

static void count_growth(Pool *pool, size_t size)
{
    pool->unchecked_bytes += size;
    if (pool->unchecked_bytes > UNCHECKED_MAX_BYTES) {
        pool->unchecked_bytes = 0;
        interrupt_soon();
    }
}

static void *allocate(void *argument, void *block, size_t old_size, size_t size)
{
    Pool *pool = argument;
    if (block == NULL && size <= BLOCK_MAX_BYTES && pool->kept[size] != NULL)
        return take(pool, size);
    if (block == pool->main_thread) {
        free_all(pool);
        pool->allocate(pool->account, block, old_size, 0);
        free(pool);
        return NULL;
    }
    if (size > old_size)
        count_growth(pool, size - old_size);
    if (block == NULL || size != 0 || old_size < sizeof(Block) || old_size > BLOCK_MAX_BYTES)
        return pool->allocate(pool->account, block, old_size, size);
    keep(pool, block, old_size);
    return NULL;
}

/* A Lua function, to be called once in the main thread of a state. */
__attribute__((visibility("default"))) int open_pool(lua_State *L)
{
    Pool *pool = calloc(1, sizeof *pool);
    if (pool == NULL)
        return luaL_error(L, "not enough memory");
    pool->allocate = lua_getallocf(L, &pool->account);
    pool->main_thread = L;
    lua_setallocf(L, allocate, pool);
    return 0;
}
