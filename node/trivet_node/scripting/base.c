/* The wrappers around Lua's own libraries: the C form of a part of base.lua.

   A wrapper makes its check, and then calls Lua's C function directly, in the same stack frame. So error messages have the
   right name and position. OWN_STATE is a list of the values that the wrappers need. */

#include "library.h"

enum {
    /* Fields of `host` in sandbox.lua. */
    EXPLAIN = 1, RUN_HOOK, SLOW_FORM,
    HOST, PLAIN_NEXT, PROXY_NEXT, PCALL_HANDLER, XPCALL_HANDLER,
    /* The handler that a script has given to the innermost xpcall(). */
    SCRIPT_HANDLER,
};

/* Lua's functions. They have no upvalues, and are the same in all states. */
static struct {
    lua_CFunction getmetatable, setmetatable, rawget, rawset, next, insert, foreach, create, resume;
    lua_CFunction find, match, gmatch, gsub;
} plain;

/* STEPS_MAX of patterns.lua. It is the same in all states. */
static double pattern_steps_max;

static void push_own(lua_State *L, int which)
{
    lua_rawgeti(L, UPVALUE(OWN_STATE), which);
}

/* ---------------------------------------------------------------- readonly tables */

static int refuse(lua_State *L)
{
    lua_pushstring(L, "Attempt to modify a readonly table");
    return lua_error(L);
}

static int get_metatable(lua_State *L)
{
    plain.getmetatable(L);
    /* The sandbox hides its metatables behind `false`. */
    if (lua_type(L, -1) == LUA_TBOOLEAN && (lua_rawequal(L, 1, UPVALUE(JSON_NULL)) || unwrap_table(L, 1)))
        lua_pushnil(L);
    return 1;
}

static int set_metatable(lua_State *L)
{
    int type = lua_type(L, 2);
    return (type == LUA_TTABLE || type == LUA_TNIL) && unwrap_table(L, 1) ? refuse(L) : plain.setmetatable(L);
}

static int raw_get(lua_State *L)
{
    unwrap_table(L, 1);
    return plain.rawget(L);
}

static int raw_set(lua_State *L)
{
    return unwrap_table(L, 1) && lua_gettop(L) > 2 ? refuse(L) : plain.rawset(L);
}

static int next(lua_State *L)
{
    unwrap_table(L, 1);
    return plain.next(L);
}

static int pairs(lua_State *L)
{
    luaL_checktype(L, 1, LUA_TTABLE);
    push_own(L, PLAIN_NEXT);
    lua_pushvalue(L, 1);
    if (unwrap_table(L, 1)) {
        push_own(L, PROXY_NEXT);
        lua_replace(L, -3);
    }
    lua_pushnil(L);
    return 3;
}

static int insert(lua_State *L)
{
    if (unwrap_table(L, 1) && (lua_gettop(L) == 2 || (lua_gettop(L) == 3 && lua_isnumber(L, 2))))
        return refuse(L);
    return plain.insert(L);
}

static int for_each(lua_State *L)
{
    unwrap_table(L, 1);
    return plain.foreach(L);
}

/* ---------------------------------------------------------------- catching errors */

/* host.PRELUDE, the name of the sandbox's own chunks. In messages, Lua leaves out the `=`. */
#define PRELUDE "=\1"

/* Replaces the error on top of the stack by the result of explain() of errors.lua. That changes only Python's exceptions
   and messages from the sandbox's own chunks. `thread` is the index of the coroutine that the error has ended, or 0. */
static void explain(lua_State *L, int thread)
{
    int type = lua_type(L, -1);
    if (type != LUA_TUSERDATA && (type != LUA_TSTRING || *lua_tolstring(L, -1, NULL) != PRELUDE[1]))
        return;
    push_own(L, EXPLAIN);
    lua_insert(L, -2);
    if (thread != 0)
        lua_pushvalue(L, thread);
    lua_call(L, thread != 0 ? 2 : 1, 1);
}

#define HANDLER_FAILED "error in error handling"

static int ends_with(const char *text, size_t size, const char *end)
{
    return size >= strlen(end) && memcmp(text + size - strlen(end), end, strlen(end)) == 0;
}

/* Calls run_hook() of sandbox.lua if the error on top of the stack may come from a full stack. Returns 0 if that has
   returned false. */
static int run_hook_after_overflow(lua_State *L)
{
    size_t size;
    const char *text = lua_type(L, -1) == LUA_TSTRING ? lua_tolstring(L, -1, &size) : NULL;
    if (text == NULL || !(ends_with(text, size, "stack overflow") || ends_with(text, size, HANDLER_FAILED)))
        return 1;
    push_own(L, RUN_HOOK);
    lua_call(L, 0, 1);
    int has_run = lua_toboolean(L, -1);
    lua_settop(L, -2);
    return has_run;
}

static int handle_for_pcall(lua_State *L)
{
    explain(L, 0);
    return 1;
}

static int protected_call(lua_State *L)
{
    enum { HANDLER = 1, IS_OK, BODY };
    if (lua_gettop(L) == 0)
        lua_pushboolean(L, 1);
    lua_pushboolean(L, 1);
    lua_insert(L, 1);
    push_own(L, PCALL_HANDLER);
    lua_insert(L, HANDLER);
    if (lua_pcall(L, lua_gettop(L) - BODY, LUA_MULTRET, HANDLER) == 0)
        return lua_gettop(L) - HANDLER;
    run_hook_after_overflow(L);
    lua_pushboolean(L, 0);
    lua_replace(L, IS_OK);
    if (lua_type(L, BODY) == LUA_TTABLE) {
        lua_getfield(L, BODY, "err");
        if (lua_isstring(L, -1))
            lua_replace(L, BODY);
    }
    return lua_gettop(L) - HANDLER;
}

static int must_stop(lua_State *L)
{
    push_own(L, HOST);
    lua_getfield(L, -1, "killed");
    int is_killed = lua_toboolean(L, -1);
    lua_settop(L, -3);
    return is_killed;
}

static int handle_for_xpcall(lua_State *L)
{
    explain(L, 0);
    /* If the hook has raised the error, it could not interrupt the script's handler. */
    if (must_stop(L))
        return 1;
    int is_interruptible = run_hook_after_overflow(L);
    push_own(L, SCRIPT_HANDLER);
    if (is_interruptible && lua_type(L, -1) == LUA_TFUNCTION) {
        lua_insert(L, 1);
        lua_call(L, 1, 1);
    } else {
        lua_pushstring(L, HANDLER_FAILED);
    }
    return 1;
}

/* A coroutine cannot yield inside xpcall(), so the calls of all coroutines nest, and one place is enough for the handler. */
static int call_with_handler(lua_State *L)
{
    enum { BODY = 1, GIVEN, OUTER, HANDLER, IS_OK };
    luaL_checkany(L, GIVEN);
    lua_settop(L, GIVEN);
    push_own(L, SCRIPT_HANDLER);
    push_own(L, XPCALL_HANDLER);
    lua_pushvalue(L, GIVEN);
    lua_rawseti(L, UPVALUE(OWN_STATE), SCRIPT_HANDLER);
    lua_pushboolean(L, 1);
    lua_pushvalue(L, BODY);
    int has_failed = lua_pcall(L, 0, LUA_MULTRET, HANDLER) != 0;
    /* The results may have filled the stack, but Lua keeps five spare places beyond its end. */
    lua_pushvalue(L, OUTER);
    lua_rawseti(L, UPVALUE(OWN_STATE), SCRIPT_HANDLER);
    if (has_failed) {
        run_hook_after_overflow(L);
        lua_pushboolean(L, 0);
        lua_replace(L, IS_OK);
    }
    return lua_gettop(L) - HANDLER;
}

/* ---------------------------------------------------------------- coroutines */

/* The sandbox's own functions in Lua stand for C functions, which cannot be the body of a coroutine. */
static void check_body(lua_State *L)
{
    lua_Debug info;
    if (lua_type(L, 1) != LUA_TFUNCTION)
        return;
    /* A script's functions have another environment than the sandbox's, and that is cheaper to look up than the source. */
    lua_getfenv(L, 1);
    int has_own_environment = !lua_rawequal(L, -1, LUA_GLOBALSINDEX);
    lua_settop(L, -2);
    if (has_own_environment)
        return;
    lua_pushvalue(L, 1);
    lua_getinfo(L, ">S", &info);
    if (strcmp(info.source, PRELUDE) == 0)
        luaL_argerror(L, 1, "Lua function expected");
}

static int create(lua_State *L)
{
    check_body(L);
    /* The hook ends one coroutine at a time, so a script could make new ones faster. */
    if (must_stop(L))
        give_way(L);
    plain.create(L);
    watch_thread(lua_tothread(L, -1));
    return 1;
}

static int resume(lua_State *L)
{
    int count = plain.resume(L);
    if (!lua_toboolean(L, -count)) {
        run_hook_after_overflow(L);
        explain(L, 1);
    }
    return count;
}

/* The result of coroutine.wrap(). Lua's own would pass an error on before it is explained. */
static int resume_wrapped(lua_State *L)
{
    lua_pushvalue(L, UPVALUE(LIBRARY_UPVALUES));
    lua_insert(L, 1);
    int count = resume(L);
    if (lua_toboolean(L, -count))
        return count - 1;
    if (lua_isstring(L, -1)) {
        luaL_where(L, 1);
        lua_insert(L, -2);
        lua_concat(L, 2);
    }
    return lua_error(L);
}

static int wrap(lua_State *L)
{
    lua_settop(L, 1);
    for (int i = 0; i < LIBRARY_UPVALUES; i++)
        lua_pushvalue(L, UPVALUE(i));
    create(L);
    lua_pushcclosure(L, resume_wrapped, LIBRARY_UPVALUES + 1);
    return 1;
}

/* ---------------------------------------------------------------- patterns */

/* Each repetition takes a level of C's stack. Beyond this number, patterns.lua decides. */
#define REPETITIONS_MAX 32

/* Returns whether a rough bound shows that C is fast enough: each way to divide the subject among the repetitions reads the
   whole pattern. patterns.subject_max() has a closer one. */
static int is_surely_fast(size_t size, const char *pattern, size_t pattern_size, int is_text)
{
    /* The start of the match counts as a repetition. */
    int repetitions = 1;
    double steps = (double)pattern_size * (double)(size + 1), allowed = pattern_steps_max;
    for (const char *at = pattern; !is_text && *at != '\0'; at++) {
        if (*at == '-' || *at == '*' || *at == '+' || *at == '?'
            || (*at == '%' && (at[1] == 'b' || (at[1] >= '0' && at[1] <= '9')))) {
            if (++repetitions > REPETITIONS_MAX)
                return 0;
            steps *= (double)(size + repetitions);
            allowed *= repetitions;
        }
    }
    return steps <= allowed;
}

/* Calls Lua's function `name`, or the one of patterns.lua if C could take too long. `is_text`: nothing in the pattern is
   special. */
static int search(lua_State *L, lua_CFunction function, const char *name, int is_text)
{
    size_t size, pattern_size;
    const char *pattern = lua_type(L, 2) == LUA_TSTRING ? lua_tolstring(L, 2, &pattern_size) : NULL;
    if (pattern != NULL && lua_tolstring(L, 1, &size) != NULL && !is_surely_fast(size, pattern, pattern_size, is_text)) {
        push_own(L, SLOW_FORM);
        lua_pushstring(L, name);
        lua_pushvalue(L, 1);
        lua_pushvalue(L, 2);
        lua_pushboolean(L, is_text);
        lua_call(L, 4, 1);
        if (lua_toboolean(L, -1)) {
            lua_insert(L, 1);
            lua_call(L, lua_gettop(L) - 1, LUA_MULTRET);
            return lua_gettop(L);
        }
        lua_settop(L, -2);
    }
    int count = function(L);
    /* The caller may be a C function such as table.sort(), in which the hook does not run. */
    if (end_slow_call(L) && lua_checkstack(L, 1))
        give_way(L);
    return count;
}

static int find(lua_State *L)
{
    return search(L, plain.find, "find", lua_toboolean(L, 4));
}

static int match(lua_State *L)
{
    return search(L, plain.match, "match", 0);
}

static int gmatch(lua_State *L)
{
    return search(L, plain.gmatch, "gmatch", 0);
}

static int gsub(lua_State *L)
{
    return search(L, plain.gsub, "gsub", 0);
}

/* ---------------------------------------------------------------- opening */

typedef struct {
    /* NULL for a global function. */
    const char *library;
    const char *name;
    lua_CFunction body, *plain;
} Wrapper;

static const Wrapper wrappers[] = {
    {NULL, "getmetatable", get_metatable, &plain.getmetatable},
    {NULL, "setmetatable", set_metatable, &plain.setmetatable},
    {NULL, "rawget", raw_get, &plain.rawget},
    {NULL, "rawset", raw_set, &plain.rawset},
    {NULL, "next", next, &plain.next},
    {NULL, "pairs", pairs, NULL},
    {NULL, "pcall", protected_call, NULL},
    {NULL, "xpcall", call_with_handler, NULL},
    {"table", "insert", insert, &plain.insert},
    {"table", "foreach", for_each, &plain.foreach},
    {"coroutine", "create", create, &plain.create},
    {"coroutine", "wrap", wrap, NULL},
    {"coroutine", "resume", resume, &plain.resume},
    {"string", "find", find, &plain.find},
    {"string", "match", match, &plain.match},
    {"string", "gmatch", gmatch, &plain.gmatch},
    {"string", "gsub", gsub, &plain.gsub},
};

/* The stack of fill_base(). */
enum { BASE = 1, HOST_TABLE, STAND_INS, OWN };

/* Pushes a function that passes work on to the sandbox's chunks. errors.lua treats it as a part of them. */
static void push_stand_in(lua_State *L, lua_CFunction body)
{
    push_function(L, body, OWN);
    lua_pushvalue(L, -1);
    lua_pushboolean(L, 1);
    lua_rawset(L, STAND_INS);
}

static void push_library(lua_State *L, int globals, const char *name)
{
    if (name == NULL)
        lua_pushvalue(L, globals);
    else
        lua_getfield(L, globals, name);
}

static void add_wrapper(lua_State *L, const Wrapper *wrapper)
{
    push_library(L, LUA_GLOBALSINDEX, wrapper->library);
    lua_getfield(L, -1, wrapper->name);
    if (wrapper->plain != NULL)
        *wrapper->plain = lua_tocfunction(L, -1);
    push_library(L, BASE, wrapper->library);
    if (wrapper->library != NULL && strcmp(wrapper->library, "string") == 0)
        push_stand_in(L, wrapper->body);
    else
        push_function(L, wrapper->body, OWN);
    lua_setfield(L, -2, wrapper->name);
    lua_settop(L, OWN);
}

static void keep(lua_State *L, int which)
{
    lua_rawseti(L, OWN, which);
}

void fill_base(lua_State *L)
{
    static const char *const fields[] = {[EXPLAIN] = "explain", [RUN_HOOK] = "run_hook", [SLOW_FORM] = "slow_form"};
    lua_getfield(L, HOST_TABLE, "STEPS_MAX");
    pattern_steps_max = lua_tonumber(L, -1);
    lua_settop(L, HOST_TABLE);
    lua_getfield(L, HOST_TABLE, "stand_ins");
    /* The list has all its places from the start, so a store needs no memory. */
    lua_createtable(L, SCRIPT_HANDLER, 0);
    for (int which = EXPLAIN; which <= SLOW_FORM; which++) {
        lua_getfield(L, HOST_TABLE, fields[which]);
        keep(L, which);
    }
    for (size_t i = 0; i < sizeof wrappers / sizeof *wrappers; i++)
        add_wrapper(L, &wrappers[i]);
    lua_getfield(L, BASE, "string");
    lua_getfield(L, -1, "gmatch");
    lua_setfield(L, -2, "gfind");
    lua_pushvalue(L, HOST_TABLE);
    keep(L, HOST);
    lua_getfield(L, LUA_GLOBALSINDEX, "next");
    keep(L, PLAIN_NEXT);
    lua_getfield(L, BASE, "next");
    keep(L, PROXY_NEXT);
    push_stand_in(L, handle_for_pcall);
    keep(L, PCALL_HANDLER);
    push_stand_in(L, handle_for_xpcall);
    keep(L, XPCALL_HANDLER);
    lua_settop(L, BASE);
}
