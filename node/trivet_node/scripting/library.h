/* What the C forms of the sandbox's libraries share with each other and with bridge.c.

   Each library gives the same results as its form in Lua or Python, which tests/fuzz/lua_libraries.py checks. It follows
   these rules:

   * Lua owns all memory. So `lua-memory-limit` counts it, and an error, which does not return, leaks nothing.
   * A loop whose length a script decides calls count_steps(), so that the node stays alive and SCRIPT KILL works.
   * Each level of a recursion takes a place on Lua's stack, which has LUAI_MAXCSTACK places.
   * Nothing calls Python, whose lock the thread may not have. */

#pragma once
#include <stdint.h>
#include <string.h>

#include "lua_api.h"

/* The upvalues of every function of a library. The first three come from sandbox.lua. */
enum { REAL_TABLES, JSON_NULL, STOP_IF_KILLED, OWN_STATE, LIBRARY_UPVALUES };

typedef struct {
    const char *name;
    lua_CFunction body;
} Function;

/* Pushes a function whose OWN_STATE is the value at a positive index. */
void push_function(lua_State *L, lua_CFunction body, int state);

/* Pops a value, and stores functions with it as their OWN_STATE in the table below it. The last name is NULL. */
void add_functions(lua_State *L, const Function *functions);

/* Each of these fills the table of its library, which is on top of the stack. */
void fill_cjson(lua_State *L);
void fill_bit(lua_State *L);
void fill_cmsgpack(lua_State *L);
void fill_struct(lua_State *L);
void fill_redis(lua_State *L);
void fill_math(lua_State *L);

/* Replaces the wrappers of base.lua. The stack has just the table of the sandbox's libraries and `host`, which it pops. */
void fill_base(lua_State *L);

/* Makes Lua read the clock after the next instruction if the running C function may have been slow. Returns whether it
   does. (bridge.c) */
int end_slow_call(lua_State *L);

/* Makes the hook interrupt a coroutine. (bridge.c) */
void watch_thread(lua_State *thread);

/* Makes the hook interrupt the script within some instructions, even if the clock has not moved. (bridge.c) */
void interrupt_soon(void);

/* Lets the hook run, and raises the error of a script that must stop. Lua may collect garbage meanwhile. */
void give_way(lua_State *L);

/* A step is the work for one value, or for so many bytes. */
#define STEP_BYTES 32
#define STEPS_MAX 512

/* Adds to the steps that a call has made, and gives way if they are enough. */
static inline void count_steps(lua_State *L, size_t *steps, size_t more)
{
    if ((*steps += more) < STEPS_MAX)
        return;
    *steps = 0;
    give_way(L);
}

/* A text that grows. A short one is in `first`, and a longer one in a userdata at the index `place` of Lua's stack. */
typedef struct {
    lua_State *L;
    int place;
    char *bytes;
    size_t size, capacity, steps;
    char first[2048];
} Output;

/* Pushes the place of an empty output. The functions that add to it need one more free place on the stack. */
void begin_output(lua_State *L, Output *out);
void grow_output(Output *out, size_t more);

/* Returns the end of the output, with room for so many more bytes. The caller adds what it writes there to `size`. */
static inline char *reserve(Output *out, size_t more)
{
    if (more > out->capacity - out->size)
        grow_output(out, more);
    return out->bytes + out->size;
}

static inline void put_bytes(Output *out, const void *bytes, size_t size)
{
    memcpy(reserve(out, size), bytes, size);
    out->size += size;
}

static inline void put_byte(Output *out, int byte)
{
    *reserve(out, 1) = (char)byte;
    out->size++;
}

/* If the table at a positive index is a readonly proxy, replaces it by the real table and returns 1. */
int unwrap_table(lua_State *L, int index);

/* Returns a number without its fraction. If it does not fit, returns the lowest integer, on every processor. */
static inline int64_t truncated(double number)
{
    return number >= -0x1p63 && number < 0x1p63 ? (int64_t)number : INT64_MIN;
}

static inline int64_t integer_argument(lua_State *L, int index)
{
    return truncated(luaL_checknumber(L, index));
}

static inline int64_t optional_integer(lua_State *L, int index, int64_t otherwise)
{
    return lua_type(L, index) <= LUA_TNIL ? otherwise : integer_argument(L, index);
}

/* Writes a number in front of `end`, and returns where it begins. This is several times faster than snprintf(). */
static inline char *write_integer(char *end, long long number)
{
    unsigned long long rest = number < 0 ? -(unsigned long long)number : (unsigned long long)number;
    do
        *--end = '0' + (char)(rest % 10);
    while ((rest /= 10) != 0);
    if (number < 0)
        *--end = '-';
    return end;
}

/* Pushes a table such as {ok=text}. It gets its fields one by one, as in Redis: the order of pairs() depends on it. */
static inline void push_tagged(lua_State *L, const char *name, const char *text, size_t size)
{
    lua_createtable(L, 0, 1);
    lua_pushlstring(L, text, size);
    lua_setfield(L, -2, name);
}

/* The same bytes as a number and as its bits. */
typedef union {
    double number;
    uint64_t bits;
} Double;

typedef union {
    float number;
    uint32_t bits;
} Float;
