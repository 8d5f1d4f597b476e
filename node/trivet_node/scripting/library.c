/* Puts the C forms of libraries into the sandbox, and has the functions of library.h. */

#include "library.h"

void push_function(lua_State *L, lua_CFunction body, int state)
{
    for (int shared = 0; shared < OWN_STATE; shared++)
        lua_pushvalue(L, UPVALUE(shared));
    lua_pushvalue(L, state);
    lua_pushcclosure(L, body, LIBRARY_UPVALUES);
}

void add_functions(lua_State *L, const Function *functions)
{
    int state = lua_gettop(L), table = state - 1;
    for (; functions->name != NULL; functions++) {
        push_function(L, functions->body, state);
        lua_setfield(L, table, functions->name);
    }
    lua_settop(L, table);
}

void give_way(lua_State *L)
{
    /* The hook runs only in a function that is written in Lua, such as this one. */
    end_slow_call(L);
    lua_pushvalue(L, UPVALUE(STOP_IF_KILLED));
    lua_call(L, 0, 0);
}

void begin_output(lua_State *L, Output *out)
{
    lua_pushnil(L);
    out->L = L;
    out->place = lua_gettop(L);
    out->bytes = out->first;
    out->capacity = sizeof out->first;
    out->size = out->steps = 0;
}

void grow_output(Output *out, size_t more)
{
    if (more > SIZE_MAX / 4 || out->size > SIZE_MAX / 4)
        luaL_error(out->L, "not enough memory");
    size_t capacity = 2 * out->size + more;
    out->bytes = memcpy(lua_newuserdata(out->L, capacity), out->bytes, out->size);
    out->capacity = capacity;
    lua_replace(out->L, out->place);
}

int unwrap_table(lua_State *L, int index)
{
    /* Most tables have no metatable, and every proxy has one. */
    if (!lua_getmetatable(L, index))
        return 0;
    lua_settop(L, -2);
    lua_pushvalue(L, index);
    lua_rawget(L, UPVALUE(REAL_TABLES));
    if (lua_type(L, -1) == LUA_TNIL) {
        lua_settop(L, -2);
        return 0;
    }
    lua_replace(L, index);
    return 1;
}

static void fill_library(lua_State *L, const char *name, void (*fill)(lua_State *))
{
    lua_getfield(L, 1, name);
    fill(L);
    lua_settop(L, 1);
}

static int fill_libraries(lua_State *L)
{
    fill_base(L);
    fill_library(L, "cjson", fill_cjson);
    fill_library(L, "bit", fill_bit);
    fill_library(L, "cmsgpack", fill_cmsgpack);
    fill_library(L, "struct", fill_struct);
    fill_library(L, "redis", fill_redis);
    fill_library(L, "math", fill_math);
    return 0;
}

/* A Lua function. Its arguments are the table of the sandbox's libraries, `host`, and the upvalues that all functions of
   the libraries share. */
__attribute__((visibility("default"))) int open_libraries(lua_State *L)
{
    lua_pushcclosure(L, fill_libraries, OWN_STATE);
    lua_insert(L, 1);
    lua_call(L, 2, 0);
    return 0;
}
