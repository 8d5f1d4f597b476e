/* Wraps lupa's allocator, and has a script interrupted as it grows.

   So memory.py collects garbage before `lua-memory-limit` is reached. The clock alone is too coarse for that: a script
   can allocate many megabytes between two of its steps. */

#include <stdlib.h>

#include "library.h"

/* Far less than half of the smallest lua-memory-limit, which is the distance between the two checks of memory.py. */
#define UNCHECKED_MAX_BYTES (1024 * 1024)

typedef struct {
    /* lupa's allocator and its argument. */
    lua_Alloc allocate;
    void *account;
    /* The last block that lua_close() frees. */
    void *main_thread;
    /* What Lua has allocated since the last interrupt_soon(). */
    size_t unchecked_bytes;
} Allocator;

static void *allocate(void *argument, void *block, size_t old_size, size_t size)
{
    Allocator *allocator = argument;
    if (block == allocator->main_thread) {
        allocator->allocate(allocator->account, block, old_size, 0);
        free(allocator);
        return NULL;
    }
    if (size > old_size && (allocator->unchecked_bytes += size - old_size) > UNCHECKED_MAX_BYTES) {
        allocator->unchecked_bytes = 0;
        interrupt_soon();
    }
    return allocator->allocate(allocator->account, block, old_size, size);
}

/* A Lua function, to be called once in the main thread of a state. */
__attribute__((visibility("default"))) int open_allocator(lua_State *L)
{
    Allocator *allocator = calloc(1, sizeof *allocator);
    if (allocator == NULL)
        return luaL_error(L, "not enough memory");
    allocator->allocate = lua_getallocf(L, &allocator->account);
    allocator->main_thread = L;
    lua_setallocf(L, allocate, allocator);
    return 0;
}
